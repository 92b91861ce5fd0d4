/** One replica of three answers each call of the schema with each documented code, with silence, or with a misleading truth. */
import { expect, onTestFinished, test } from 'vitest'
import { methods, otherLies, refusals } from '../support/false-answers/lies.ts'
import { Stage } from '../support/false-answers/play.ts'

test.each(methods)(
  'one replica breaks no promise with false answers to %s',
  async (method) => {
    const stage = await Stage.start()
    onTestFinished(() => stage.world.stop())
    // Each code meets one use, and each use meets many codes. The other lies meet all uses.
    const results = await Promise.all([
      ...otherLies.map((lie) => stage.play(method, lie)),
      ...refusals().map((lie, turn) => stage.play(method, lie, (callers) => [callers[turn % callers.length]!])),
    ])
    expect(results.flatMap(({ broken }) => broken)).toEqual([])
    expect(results.filter(({ lies }) => lies > 0).length).toBeGreaterThan(results.length / 4)
  },
  1_200_000,
)
