/** The options and the result of the calls that send a key event. */
import type { CallOptions } from '../model/deadline.ts'
import type { FollowingGroup } from '../trust/following.ts'

/** An applied key event. */
export interface AppliedEvent {
  readonly number: number
  readonly leaf: number
  /** SHA-256 of the event without signatures. */
  readonly digest: Uint8Array
  /**
   * The groups that had not synced the event when the call ended, as 32 hex digits each. Too few of their nodes may be
   * running, or they cannot reach the root log.
   */
  readonly openGroups?: readonly string[]
}

export interface SubmitOptions extends WaitOptions {
  /** If true, the recovery set signs instead of the operators. */
  readonly byRecovery?: boolean
}

export interface WaitOptions extends CallOptions {
  /**
   * If true, the call waits until a published checkpoint covers the event, so that every client can prove it, and until
   * all groups have synced it. Default: true.
   */
  readonly published?: boolean
  /** If false, the call does not wait for the groups. Use it when another event follows at once and waits for them. */
  readonly inGroups?: boolean
  /**
   * In a cluster with many logs, called for each group as soon as it has synced the event, or when the wait times out.
   */
  readonly onGroup?: ((group: FollowingGroup) => void) | undefined
}
