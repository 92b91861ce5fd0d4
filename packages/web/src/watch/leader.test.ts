import { expect, test } from 'vitest'
import { leadersOf, reachedBy } from './leader.ts'

const said = (...all: readonly (readonly [term: number, leader: string])[]) =>
  all.map(([term, leaderId]) => ({ term: BigInt(term), leaderId }))

test.each([
  ['all agree', said([4, 'a'], [4, 'a'], [4, 'a']), ['a']],
  ['one names itself in a term that nobody else knows', said([4, 'a'], [9_999, 'x'], [4, 'a']), ['a']],
  ['one is a candidate in a term of its own', said([4, 'a'], [4, 'a'], [5, '']), ['a']],
  ['one has not heard of the newest term', said([4, 'a'], [5, 'b'], [5, 'b']), ['b']],
  ['only the new leader knows that it leads', said([5, ''], [5, 'b'], [5, '']), ['b']],
  ['most are in a term without a leader', said([5, ''], [5, ''], [4, 'a']), []],
  ['two name two', said([4, 'a'], [9_999, 'x']), ['a', 'x']],
  ['one answers', said([7, 'a']), ['a']],
  ['none answers', [], []],
])('finds the leader if %s', (_, words, leaders) => {
  expect(leadersOf(words)).toEqual(leaders)
})

test('reachedBy() returns the highest number that a given count of nodes has reached', () => {
  const numbers = [10n, 9n, 100n]
  expect([1, 2, 3, 4].map((count) => reachedBy(count, numbers))).toEqual([100n, 10n, 9n, 0n])
})
