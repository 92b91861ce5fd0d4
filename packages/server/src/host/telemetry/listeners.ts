/** Tells the program that embeds a node about its logs. */
import type { Leadership } from '../../replicator.ts'

export interface LeadershipNotice extends Leadership {
  /** The id of the log in hex. The root log has only zeros. */
  readonly group: string
}

export interface AppliedNotice {
  /** The id of the log in hex. The root log has only zeros. */
  readonly group: string
  /** SHA-256 of the entry's signed bytes. */
  readonly digest: Uint8Array
  /** The verdict of each command. 0 means applied. */
  readonly verdicts: readonly number[]
}

/** Listeners are called in the order of the events. An exception in a listener is an uncaught exception of the process. */
export interface NodeListeners {
  /** Called after the role of this node, the leader or the term has changed in one of its logs. */
  readonly onLeadership?: (notice: LeadershipNotice) => void
  /** Called after an entry was applied. A restart can repeat entries, and a snapshot skips those that it covers. */
  readonly onApplied?: (notice: AppliedNotice) => void
}

/** Calls a listener after the present step, so that it cannot interrupt consensus or the application of an entry. */
export function notify<Notice>(listener: ((notice: Notice) => void) | undefined, noticeOf: () => Notice): void {
  if (listener === undefined) return
  const notice = noticeOf()
  queueMicrotask(() => listener(notice))
}
