/**
 * Durations (`60s`), times (`2026-12-24T18:00Z`, or `2h` for two hours ago) and sizes (`10GB`) on the command line.
 * A day is in UTC, and a time of day needs its zone unless the machine is on UTC. Size units are powers of 1000.
 */
import { durationMs, unitMs } from '@cipherlog/core'
import { readTime } from '@cipherlog/value/fields'
import { UsageError } from './exit-codes.ts'

/** 365 days: only a retention and the term of a permanent log can be longer. */
const durationMsMax = 31_536_000_000

/** Milliseconds. @throws UsageError `ERR_USAGE`, also above 365 days. */
export function parseDuration(text: string): number {
  const ms = durationMs(text)
  if (ms === undefined) throw new UsageError(`${JSON.stringify(text)} is not a duration; write it like 60s, 5m or 2h.`)
  if (ms > durationMsMax)
    throw new UsageError(`${text} is longer than 365 days, the longest duration that a log accepts.`)
  return ms
}

/** Why a duration of days or months cannot be taken as it is written; undefined if it has only one reading. */
export function minutesOrMonths(text: string): string | undefined {
  if (!/^\d+m$/.test(text)) return undefined
  const count = Number.parseInt(text)
  return `${text} could mean minutes or months. Write ${count * 60}s for minutes, or ${count * 30}d for months.`
}

/** As {@link parseDuration}, for a setting that is usually counted in days or months. It refuses the unit `m`. */
export function parseLongDuration(text: string): number {
  const doubt = minutesOrMonths(text)
  if (doubt !== undefined) throw new UsageError(doubt)
  return parseDuration(text)
}

/** As {@link parseLongDuration}, for a retention or the term of a permanent log, which can last many years. */
export function parseYears(text: string, msMax: number): number {
  const ms = durationMs(text) ?? 0
  if (ms <= durationMsMax || text.endsWith('m')) return parseLongDuration(text)
  if (ms > msMax) throw new UsageError(`${text} is longer than the ${formatDuration(msMax)} that a log accepts.`)
  return ms
}

/** The coarsest exact unit: 90000 → `90s`. */
export function formatDuration(ms: number): string {
  for (const unit of ['y', 'd', 'h', 'm', 's']) {
    const size = unitMs[unit]!
    if (ms >= size && ms % size === 0) return `${ms / size}${unit}`
  }
  return `${ms}ms`
}

const dateAndTime =
  /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(?:(:\d\d)(?:[.,](\d{1,9}))?)? ?(Z|UTC|GMT|([+-]\d\d)(?::?(\d\d))?)?)?$/i

const localOffsetMinutesAt = (ms: number): number => -new Date(ms).getTimezoneOffset()

/**
 * Milliseconds since 1970.
 * @param now - the current time, for relative times.
 * @throws UsageError `ERR_USAGE`, also for a time of day without a zone, unless this machine's clock shows UTC then.
 */
export function parseMoment(text: string, now: number, offsetMinutesAt = localOffsetMinutesAt): number {
  if (/^\d{1,12}[a-z]/.test(text)) {
    const parts = text.replace(/ ago$/, '').split(/(?<=[a-z]) ?(?=\d)/)
    return now - parts.reduce((sum, part) => sum + parseDuration(part), 0)
  }
  const [, date, time, seconds = ':00', fraction = '', zone, hours = '+00', minutes = '00'] =
    dateAndTime.exec(text) ?? []
  const ms = Date.parse(
    `${date}T${time ?? '00:00'}${seconds}.${fraction.padEnd(3, '0').slice(0, 3)}${hours}:${minutes}`,
  )
  // JavaScript takes 30 February for 2 March. `readTime` does not, but it refuses 24:00.
  if (readTime(date ?? '') === undefined || Number.isNaN(ms))
    throw new UsageError(
      `${JSON.stringify(text)} is not a time; write it like 2026-12-24, 2026-12-24T18:00Z or 2h (ago).`,
    )
  return time === undefined || zone !== undefined ? ms : withoutZone(text, ms, offsetMinutesAt)
}

/**
 * As {@link parseMoment}, for a time that must mean one instant to everybody, and again in a repetition of the command. It refuses an
 * age, and a plain day unless this machine's clock shows UTC then.
 */
export function parseInstant(text: string, offsetMinutesAt = localOffsetMinutesAt): number {
  const ms = parseMoment(text, Date.now(), offsetMinutesAt)
  if (!dateAndTime.test(text))
    throw new UsageError(
      `${text} is an age, which means another time in each run. Write ${new Date(ms).toISOString()}.`,
    )
  return text.includes(':') ? ms : withoutZone(text, ms, offsetMinutesAt)
}

/** @param ms - the text, read as UTC. @throws UsageError if this machine's clock would show it at another instant. */
function withoutZone(text: string, ms: number, offsetMinutesAt: (ms: number) => number): number {
  // Near a change of the clocks, the local reading has another offset than the one in UTC.
  const offset = offsetMinutesAt(ms - offsetMinutesAt(ms) * 60_000)
  if (offset === 0) return ms
  const wall = new Date(ms).toISOString().replace(/(?:\.000)?Z$/, '')
  const zone = `${offset < 0 ? '-' : '+'}${new Date(Math.abs(offset) * 60_000).toISOString().slice(11, 16)}`
  throw new UsageError(`${text} has no zone. Write ${wall}Z for UTC, or ${wall}${zone} for the time of this machine.`)
}

const units = ['B', 'KB', 'MB', 'GB', 'TB'] as const

/** Bytes. @throws UsageError `ERR_USAGE` */
export function parseSize(text: string): number {
  const [, digits, unit = ''] = /^(\d{1,12}(?:\.\d{1,3})?) ?([KMGT]?B)?$/i.exec(text) ?? []
  const power = unit === '' ? 0 : units.indexOf(unit.toUpperCase() as (typeof units)[number])
  const bytes = Math.round(Number(digits) * 1000 ** power)
  if (bytes > 0 && Number.isSafeInteger(bytes)) return bytes
  throw new UsageError(`${JSON.stringify(text)} is not a size; write it like 10GB or 500MB.`)
}

/** Such as `5.6 MB`. */
export function formatSize(bytes: number): string {
  const power = Math.min(units.length - 1, Math.floor(Math.log10(Math.max(1, bytes)) / 3))
  const value = bytes / 1000 ** power
  return `${power === 0 || value >= 100 ? Math.floor(value) : Math.floor(value * 10) / 10} ${units[power]}`
}

/** The two ends of a range of time, as {@link parseMoment} reads them. @throws UsageError if the range holds no time. */
export function parsePeriod(start: string | undefined, end: string | undefined, now: number) {
  const [since, until] = [start, end].map((text) => (text === undefined ? undefined : parseMoment(text, now)))
  if (since === undefined || until === undefined || since < until) return { since, until }
  // A program that polls can ask twice within one second.
  if (since === until && end!.includes(':')) return { since, until }
  throw new UsageError(
    `The range since ${start} until ${end} holds no time. Give a later end: a range until a date ends before that day, and a duration counts back from now.`,
  )
}
