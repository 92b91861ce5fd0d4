import { expect, test } from 'vitest'
import { WholeTransactions, type OrderedLeaf } from './whole-transactions.ts'

const plain = (origin: string, leaf: number): OrderedLeaf => ({
  origin,
  leaf,
  succeeds: (other) => origin === `${other}2`,
})
const part = (origin: string, leaf: number, transaction: string, preparedAt = leaf): OrderedLeaf => ({
  ...plain(origin, leaf),
  part: { transaction, group: origin, groups: ['a', 'b'], preparedAt },
})

function after(queue: WholeTransactions<OrderedLeaf>, ...leaves: OrderedLeaf[]): string[] {
  for (const leaf of leaves) queue.add(leaf)
  return queue.take().map(({ origin, leaf }) => `${origin}#${leaf}`)
}

test('a part holds back the later leaves of its log and its successors, and no others', () => {
  const queue = new WholeTransactions()
  expect(after(queue, plain('a', 1), part('a', 2, 't'), plain('a', 3), plain('a2', 1), plain('b', 1))).toEqual([
    'a#1',
    'b#1',
  ])
  expect(after(queue, part('b', 2, 't'))).toEqual(['a#2', 'a#3', 'a2#1', 'b#2'])
})

test('a whole transaction waits in all logs for one that was applied before its prepare', () => {
  const queue = new WholeTransactions()
  expect(after(queue, part('b', 1, 'u'), plain('b', 2), part('a', 1, 't'), part('a', 3, 'u', 2))).toEqual([])
  expect(after(queue, part('b', 3, 't'))).toEqual(['b#1', 'b#2', 'a#1', 'a#3', 'b#3'])
})

test('few leaves wait although no prefixes of the logs ever hold only whole transactions', () => {
  const queue = new WholeTransactions()
  after(queue, part('b', 0, '0'))
  // One group applies 1, 0, 3, 2, …, and the other 0, 2, 1, 4, 3, ….
  for (let leaf = 0; leaf < 200; leaf++) {
    after(queue, part('a', leaf, `${leaf ^ 1}`, leaf - 3), part('b', leaf + 1, `${(leaf ^ 1) + 1}`, leaf - 2))
    expect(queue.held.length).toBeLessThan(6)
  }
})

test('giving up concerns only the parts that were lacking when they were noted', () => {
  const queue = new WholeTransactions()
  after(queue, part('a', 1, 't'))
  const giveUp = queue.noteLacking()
  after(queue, part('a', 2, 'u'))
  giveUp()
  expect(after(queue)).toEqual(['a#1'])
})
