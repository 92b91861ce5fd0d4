/**
 * Usage events from a CSV file with the columns time, account, operation, units, amount_cents and latency_ms. The file may
 * come from Excel, another program or a person. Variations of the format are normalised here, and errors are reported with
 * line and column before anything else happens.
 */
import { readFile, stat } from 'node:fs/promises'
import { CipherlogError, decodeFileText } from '@cipherlog/core'
import { readTable, type TableRow } from './csv-table.ts'
import { StepFailed } from './show.ts'
import { utcTime } from './utc-time.ts'

export interface UsageEvent {
  readonly time: string
  readonly account: string
  readonly operation: string
  readonly units: number
  readonly amountCents: number
  readonly latencyMs: number
}

const columns = ['time', 'account', 'operation', 'units', 'amount_cents', 'latency_ms'] as const
type Column = (typeof columns)[number]

const eventsMax = 100_000
/** Room for 100,000 lines with many columns more than are read. */
const fileBytesMax = 256 * 1024 * 1024
/** The limit for the total of all amounts, because opening a sum takes a few seconds per 10^12. */
const totalCentsMax = 999_999_999_999
/** The largest amount of the circuit `range-32`. */
const provenCentsMax = 2n ** 32n - 1n

export const latencyMsMax = 999_999_999

/** @throws StepFailed naming line and column */
export async function readUsageEvents(file: string): Promise<UsageEvent[]> {
  const rows = readTable(await readText(file), columns, file)
  if (rows.length === 0) throw new StepFailed(`${file} holds no events`)
  if (rows.length > eventsMax) throw new StepFailed(`${file} holds more than ${eventsMax} events`)
  let totalCents = 0
  return rows.map((row) => {
    const event = eventOf(row, `${file}:${row.line}`)
    totalCents += event.amountCents
    if (totalCents > totalCentsMax)
      throw new StepFailed(`${file}:${row.line}: amount_cents: the sum up to here is above ${totalCentsMax}`)
    return event
  })
}

async function readText(file: string): Promise<string> {
  try {
    if ((await stat(file)).size > fileBytesMax) throw new StepFailed(`${file} has more than ${fileBytesMax} bytes`)
    return decodeFileText(await readFile(file)).text
  } catch (error) {
    if (error instanceof CipherlogError) {
      throw new StepFailed(`${file} ${error.message} Excel calls that "CSV UTF-8".`, { cause: error })
    }
    if (error instanceof Error && 'syscall' in error) {
      throw new StepFailed(`${file} cannot be read: ${error.message}`, { cause: error })
    }
    throw error
  }
}

function eventOf({ fields }: TableRow<Column>, where: string): UsageEvent {
  const time = utcTime(fields.time)
  if (time === undefined) {
    throw new StepFailed(
      `${where}: time: ${JSON.stringify(fields.time)} is not a valid time; write date, time and zone like 2026-11-03T08:07:00Z or 2026-11-03T09:07:00+01:00`,
    )
  }
  if (fields.account === '') throw new StepFailed(`${where}: account: it is empty`)
  return {
    time,
    account: plain(fields.account, `${where}: account`),
    operation: plain(fields.operation, `${where}: operation`),
    units: count(fields.units, 999_999_999, `${where}: units`),
    amountCents: count(fields.amount_cents, totalCentsMax, `${where}: amount_cents`),
    latencyMs: count(fields.latency_ms, latencyMsMax, `${where}: latency_ms`),
  }
}

/**
 * Control characters, zero-width spaces and direction marks, which Windows includes in copied text. With them, two names
 * that look the same would be two accounts.
 */
const unseen = /[^\P{Cc}\t\r\n]|[\u00ad\u200b\u200e\u200f\u202a-\u202e\u2060\u2066-\u2069\ufeff]/u

/** Normalises a name, so that its Unicode form and its kinds of spaces do not matter. */
function plain(text: string, where: string): string {
  const found = unseen.exec(text)?.[0]
  if (found !== undefined) {
    const code = found.charCodeAt(0).toString(16).toUpperCase().padStart(4, '0')
    throw new StepFailed(`${where}: it contains an invisible character, U+${code}; delete it`)
  }
  return text.normalize().replaceAll(/\p{Zs}/gu, ' ')
}

function count(text: string, max: number, where: string): number {
  // Spreadsheets and pandas write the whole numbers of a column with gaps as 1999.0.
  if (/^\d{1,15}(?:\.0)?$/.test(text) && Number(text) <= max) return Number(text)
  // 123456789012 is shown as 1.23457E+11 in a narrow column, and saved as it is shown.
  const remedy = /^\d(?:[.,]\d+)?E\+?\d+$/i.test(text)
    ? 'a spreadsheet has rounded it: format the column as a number without decimals, and save again'
    : 'write digits only, such as 1999'
  throw new StepFailed(`${where}: ${JSON.stringify(text)} is not a whole number from 0 to ${max}; ${remedy}`)
}

/** `2026-11-02T08:07:11Z` → `2026-11-02T08`. */
export const hourOf = (event: UsageEvent): string => new Date(event.time).toISOString().slice(0, 13)

/**
 * The amounts of each account and hour: what is proven is a sum, so a proof's cost is shared by many events. A sum that
 * is too large for one proof comes in several parts.
 */
export function sumByAccountAndHour(
  events: readonly UsageEvent[],
): { readonly account: string; readonly hour: string; readonly cents: bigint }[] {
  const sums = new Map<string, { account: string; hour: string; cents: bigint }>()
  for (const event of events) {
    const hour = hourOf(event)
    const name = `${hour} ${event.account}`
    const sum = sums.get(name) ?? { account: event.account, hour, cents: 0n }
    sum.cents += BigInt(event.amountCents)
    sums.set(name, sum)
  }
  return Array.from(sums.values(), (sum) => partsOf(sum.cents).map((cents) => ({ ...sum, cents }))).flat()
}

function partsOf(cents: bigint): bigint[] {
  const parts: bigint[] = []
  let rest = cents
  for (; rest > provenCentsMax; rest -= provenCentsMax) parts.push(provenCentsMax)
  return [...parts, rest]
}
