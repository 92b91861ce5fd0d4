/** Expiry of values: the log time from which a name counts as absent, for every replica and auditor alike. */
import { durationMs } from '@cipherlog/core'
import type { Expiry } from '@cipherlog/format'
import type { OrNone } from '../write/update-options.ts'

/** When a value expires. */
export interface ExpiryOptions {
  /**
   * The value expires after this duration: milliseconds, or text such as `'15m'` (`ms`, `s`, `m`, `h`, `d`). It counts
   * from when the log accepts the write, so the client's clock does not matter. Servers can read it.
   */
  readonly expiresIn?: number | string | undefined
  /** The value expires at this time: a date, or milliseconds since 1970. A time before 1973 is refused. */
  readonly expiresAt?: Date | number | undefined
}

/** March 1973 in milliseconds. Every Unix time in seconds is smaller, and so is any likely duration. */
const expiresAtMsMin = 1e11

/** @throws TypeError, RangeError on invalid options. */
export function expiryOf({ expiresIn, expiresAt = null }: OrNone<ExpiryOptions>): Expiry | undefined {
  if (expiresIn !== undefined && expiresAt !== null) throw new TypeError('give expiresIn or expiresAt, not both')
  if (expiresIn !== undefined) {
    const ms = typeof expiresIn === 'string' ? durationMs(expiresIn) : expiresIn
    if (!Number.isSafeInteger(ms) || ms! < 1) {
      throw new RangeError(
        `expiresIn must be a duration such as '15m', or whole milliseconds above 0, not ${expiresIn}`,
      )
    }
    return { type: 'after', ms: ms! }
  }
  if (expiresAt === null) return undefined
  const time = Number(expiresAt)
  if (!Number.isInteger(time) || time < 0 || Number.isNaN(new Date(time).getTime())) {
    throw new RangeError('expiresAt must be a Date, or whole milliseconds since 1970')
  }
  if (time < expiresAtMsMin) {
    throw new RangeError(
      `expiresAt is ${new Date(time).toISOString()}; multiply Unix seconds by 1000, or give a duration as expiresIn`,
    )
  }
  return { type: 'at', time }
}
