/** Derives the leader and the progress of a log from the claims of its nodes. No single node can decide the result. */
import type { StatusResponse } from '@cipherlog/api'
import { majorityOf } from '@cipherlog/core'

/** The claim of one node. */
export type Said = Pick<StatusResponse, 'term' | 'leaderId'>

/**
 * Finds the leader that most nodes report. Only nodes in the newest term that a majority has reached, or in a later one,
 * count.
 * @returns peer ids; several if the nodes disagree, none if nobody leads.
 */
export function leadersOf(said: readonly Said[]): string[] {
  const terms = said.map(({ term }) => term)
  const newest = reachedBy(majorityOf(terms.length), terms)
  const counts = new Map<string, number>()
  for (const { term, leaderId } of said) {
    if (term >= newest && leaderId !== '') counts.set(leaderId, (counts.get(leaderId) ?? 0) + 1)
  }
  const most = Math.max(...counts.values())
  return [...counts].flatMap(([leader, count]) => (count === most ? [leader] : []))
}

/** The highest value that at least `count` of the numbers reach, or 0 if there are fewer numbers. */
export function reachedBy(count: number, numbers: readonly bigint[]): bigint {
  return numbers.toSorted((a, b) => (a === b ? 0 : a > b ? -1 : 1))[count - 1] ?? 0n
}
