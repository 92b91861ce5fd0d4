/** What `make.ts` has noted about the data. */

export interface Expected {
  /** The time at which the cluster was stopped. */
  endedAt: number
  /** The positions of the disclosed writes: one in the rescued tail, and one after the restore. */
  disclosed: { tail: string; later: string }
  /** The writer of both. */
  client: string
  /** A time that the followed backup covers, before its last write. */
  beforeLastWrite: string
}
