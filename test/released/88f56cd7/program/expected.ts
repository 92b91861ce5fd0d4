/** What `make.ts` has noted about the data. */

export interface Expected {
  /** The time at which the clusters were stopped. */
  endedAt: number
  /** The position of the append that has an idempotency key. */
  signUp: string
  /** The positions of the commands that erased the partition. */
  erasure: string[]
  /** By tenant. */
  partitionIds: Record<string, string>
  /** The position of the value whose loss was accepted. */
  lost: string
}
