/** Programs get the answers from this checkout that they got from the releases. test/comparison/README.md describes the comparison. */
import { seed } from '@cipherlog/testkit/seed'
import { beforeAll, describe, expect, test } from 'vitest'
import { keeps, parseOutput, type Answer } from '../comparison/answers.ts'
import { compare, describeFault } from '../comparison/compare.ts'
import { differences } from '../comparison/differences.ts'
import { record, type Recording } from '../comparison/record.ts'

describe(`with the seed ${seed}`, () => {
  let recording: Recording
  beforeAll(async () => {
    recording = await record()
  }, 3_600_000)

  test('the checkout answers as each release did, unless the table gives a reason', () => {
    expect(compare(recording, 'checkout').faults.map(describeFault).join('\n\n')).toBe('')
  })

  test('the checkout gives each answer that its program knows, also where the releases agree on a wrong one', () => {
    const wrong = recording.get('checkout')!.filter(({ right, value }) => right !== undefined && !keeps(right, value))
    expect(wrong).toMatchObject([{ question: expect.stringMatching(/^times: without a unit /) as string }])
  })

  test('each row of the table explains a difference from each release that it names', () => {
    const table = differences.flatMap((row) => row.from.map((release) => ({ ...row, from: [release] })))
    const spare = { ...table[0]!, question: /^no program:/ }
    expect(compare(recording, 'checkout', [...table, spare]).unused).toEqual([spare])
  })

  test.for([[['other rows']], [{ error: 'ERR_OTHER' }]])('no row excuses the answer %j', ([value]) => {
    const wrong = recording.get('checkout')!.map((answer) => ({ ...answer, value }))
    expect(compare(new Map([...recording, ['checkout', wrong]]), 'checkout').unused).toEqual(differences)
  })

  test.for([
    ['pages by time lose rows', /^times: pages of .*'go'/],
    ['a stopped consumer loses its entry', /^consumers: .* after an abort in the handler/],
    ['a grant returns without its key or a warning', /^grants: .* none, both: get a new value/],
    ['a search text beside a date is refused', /^times: .* name = \? or date\(due\) = \?/],
    ['a day beside a number is refused', /^times: .* or n = \?/],
    ['a range up to 24:00:00 is empty', /^times: .* 24:00:00/],
    ['the lookup of a day uses no index', /^times: explain /],
    ['excerpts are garbled', /^search: select highlight.* with Engine/],
    ['a direct FTS5 query misses its word', /^search: select n .* with "Hauptstraße"$/],
    ['addClients() refuses a harmless field', /^options: addClients with the field memberNo/],
    ['verifyReceipt() refuses a harmless field', /^options: verifyReceipt with the field orderNo/],
    ['a pipe from log into head fails', /^pipes: .* cipherlog log /],
  ] as const)('with 0.5.0 in place of the checkout, the comparison finds that %s', ([, question]) => {
    expect(compare(recording, '0.5.0').faults.map(({ old }) => old.question)).toContainEqual(
      expect.stringMatching(question),
    )
  })
})

test('parseOutput() masks the size of a checkpoint, and keeps the size of a file', () => {
  expect(parseOutput('{"size":5,"checkpoint":{"size":27,"rootHash":"ab"}}')).toEqual([
    { size: 5, checkpoint: { size: '<number>', rootHash: 'ab' } },
  ])
})

describe('compare()', () => {
  const old = { question: 'q', value: { rows: [{ a: 1 }], next: null } }
  const countFaults = (before: Answer, now: Answer[], table = differences) =>
    compare(new Map(Object.entries({ old: [before], now })), 'now', table).faults.length

  test.for([
    ['allows an added field', { rows: [{ a: 1, b: 2 }], next: null }, 0],
    ['reports an added row', { rows: [{ a: 1 }, { a: 1 }], next: null }, 1],
    ['reports a missing field', { rows: [{ a: 1 }] }, 1],
    ['reports another type', { rows: [{ a: '1' }], next: null }, 1],
  ] as const)('%s', ([, value, count]) => {
    expect(countFaults(old, [{ ...old, value }])).toBe(count)
  })

  test('lets no row excuse a missing answer, or the change of a right one', () => {
    const table = [{ why: '', from: ['old'], question: /q/, when: () => true }]
    const changed = [{ ...old, value: 2 }]
    expect(countFaults(old, changed, table)).toBe(0)
    expect(countFaults(old, [], table)).toBe(1)
    expect(countFaults({ ...old, right: old.value }, changed, table)).toBe(1)
  })
})
