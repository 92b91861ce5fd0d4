/** Formats numbers, times and node names for display. */

const numbers = new Intl.NumberFormat('en')
/** The commands and the Log and Audit tabs give times in UTC too. */
const inUtc = (style: Intl.DateTimeFormatOptions) => new Intl.DateTimeFormat('en-GB', { ...style, timeZone: 'UTC' })
const dates = inUtc({ day: 'numeric', month: 'short', year: 'numeric' })
const clocks = inUtc({ timeStyle: 'long' })
const times = inUtc({ dateStyle: 'medium', timeStyle: 'short' })

/** Clamps a time to the range of `Date`, because nodes and hostile trails may report any number. */
export const inCalendar = (ms: number): number => Math.max(-8.64e15, Math.min(8.64e15, ms))

export const countText = (count: number | bigint): string => numbers.format(count)

/** A number with its noun: `1 record`, `2 records`. */
export const countOfText = (count: number, one: string, many = `${one}s`): string =>
  `${countText(count)} ${count === 1 ? one : many}`

export const dateText = (ms: number): string => dates.format(inCalendar(ms))
/** The time of day: `14:03:59 UTC`. */
export const clockText = (ms: number): string => clocks.format(inCalendar(ms))
export const timeText = (ms: number): string => `${times.format(inCalendar(ms))} UTC`

const units = [
  ['day', 86_400_000],
  ['hour', 3_600_000],
  ['minute', 60_000],
  ['second', 1000],
] as const

/** In the largest unit that fits: `3 days`. Less than a second is `a moment`. */
export function spanText(ms: number): string {
  const [name, size] = units.find(([, size]) => Math.abs(ms) >= size) ?? ['second', 1000]
  const count = Math.floor(Math.abs(ms) / size)
  return count === 0 ? 'a moment' : countOfText(count, name)
}

/** A latency: `0.42 ms`, `12 ms`, `1.3 s`. */
export function durationText(seconds: number): string {
  if (seconds >= 1) return `${digits(seconds)} s`
  return `${digits(seconds * 1000)} ms`
}

const digits = (value: number): string =>
  value >= 10 ? String(Math.round(value)) : value >= 1 ? value.toFixed(1) : value.toFixed(2)

const byteUnits = [
  ['TB', 1e12],
  ['GB', 1e9],
  ['MB', 1e6],
  ['kB', 1e3],
] as const

export function bytesText(bytes: number): string {
  const unit = byteUnits.find(([, size]) => bytes >= size)
  return unit === undefined ? `${Math.round(bytes)} B` : `${digits(bytes / unit[1])} ${unit[0]}`
}

/** Such as `1,200/s`, `2.5/s` or `0.02/s`. */
export const rateText = (perSecond: number): string =>
  `${perSecond >= 10 || perSecond === 0 ? countText(Math.round(perSecond)) : digits(perSecond)}/s`

/**
 * Shortens addresses to the part in which they differ.
 * @param addresses - `https://host:port` each.
 */
export function nodeNames(addresses: readonly string[]): ReadonlyMap<string, string> {
  const urls = addresses.map((address) => new URL(address))
  const hosts = urls.map(({ hostname }) => hostname)
  const count = new Set(hosts).size
  const domain = commonDomain(hosts)
  const nameOf = ({ host, hostname, port }: URL): string => {
    if (count === urls.length) return urls.length === 1 ? host : hostname.slice(0, hostname.length - domain.length)
    return count === 1 ? `port\u00a0${port || 443}` : host
  }
  return new Map(addresses.map((address, i) => [address, nameOf(urls[i]!)]))
}

/** `.example.org` of `a.example.org` and `b.example.org`; empty if a host has no name of its own. */
function commonDomain(hosts: readonly string[]): string {
  const [first = ''] = hosts
  // IP addresses have no domain.
  if (hosts.some((host) => /^[\d.]+$|^\[/.test(host))) return ''
  for (let at = first.indexOf('.'); at !== -1; at = first.indexOf('.', at + 1)) {
    const domain = first.slice(at)
    if (hosts.every((host) => host.endsWith(domain) && host.length > domain.length)) return domain
  }
  return ''
}

export const capital = (text: string): string => text.slice(0, 1).toUpperCase() + text.slice(1)
