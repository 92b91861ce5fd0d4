/** A seeded sample of test/long/false-answers.test.ts: one replica of three refuses, is silent, or gives misleading true answers. */
import { Prng } from '@cipherlog/testkit'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { seed } from '../../../packages/testkit/src/seed.fixture.ts'
import { methods, otherLies, refusal, refusals } from '../../support/false-answers/lies.ts'
import { Stage } from '../../support/false-answers/play.ts'

const random = new Prng(seed)
const oneOf = <T>(items: readonly T[]): T => random.pick(items)

let stage: Stage
beforeAll(async () => {
  stage = await Stage.start()
})
afterAll(() => stage.world.stop())

describe(`one replica breaks no promise (seed ${seed})`, () => {
  const conclusions = ['ERR_POLICY_RESTORED', 'ERR_ERASED', 'ERR_VERIFY_SPLIT_VIEW'].map((code) => refusal(code))
  const cases = methods.map(
    (method) => [method, [oneOf(conclusions), oneOf(refusals()), oneOf(otherLies)], random.between(0, 2)] as const,
  )

  const liedAbout = new Set<string>()

  test.concurrent.each(cases)('with false answers to %s', async (method, lies, offset) => {
    const someOf = (turn: number) => (callers: string[]) =>
      callers.filter((_, i) => (i + turn + offset) % Math.min(3, callers.length) === 0)
    const results = await Promise.all(lies.map((lie, turn) => stage.play(method, lie, someOf(turn))))
    expect(results.flatMap(({ broken }) => broken)).toEqual([])
    if (results.some(({ lies: told }) => told > 0)) liedAbout.add(method)
  })

  test.each(['ERR_BUSY', 'ERR_SESSION_EXPIRED', 'ERR_DISK_FULL'])(
    'by posing as a leader that refuses with %s',
    async (code) => {
      const { broken, lies } = await stage.play('propose', refusal(code, true), () => ['own writes'])
      expect([broken, lies > 0]).toEqual([[], true])
    },
  )

  // Caches and timing decide whether a turn makes some calls, such as those for tiles.
  test('and most calls have met a lie', () => expect(liedAbout.size).toBeGreaterThan(0.8 * methods.length))
})
