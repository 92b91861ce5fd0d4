/** Times as programs write them: RFC 3339, and the variations of PostgreSQL, Python, Go and R. No zone is guessed. */

export interface WrittenTime {
  /** Milliseconds since 1970. A day begins at midnight in UTC, and a time that lacks its zone counts as if it were in UTC. */
  readonly ms: number
  readonly lacksZone: boolean
  /** The digits below a millisecond, which `ms` leaves out, without trailing zeros. */
  readonly cutDigits: string
}

export const timeLengthMax = 100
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
  const found = text.length <= timeLengthMax ? pattern.exec(text) : null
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

const otherDate =
  /^\s*(?:\d{4}([./-])\d\d?\1\d\d?|\d\d?([./-]) ?\d\d?\2 ?\d{4}|\d\d?\/\d\d?\/\d\d|(?:[a-z]{3,9},? )?(?:\d\d?\.?[ -])?(?:jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]{0,6}\.?[ -](?:\d\d?,? )?\d{4})(?![\d./-])/i

/** Whether a text begins with a date that {@link readTime} does not read, such as `15/01/2027`, `2027-1-15` or `Fri Jan 15 2027`. */
export const isOtherDate = (text: string): boolean =>
  !/^\d{4}-\d\d-\d\d/.test(text) && otherDate.test(text.slice(0, timeLengthMax))

const msOf = (hours = '0', minutes = '0', seconds = '0'): number =>
  1000 * (Number(hours) * 3600 + Number(minutes) * 60 + Number(seconds))
