/** What `make.ts` has noted about the data. */
import type { MergingSet } from 'cipherlog/merging'

export interface Expected {
  /** The time at which the clusters were stopped. */
  endedAt: number
  /** Of the tenant `acme`. */
  partitionId: string
  /** When the item in the cart of `ada` expires. */
  expiresAt: number
  /** The `resume` of the first event of `acme`. */
  resume: string
  /** The cursor after the first page of `streets`, and the name on that page. */
  page: { next: string; name: string }
  /** A time at which `streets` had only its first three values. */
  beforeChanges: number
  /** The state of a merging copy, with a change that was never synced. */
  savedCopy: MergingSet
  /** The position of the record whose loss was accepted. */
  lost: string
}
