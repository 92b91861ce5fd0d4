/** Times as programs write them: RFC 3339, and the variations of PostgreSQL, Python, Go and R. No zone is guessed. */

export interface WrittenTime {
  /** Milliseconds since 1970. A day begins at midnight in UTC, and a time that lacks its zone counts as if it were in UTC. */
  readonly ms: number
  readonly lacksZone: boolean
  /** The digits below a millisecond, which `ms` leaves out, without trailing zeros. */
  readonly cutDigits: string
}

const lengthMax = 100
const clock = String.raw`[t ]([01]\d|2[0-3]):([0-5]\d)(?::([0-5]\d)(?:[.,](\d+))?)?`
/** PostgreSQL leaves out minutes that are zero, and has seconds in the offsets of old times. */
const offset = String.raw`([+-])([01]\d|2[0-3])(?::?([0-5]\d)(?::?([0-5]\d))?)?`
/** After the offset, Go prints the name of the zone and the reading of its monotonic clock. */
const ofGo = String.raw`(?<= [+-]\d{4}) (?:[a-z]{3,5}|[+-]\d{2,4})(?: m=[+-]\d+\.\d+)?`
const pattern = new RegExp(
  String.raw`^(\d{4})-(\d\d)-(\d\d)(?: utc|${clock}(?: ?(z|utc|gmt|${offset}(?:${ofGo})?))?)?$`,
  'i',
)

/** Undefined if the text has another form, or if its day or time does not exist. */
export function readTime(text: string): WrittenTime | undefined {
  const found = text.length <= lengthMax ? pattern.exec(text) : null
  if (found === null) return undefined
  const [, year, month, day, hours, minutes, seconds, fraction = '', zone, sign, ...ahead] = found
  const date = new Date(0)
  // `Date.UTC` would move the years below 100.
  const midnight = date.setUTCFullYear(Number(year), Number(month) - 1, Number(day))
  if (date.getUTCMonth() !== Number(month) - 1) return undefined
  const wall = midnight + msOf(hours, minutes, seconds) + Number(fraction.slice(0, 3).padEnd(3, '0'))
  return {
    ms: sign === '-' ? wall + msOf(...ahead) : wall - msOf(...ahead),
    lacksZone: hours !== undefined && zone === undefined,
    cutDigits: fraction.slice(3).replace(/0+$/, ''),
  }
}

const msOf = (hours = '0', minutes = '0', seconds = '0'): number =>
  1000 * (Number(hours) * 3600 + Number(minutes) * 60 + Number(seconds))
