/** Dates and times as people and spreadsheets write them. Neither the order of day and month nor a zone is guessed. */
import { UsageError } from '@cipherlog/common/exit-codes'
import { unlessThrown } from '@cipherlog/core'
import { readTime, type WrittenTime } from '@cipherlog/value/fields'

export const dateOrders = ['dmy', 'mdy'] as const

export interface DateRules {
  readonly dateOrder?: (typeof dateOrders)[number] | undefined
  /** The zone of times that name none, as {@link parseTimeZone} returns it. */
  readonly timeZone?: string | undefined
}

export interface ReadDate {
  readonly value: Date
  /** The text has digits below a millisecond, which a date cannot keep. */
  readonly isCut: boolean
}

type Day = readonly [year: number, month: number, day: number]

const lengthMax = 100
const dayMs = 86_400_000
const notADate =
  'is not a date; write it like 2026-11-02 or 2026-11-02T08:00:00Z, or name it with --null if it stands for a missing value'
const months = 'january february march april may june july august september october november december'.split(' ')
const timePattern =
  /^(.*?)(?:t|,? )(\d\d?):(\d\d)(?::(\d\d)(?:[.,](\d+))?)? ?(?:([ap])m)? ?(z|utc|gmt)? ?([-+]\d\d(?::?[0-5]\d)?)?$/

/** @throws UsageError unless the text names a zone or an offset. */
export function parseTimeZone(text: string): string {
  // Intl takes such abbreviations, but reads BST as the time of Bangladesh.
  const isAbbreviation = /^[a-z]{3}$/i.test(text) && !/^(?:utc|gmt)$/i.test(text)
  const format = isAbbreviation ? undefined : unlessThrown(RangeError, () => formatOf(text))
  if (format !== undefined) return format.resolvedOptions().timeZone
  throw new UsageError(`${JSON.stringify(text)} is not a time zone. Name one like UTC, Europe/Berlin or +01:00.`)
}

/** @returns the date, or the rest of a sentence that begins with the text, and says what is wrong with it. */
export function readDate(text: string, { dateOrder, timeZone }: DateRules): ReadDate | string {
  if (text.length > lengthMax) return notADate
  const plain = text.trim().replaceAll(/\s+/g, ' ').toLowerCase()
  const time = readTime(plain) ?? readRegional(plain, dateOrder)
  if (typeof time === 'string') return time
  const at = (ms: number): ReadDate => ({ value: new Date(ms), isCut: time.cutDigits !== '' })
  if (!time.lacksZone) return at(time.ms)
  const wall = time.ms
  if (timeZone === undefined) return 'has no time zone; give --time-zone, such as UTC or Europe/Berlin'
  const offsets = new Set([wall - dayMs, wall + dayMs].map((ms) => offsetAt(ms, timeZone)))
  const fitting = [...offsets].filter((each) => offsetAt(wall - each, timeZone) === each)
  if (fitting.length === 1) return at(wall - fitting[0]!)
  return `${fitting.length === 0 ? 'does not exist' : 'occurs twice'} in ${timeZone}, because the clocks change; add its offset, such as +01:00`
}

/** Spells the time as a program would, and reads that. */
function readRegional(text: string, order: DateRules['dateOrder']): WrittenTime | string {
  const [, date = text, hours, minutes, seconds = '00', fraction = '0', half, utc, offset] =
    timePattern.exec(text) ?? []
  const day = dayOf(date, order)
  if (typeof day === 'string') return day
  const hour = half === undefined ? Number(hours) : (Number(hours) % 12) + (half === 'p' ? 12 : 0)
  const clock = hours === undefined ? '' : ` ${padded(hour)}:${minutes}:${seconds}.${fraction}${offset ?? utc ?? ''}`
  const time = half !== undefined && Number(hours) > 12 ? undefined : readTime(isoOf(day) + clock)
  return time ?? 'has a time that does not exist'
}

function dayOf(text: string, order: DateRules['dateOrder']): Day | string {
  const parts = text
    .replace(/^(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? /, '')
    .replace(/^((?:19|20)\d\d)(\d\d)(\d\d)$/, '$1-$2-$3')
    .replace(/(?<=\d)(?:st|nd|rd|th)\b/, '')
    .split(/[-/., ]+/)
  if (/^[\d.]+$/.test(text) && parts.length < 3)
    return 'is a number, which may count days, seconds or milliseconds; write it like 2026-11-02'
  const named = parts.findIndex((part) => /^[a-z]{3,}$/.test(part))
  const numbers = parts.map((part, i) =>
    i === named ? months.findIndex((month) => month.startsWith(part)) + 1 : /^\d{1,4}$/.test(part) ? Number(part) : NaN,
  )
  const [a = 0, b = 0, c = 0] = numbers
  if (numbers.length !== 3 || numbers.some(Number.isNaN) || named === 2 || numbers[named] === 0) return notADate
  const isYearFirst = /^\d{4}$/.test(parts[0]!)
  if (!isYearFirst && parts[2]!.length !== 4) return 'has no year of four digits; write the year out'
  const readings = { dmy: [c, b, a], mdy: [c, a, b] } as const
  const orders = named >= 0 ? [dateOrders[1 - named]!] : order === undefined && a !== b ? dateOrders : [order ?? 'dmy']
  const days = (isYearFirst ? [[a, b, c] as const] : orders.map((each) => readings[each])).filter(exists)
  if (days.length > 1) return 'may begin with the day or with the month; give --date-order dmy or --date-order mdy'
  return days[0] ?? `is a day that does not exist${order === undefined || isYearFirst ? '' : ` in the order ${order}`}`
}

const padded = (number: number, length = 2): string => String(number).padStart(length, '0')

const isoOf = ([year, month, day]: Day): string => `${padded(year, 4)}-${padded(month)}-${padded(day)}`

const exists = (day: Day): boolean => readTime(isoOf(day)) !== undefined

const offsetMs = (sign = '+', hours = '0', minutes = '0', seconds = '0'): number =>
  Number(`${sign}1000`) * (Number(hours) * 3600 + Number(minutes) * 60 + Number(seconds))

const formats = new Map<string, Intl.DateTimeFormat>()

function formatOf(timeZone: string): Intl.DateTimeFormat {
  if (!formats.has(timeZone))
    formats.set(timeZone, new Intl.DateTimeFormat('en-US', { timeZone, timeZoneName: 'longOffset' }))
  return formats.get(timeZone)!
}

function offsetAt(ms: number, timeZone: string): number {
  const [, ...parts] = /GMT(?:([-+])(\d\d):(\d\d)(?::(\d\d))?)?$/.exec(formatOf(timeZone).format(ms))!
  return offsetMs(...parts)
}
