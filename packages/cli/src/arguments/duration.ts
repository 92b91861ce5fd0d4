/** Durations on the command line: `500ms`, `60s`, `5m`, `36h`, `7d`. */
import { durationMs, unitMs } from '@cipherlog/core'
import { UsageError } from '../exit-codes.ts'

/** One year: longer than any duration in the formats. */
const durationMsMax = 31_536_000_000

/** Milliseconds. @throws UsageError `ERR_USAGE`, also above 365 days. */
export function parseDuration(text: string): number {
  const ms = durationMs(text)
  if (ms === undefined) throw new UsageError(`${JSON.stringify(text)} is not a duration; write it like 60s, 5m or 2h.`)
  if (ms > durationMsMax) throw new UsageError(`${text} is longer than 365 days, the longest that a log takes.`)
  return ms
}

/** The coarsest exact unit: 90000 → `90s`. */
export function formatDuration(ms: number): string {
  for (const unit of ['d', 'h', 'm', 's']) {
    const size = unitMs[unit]!
    if (ms >= size && ms % size === 0) return `${ms / size}${unit}`
  }
  return `${ms}ms`
}
