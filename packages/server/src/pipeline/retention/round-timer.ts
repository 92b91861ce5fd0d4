/**
 * Decides when time alone makes a round of retention due (docs/operating/erasure.md "Set retention"). Log time stands
 * still in a quiet log, so a round there looks ahead to the time of the cluster. If it finds a body that is due, the
 * log gets an entry, and the round is repeated.
 *
 * Invariant: the clocks only begin rounds. A body is dropped by log time, which is what the judge of missing bodies goes by.
 */

/** A log whose time is further behind counts as quiet. */
const behindMsMax = 60_000

export interface SweepTime {
  /** A time that most clocks of the cluster have reached. */
  now(): number
  /** Asks for an entry, unless the log has reached this time. Call it until it has. */
  advanceTo(logTime: number): void
}

export class RoundTimer {
  readonly #logTime: () => number
  readonly #time: SweepTime | undefined
  /** The time up to which the present round looks for bodies that are due. */
  horizon = 0
  /** Describes the trails as the last round has read them. While they stay so, nothing is due before `#nextAt`. */
  #contents: string | undefined
  #nextAt = 0
  /** The log time that the due bodies wait for; 0 if there are none. */
  #awaited = 0

  /** @param time - without it, only writes move the time. */
  constructor(logTime: () => number, time: SweepTime | undefined) {
    this.#logTime = logTime
    this.#time = time
  }

  get #now(): number {
    const [logTime, now] = [this.#logTime(), this.#time?.now() ?? 0]
    return now > logTime + behindMsMax ? now : logTime
  }

  /** @param lastAt - the last {@link finishedAt}. It is in the future after most clocks were ahead. */
  isDue(lastAt: number, waitMs: number, contents: string): boolean {
    if (this.#logTime() < this.#awaited) {
      // The clocks may have been corrected since.
      if (this.#now < this.#awaited) return true
      this.#time?.advanceTo(this.#awaited)
      return false
    }
    const now = this.#now
    // The time is 0 on a node that has just started.
    const wasAhead = now < lastAt - waitMs && this.#time?.now() !== 0
    return (wasAhead || now > lastAt + waitMs) && (contents !== this.#contents || now >= this.#nextAt)
  }

  begin(contents: string): void {
    this.horizon = this.#now
    this.#contents = contents
    this.#nextAt = Infinity
    this.#awaited = 0
  }

  /** Records that a body may be due at this time. */
  lookAgainAt(time: number): void {
    this.#nextAt = Math.min(this.#nextAt, time)
  }

  /** Records a body that is in the trail, and is due by the horizon but not by log time. */
  foundDue(time: number): void {
    this.lookAgainAt(time)
    this.#awaited = Math.max(this.#awaited, time)
  }

  /** The time up to which the round has left nothing to do. */
  get finishedAt(): number {
    return this.#awaited === 0 ? this.horizon : 0
  }
}
