/**
 * Joins adjacent damage of one kind into one report. A missing segment has as many damaged places as records, and an
 * operator needs the range of entries and not a line for each.
 */
import { type ScannedDamage } from './scan-report.ts'
import { type WalDamage } from './wal.ts'

/** Places of the same kind and outcome in one segment. Other places may stand between them. */
interface Row {
  readonly first: ScannedDamage
  readonly firstNumber: number | undefined
  lastNumber: number | undefined
  count: number
}

/** The joined reports, in the order of their first places. */
export function foldDamage(damage: readonly ScannedDamage[]): WalDamage[] {
  const rows: Row[] = []
  const open = new Map<string, Row>()
  for (const one of damage) {
    const key = `${one.segment} ${one.outcome} ${one.kind}`
    const row = one.kind === undefined ? undefined : open.get(key)
    // Entries are reported as a range, so a gap begins another row.
    if (row !== undefined && (one.number === undefined || one.number === row.lastNumber! + 1)) {
      row.lastNumber = one.number
      row.count++
      continue
    }
    const next = { first: one, firstNumber: one.number, lastNumber: one.number, count: 1 }
    rows.push(next)
    open.set(key, next)
  }
  return rows.map(({ first, firstNumber, lastNumber, count }) => {
    const { segment, offset, reason, outcome, kind } = first
    if (kind === undefined || count === 1) return { segment, offset, reason, outcome }
    return { segment, offset, reason: reasons[kind](count, firstNumber, lastNumber), outcome }
  })
}

const reasons = {
  payload: (_count: number, first?: number, last?: number) =>
    `the payloads of entries ${first} to ${last} are damaged or missing`,
  vote: (count: number) => `the votes in ${count} HardStates are unreadable`,
  header: (count: number) => `the headers or checksums of ${count} records are damaged`,
} as const
