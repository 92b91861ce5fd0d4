/** The part of the log that a reader asks for: from a leaf, a position or a time up to a position or a time. */
import { type Moment } from './log-time.ts'

export interface LogRange {
  /**
   * The first leaf to read, in the newest generation. By default, and with 0, reading begins at the start of the log,
   * in the oldest generation that replicas have kept. Positions of entries stay valid after a restore, and numbers do
   * not: see `after`.
   */
  readonly from?: number | undefined
  /**
   * Continues after this place (`entry.resume`, `entry.position`, `done.position`), in any generation. No command is
   * repeated or left out. `origin#leaf` stands for all commands of a leaf. In a cluster with many groups only `resume`
   * holds the place in each of them; with a position, the other groups are read from their beginning.
   */
  readonly after?: string | undefined
  /** Begins with the first command at or after this log time. */
  readonly since?: Moment | undefined
  /**
   * A place is the last one that is read; of groups that it does not name, nothing is. A time is the first one that is not, so that days can be read in turn.
   * `watch` ends there once a command with that time or a later one has come. On a quiet log that may take long, and
   * `read` ends at once.
   */
  readonly until?: string | Moment | undefined
}
