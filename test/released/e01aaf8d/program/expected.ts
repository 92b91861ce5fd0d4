/** What `make.ts` has noted about the data. */

export interface Expected {
  /** The time at which the cluster was stopped. */
  endedAt: number
  /** The blinded id of the tenant `acme`. */
  partitionId: string
  /** The position of the first event, which had an idempotency key. */
  eventPosition: string
  /** The position and the writer of the disclosed consent. */
  consent: { position: string; client: string }
}
