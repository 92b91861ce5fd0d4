/** Programs get the answers from this checkout that they got from the newest release. test/comparison/README.md describes the comparison. */
import { byForm } from '@cipherlog/testkit/long-form'
import { seed } from '@cipherlog/testkit/seed'
import { beforeAll, describe, expect, test } from 'vitest'
import { keeps, parseOutput, type Answer } from '../comparison/answers.ts'
import { compare, describeFault } from '../comparison/compare.ts'
import { differences } from '../comparison/differences.ts'
import { readUnreleased } from '../released/changelog.ts'
import { record, type Recording } from '../comparison/record.ts'

describe(`with the seed ${seed}`, () => {
  let recording: Recording
  beforeAll(async () => {
    recording = await record()
  }, 3_600_000)

  test('the checkout answers as the release did, unless the table gives an upgrade step', () => {
    expect(compare(recording).faults.map(describeFault).join('\n\n')).toBe('')
  })

  test('the checkout gives each answer that its program knows, also where the release gives a wrong one', () => {
    const wrong = recording.checkout.filter(({ right, value }) => right !== undefined && !keeps(right, value))
    expect(wrong).toMatchObject([{ question: expect.stringMatching(/^times: without a unit /) as string }])
  })

  test('each row of the table explains a difference', () => {
    const spare = { step: '', question: /^no program:/, when: () => true }
    // The short form does not ask every question.
    const asked = differences.filter((row) => recording.release.some(({ question }) => row.question.test(question)))
    expect(compare(recording, [...byForm(asked, differences), spare]).unused).toEqual([spare])
  })

  test.for([[['other rows']], [{ error: 'ERR_OTHER' }]])('no row excuses the answer %j', ([value]) => {
    const wrong = recording.checkout.map((answer) => ({ ...answer, value }))
    expect(compare({ ...recording, checkout: wrong }).unused).toEqual(differences)
  })
})

test('the section Unreleased of the changelog has the upgrade step of each difference', () => {
  const text = readUnreleased()
  expect(differences.map(({ step }) => step).filter((step) => step === '' || !text.includes(step))).toEqual([])
})

test('parseOutput() masks the size of a checkpoint, and keeps the size of a file', () => {
  expect(parseOutput('{"size":5,"checkpoint":{"size":27,"rootHash":"ab"}}')).toEqual([
    { size: 5, checkpoint: { size: '<number>', rootHash: 'ab' } },
  ])
})

describe('compare()', () => {
  const old = { question: 'q', value: { rows: [{ a: 1 }], next: null } }
  const countFaults = (before: Answer, now: Answer[], table = differences) =>
    compare({ release: [before], checkout: now }, table).faults.length

  test.for([
    ['allows an added field', { rows: [{ a: 1, b: 2 }], next: null }, 0],
    ['reports an added row', { rows: [{ a: 1 }, { a: 1 }], next: null }, 1],
    ['reports a missing field', { rows: [{ a: 1 }] }, 1],
    ['reports another type', { rows: [{ a: '1' }], next: null }, 1],
  ] as const)('%s', ([, value, count]) => {
    expect(countFaults(old, [{ ...old, value }])).toBe(count)
  })

  test('lets no row excuse a missing answer, or the change of a right one', () => {
    const table = [{ step: '', question: /q/, when: () => true }]
    const changed = [{ ...old, value: 2 }]
    expect(countFaults(old, changed, table)).toBe(0)
    expect(countFaults(old, [], table)).toBe(1)
    expect(countFaults({ ...old, right: old.value }, changed, table)).toBe(1)
  })
})
