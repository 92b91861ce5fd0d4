/**
 * The time for log stamps and expiry (docs/reference/protocol.md "Log time"). Log time never goes back, so a clock that
 * is ahead for a moment would expire values early, and stop log time until the real time has caught up. A jump forward
 * therefore counts only once it has lasted. Until then the time runs on from before the jump.
 */
import type { Clock } from '@cipherlog/core'

/** Smaller jumps count at once. A clock that is off by more is also reported as a finding. */
export const jumpMsMin = 10_000
/** How long a jump must last before it counts. After a correct jump, log time is behind for this long. */
export const jumpLastsMs = 300_000

/** A clock that may also provide a steady time, which ignores brief jumps forward. */
export interface SteadyClock extends Clock {
  readonly steadyNow?: () => number
}

/** Milliseconds since the Unix epoch. */
export function steadyNow(clock: SteadyClock): number {
  return clock.steadyNow === undefined ? clock.now() : clock.steadyNow()
}

/**
 * The steady time of a clock.
 * @param uptimeMs - also counts the time in which the host was suspended, which the monotonic time leaves out. It is read only
 *   after a jump.
 */
export function steadyTimeOf(clock: Clock, uptimeMs: () => number): () => number {
  /** The offsets of the accepted time and of the uptime from the monotonic time. */
  let offset = clock.now() - clock.monotonic()
  let suspended = uptimeMs() - clock.monotonic()
  /** The largest offset that was accepted. A clock that was set back may return to it at once. */
  let highest = offset
  let jumpedAt: number | undefined
  return () => {
    const [now, monotonic] = [clock.now(), clock.monotonic()]
    if (now - monotonic - highest > jumpMsMin && jumpedAt === undefined) {
      const before = suspended
      suspended = uptimeMs() - monotonic
      offset += suspended - before
      highest += suspended - before
      jumpedAt = monotonic
    }
    const isAhead = now - monotonic - highest > jumpMsMin
    if (isAhead && monotonic - jumpedAt! < jumpLastsMs) return Math.floor(monotonic + offset)
    offset = now - monotonic
    highest = Math.max(highest, offset)
    jumpedAt = undefined
    return now
  }
}
