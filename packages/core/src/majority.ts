/** The size of a majority, for Raft's voters, the cosigners of a log, witnesses and trustees. */

/** More than half of `count`: the smallest size at which any two sets of `count` members share a member. */
export function majorityOf(count: number): number {
  return Math.floor(count / 2) + 1
}
