/** The state that the tabs of the page share. */
import type { UserTrust } from './user-trust.ts'

/** A checkpoint that this browser has verified. */
export interface SeenCheckpoint {
  readonly origin: string
  readonly size: number
  /** 32 bytes. */
  readonly rootHash: Uint8Array
  /** The signed note. */
  readonly note: string
}

export interface PageContext {
  /**
   * `https://host:port` of the first node to contact. Undefined if no node served the page and the user has not entered
   * one.
   */
  readonly node: string | undefined
  /** The URL of that node's trail, with a trailing slash. */
  readonly trailUrl: string | undefined
  readonly trust: UserTrust
  /** Says in the bar of trusted items why files were refused. An empty text removes the message. */
  refuseTrust(why: string): void
  /** Goes to a tab. */
  show(tab: 'audit'): void
  /** The newest verified checkpoint of the root log. */
  readonly checkpoint: SeenCheckpoint | undefined
  /** Calls `listener` after each change of the above. */
  onChange(listener: () => void): void
  /** Starts `src/audit/worker.ts`. */
  startAuditWorker(): Promise<Worker>
  /** Announces a sentence to screen readers, without interrupting them. */
  announce(sentence: string): void
}
