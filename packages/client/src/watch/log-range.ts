/** The options with which `read` and `watch` choose a part of the log. */
import type { OptionKinds } from '@cipherlog/value/arguments'
import type { Moment } from './log-time.ts'

/** The part of the log to read: from a leaf, a position or a time, up to a position or a time. */
export interface LogRange {
  /**
   * The first leaf to read, in the newest generation. By default, and with 0, reading begins at the start of the oldest
   * generation that replicas have kept. Leaf numbers do not survive a restore, but positions do: see `after`.
   */
  readonly from?: number | undefined
  /**
   * Continues after this cursor or position (`entry.resume`, `entry.position`, `done.position`), in any generation. No
   * command is repeated or skipped. `origin#leaf` stands for all commands of a leaf. In a cluster with many groups,
   * only `resume` records the progress in each of them. With a position, the other groups are read from their
   * beginning.
   */
  readonly after?: string | undefined
  /** Begins with the first command at or after this log time. */
  readonly since?: Moment | undefined
  /**
   * The end of the range. A cursor or position is inclusive, and groups that it does not name are not read. A time is
   * exclusive, so that consecutive days do not overlap. `watch` ends once a command with that time or a later one has
   * arrived, which may take long on a quiet log. `read` ends at once.
   */
  readonly until?: string | Moment | undefined
}

export const logRangeKinds: OptionKinds<LogRange> = {
  from: ['number'],
  after: ['string'],
  since: ['Date', 'number'],
  until: ['string', 'Date', 'number'],
}
