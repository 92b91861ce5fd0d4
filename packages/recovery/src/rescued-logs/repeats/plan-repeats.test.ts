import { routingKeyOf } from '@cipherlog/registry'
import { Prng } from '@cipherlog/testkit'
import { byForm } from '@cipherlog/testkit/long-form'
import { seed } from '@cipherlog/testkit/seed'
import { expect, test } from 'vitest'
import { wholeRange, type CopiedLog } from './copy.ts'
import type { Erasure } from './erasure.ts'
import { History } from './histories.fixture.ts'
import { planRepeats } from './plan-repeats.ts'

const histories = byForm(2500, 10_000)

test(`planRepeats() erases exactly the values from before an erasure, in ${histories} histories (seed ${seed})`, () => {
  const random = new Prng(seed).float
  const met = new Map<string, number>()
  for (let i = 0; i < histories; i++) {
    const history = new History(random)
    try {
      history.run()
    } catch (cause) {
      throw new Error(`${(cause as Error).message}\n${history.steps.map((step, at) => `${at} ${step}`).join('\n')}`, {
        cause,
      })
    }
    for (const [what, count] of history.met) met.set(what, (met.get(what) ?? 0) + count)
  }
  expect(met.size).toBe(7)
  // A doubt excuses an erasure, so doubts must stay rare.
  expect(met.get('doubt')).toBeLessThan(met.get('kept')! / 20)
})

const hour = 3_600_000
const rootOf = (generation: number): string => `test/${'0'.repeat(32)}/${generation}`
const name = { namespace: 'orders', key: Uint8Array.of(7) }
const named = (generation: number, leaf: number): Erasure => ({ name, position: { origin: rootOf(generation), leaf } })
const settled = (leaf: number): Erasure => ({ ...named(0, leaf), carrier: 'settle' })
const old: CopiedLog = { origin: rootOf(0), range: wholeRange, predecessors: [], held: 9, logTime: hour }
/** Generation 2 continues generation 0, and has abandoned generation 1. */
const restored = [old, { ...old, origin: rootOf(2), predecessors: [old.origin], held: 4, restoredAt: 2 * hour }]

test.each<[string, record: Erasure[], found: Erasure, CopiedLog[], left: Erasure[]]>([
  ['drops the repetition of an erasure in the copy', [named(0, 5)], named(2, 0), [old], []],
  ['keeps a later erasure of the same name', [named(0, 5), named(0, 9)], named(2, 0), [old], [named(0, 9)]],
  ['keeps a repetition of which it knows nothing', [], named(2, 0), [old], [named(2, 0)]],
  ['does not take a settle leaf for the lost leaf at its position', [named(0, 5)], settled(9), [old], []],
  ['keeps an erasure that was listed by hand', [{ name }], { name }, restored, [{ name }]],
  ['drops what the copy has repeated of an abandoned generation', [named(1, 3)], named(1, 3), restored, []],
  ['keeps an erasure of unknown age from an abandoned generation', [named(1, 3)], named(1, 8), restored, [named(1, 8)]],
  ['keeps what an earlier restore has missed', [], named(0, 9), restored, [named(0, 9)]],
  ['adds a recorded erasure that no source has any more', [named(0, 12)], named(0, 5), [old], [named(0, 12)]],
  ['does not add one that was listed by hand', [{ name }], named(0, 5), [old], []],
])('planRepeats() %s', (_, record, found, logs, left) => {
  const copy = { logs, serving: [logs.at(-1)!.origin], erasures: [] }
  const { repeats } = planRepeats(copy, { found: [found], repeated: new Map([[rootOf(2), record]]) })
  expect(repeats.map(({ erasure }) => erasure)).toEqual(left)
})

const subject = Uint8Array.of(5)
const at = (origin: string, leaf: number, logTime?: number): Erasure => ({
  subject,
  position: { origin, leaf },
  logTime,
})
const middle = routingKeyOf('p', Uint8Array.of(0))
const end = 10 * hour

test.each<[string, Erasure, own: Erasure[], fromBackup: boolean, fromNode: boolean]>([
  ['its own log, after the copy', at('lost', 50), [], true, true],
  ['its own log, within the copy', at('lost', 49), [], false, false],
  ['another log, later', at('other', 80, 11 * hour), [at('lost', 9, end)], true, true],
  ['a log that began later', at('new', 2, 11 * hour), [], true, true],
  ['another log, long before', at('other', 10, hour), [], false, false],
  ['another log, just before the copy ended', at('other', 79, end - 5), [at('lost', 9, hour)], true, true],
  ['both logs, just before', at('other', 79, end - 5), [at('lost', 40, end - 9)], false, false],
  ['both logs, whose clocks differ', at('other', 79, end - 2_000), [at('lost', 40, end - 9_000)], false, false],
  ['a list, which has no times', at('other', 80), [], true, true],
  ['a list that was exported long before', { ...at('other', 10), logTimeMax: hour }, [], false, false],
  ['a list that was written by hand', { name }, [], true, true],
  [
    'the range of another log',
    { name: { ...name, namespace: 'q' }, position: { origin: 'other', leaf: 99 } },
    [],
    false,
    false,
  ],
])('planRepeats() decides for a lost group about an erasure in %s', (_, erasure, own, ...expected) => {
  const lost = { origin: 'lost', range: { ...wholeRange, to: middle }, predecessors: [], held: 50, logTime: end }
  const isRepeated = (held: number | undefined): boolean => {
    const logs = [lost, { origin: 'other', range: { from: middle }, predecessors: [], held }]
    return planRepeats({ logs, serving: ['lost'], erasures: own }, { found: [erasure] }).repeats.length === 1
  }
  expect([isRepeated(80), isRepeated(undefined)]).toEqual(expected)
})
