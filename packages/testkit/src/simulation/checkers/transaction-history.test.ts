import { expect, test } from 'vitest'
import { TransactionHistory, type RecordedAttempt } from './transaction-history.ts'

type Values = Record<string, string | undefined>

/** Values are named by their key and a number, such as `a1`. */
const logOf = (...values: string[]) => values.map((value) => ({ key: value[0]!, value, position: value }))

function begun(history: TransactionHistory, reads: Values, ...writes: string[]): RecordedAttempt {
  const attempt = history.begin('client')
  for (const [key, value] of Object.entries(reads)) attempt.reads.set(key, value)
  for (const value of writes) attempt.writes.set(value[0]!, value)
  return attempt
}

/** A history in which `a1` and `b1` have been written together. */
function started(): TransactionHistory {
  const history = new TransactionHistory()
  history.committed(begun(history, {}, 'a1', 'b1'))
  return history
}

test('check() accepts a transaction without an answer, whether it was applied or not', () => {
  const history = started()
  begun(history, { a: 'a1' }, 'a2', 'b2')
  history.committed(begun(history, { b: 'b1' }))
  expect(() => history.check(logOf('a1', 'b1'))).not.toThrow()
  expect(() => history.check(logOf('a1', 'b1', 'a2', 'b2'))).not.toThrow()
  expect(() => history.check(logOf('a1', 'b1', 'a2'))).toThrow('half applied')
  expect(() => history.check(logOf('a1', 'b1', 'a1'))).toThrow('applied twice')
  expect(() => history.check([])).toThrow('is lost')
})

test.each<[string, Values, string[], Values, string[]]>([
  ['write skew', { a: 'a1' }, ['b2'], { b: 'b1' }, ['a2']],
  ['a lost update', { a: 'a1' }, ['a2'], { a: 'a1' }, ['a3']],
  ['half of a transaction that is read', {}, ['a2', 'b2'], { a: 'a2', b: 'b1' }, []],
])('check() finds %s', (_name, reads, writes, otherReads, otherWrites) => {
  const history = started()
  const both = [begun(history, reads, ...writes), begun(history, otherReads, ...otherWrites)]
  for (const attempt of both) history.committed(attempt)
  expect(() => history.check(logOf('a1', 'b1', ...writes, ...otherWrites))).toThrow('Not strictly serializable')
})

test('check() finds a stale read, and an applied attempt that had failed', () => {
  const stale = started()
  stale.committed(begun(stale, { a: undefined }))
  expect(() => stale.check(logOf('a1', 'b1'))).toThrow('Not strictly serializable')
  const failed = started()
  begun(failed, {}, 'a2').outcome = 'failed'
  expect(() => failed.check(logOf('a1', 'b1', 'a2'))).toThrow('said to have failed')
})

test('checkCopy() detects a partly applied transaction', () => {
  const log = logOf('a1', 'b1')
  expect([true, false].map((has) => started().checkCopy(log, () => has))).toEqual([1, 0])
  expect(() => started().checkCopy(log, (position) => position === 'a1')).toThrow('half of a transaction')
})
