import type { BodyVerdict } from '@cipherlog/format'
import { expect, test } from 'vitest'
import { judgeBody, type BodyFacts } from './judge-body.ts'
import { RetentionPeriods } from './retention-periods.ts'

/** Orders were kept for 100 ms until the time 1,000, and are kept forever since. */
const retention = new RetentionPeriods()
retention.seeBatch({ logTime: 0, rulesVersion: 5 })
retention.seeEvent({ type: 'setRetention', namespace: 'orders', retention: { keepMs: 100 } }, 0)
retention.seeEvent({ type: 'setRetention', namespace: 'orders', retention: {} }, 1000)
retention.seeTime(2000)

const live: BodyFacts = {
  canErase: true,
  isErased: false,
  isDiscarded: false,
  isComplete: true,
  lifetime: undefined,
  retention,
  hasGroups: false,
}
const ended = (endedAt: number) => ({ lifetime: { writtenAt: 1, endedAt } })

test.each<[string, BodyVerdict, Partial<BodyFacts>]>([
  ['a live value under a retention', 'required', {}],
  ['a body that cannot be erased', 'required', { canErase: false, isErased: true, isComplete: false, ...ended(1) }],
  ['a rejected body without the facts of its owner', 'expired', { isDiscarded: true, isComplete: false }],
  ['a rejected body that is erased too', 'erased', { isDiscarded: true, isErased: true }],
  ["a rejected body of an application's machine", 'required', { isDiscarded: true, canErase: false }],
  ['a body that one successor has erased', 'erased', { isErased: true, isComplete: false }],
  ['a body that is both erased and old', 'erased', { isErased: true, ...ended(1) }],
  ['an old body without the facts of its owner', 'unknown', { isComplete: false, ...ended(1) }],
  ['a value whose time was over when the retention was lifted', 'expired', ended(900)],
  ['a value that ended a millisecond later', 'required', ended(901)],
  ['such a value in a group, which learns of the change later,', 'expired', { ...ended(901), hasGroups: true }],
])('%s is %s', (_, verdict, facts) => {
  expect(judgeBody({ namespace: 'orders' }, { ...live, ...facts })).toBe(verdict)
})

test('the retention of another namespace explains nothing', () => {
  expect(judgeBody({ namespace: 'people' }, { ...live, ...ended(1) })).toBe('required')
})
