/** The state that the tabs of the page share. */
import type { PinnedTrust } from './pinned-trust.ts'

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
  /** Undefined before the first answer of a node. */
  readonly trust: PinnedTrust | undefined
  /** Pins the policy that the user gives, as bytes. @throws DecodeError, PolicyError */
  pinTrust(policy: Uint8Array): void
  /** The newest verified checkpoint of the root log. */
  readonly checkpoint: SeenCheckpoint | undefined
  /** Calls `listener` after each change of the above. */
  onChange(listener: () => void): void
  /** Starts `src/audit/worker.ts`. */
  startAuditWorker(): Promise<Worker>
  /** Announces a sentence to screen readers, without interrupting them. */
  announce(sentence: string): void
}
