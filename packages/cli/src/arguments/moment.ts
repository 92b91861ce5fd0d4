/** Times on the command line: `2026-12-24`, `2026-12-24T18:00`, both UTC unless they name a zone, or `2h` for two hours ago. */
import { parseDuration } from './duration.ts'
import { UsageError } from '../exit-codes.ts'

const dateAndTime = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d{1,3})?)?)(Z|[+-]\d\d:\d\d)?)?$/

/**
 * Milliseconds since 1970.
 * @param now - of this machine's clock, for times ago.
 * @throws UsageError `ERR_USAGE`
 */
export function parseMoment(text: string, now: number): number {
  if (/^\d{1,12}[a-z]/.test(text)) return now - parseDuration(text)
  const [, date, time = '00:00', zone = 'Z'] = dateAndTime.exec(text) ?? []
  const ms = Date.parse(`${date}T${time}${zone}`)
  // JavaScript takes 30 February for 2 March.
  const isDay = date !== undefined && new Date(`${date}T00:00Z`).toJSON()?.startsWith(date) === true
  if (isDay && !Number.isNaN(ms)) return ms
  throw new UsageError(`${JSON.stringify(text)} is not a time; write it like 2026-12-24, 2026-12-24T18:00 or 2h (ago).`)
}
