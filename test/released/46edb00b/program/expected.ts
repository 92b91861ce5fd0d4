/** What `make.ts` has noted about the data. */

/** The content of a browser's IndexedDB. Values are bytes, in hex. */
export interface Database {
  readonly name: string
  readonly version: number
  readonly stores: Record<string, Record<string, string>>
}

export interface Expected {
  /** The time of the kill. */
  endedAt: number
  /** The line of `clients add --secret`. */
  secret: string
  browser: { databases: Database[]; client: string; position: string }
  /** The positions of the two accounts, which a committed transaction wrote last. */
  accounts: { east: string; west: string }
  /** The position of a put through the agent, which had an idempotency key. */
  agentPosition: string
  /** The position of the first proven amount, which had an idempotency key. */
  amountPosition: string
}
