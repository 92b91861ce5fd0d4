/** The records, repairs and damage that a scan has found in a segment so far. */
import { type WalRecordHeader, walSegmentHeaderBytes } from '@cipherlog/format/wal-record'
import type { WalDamage } from './wal.ts'

export interface ScannedRecord {
  readonly header: WalRecordHeader
  readonly offset: number
  /** The bytes of a HardState; undefined for other records. */
  readonly payload: Uint8Array | undefined
  /** The payload does not fit the header. */
  readonly damaged: boolean
}

/** Records that were here and cannot be read at all. */
export interface LostRecords {
  readonly lost: number
  readonly offset: number
}

export interface Patch {
  readonly position: number
  readonly bytes: Uint8Array
}

/** One damaged record or header. */
export interface ScannedDamage extends WalDamage {
  /** Set for kinds that may occur many times in a row. */
  readonly kind?: 'payload' | 'vote' | 'header'
  /** Index of the damaged entry. */
  readonly number?: number
}

export class ScanReport {
  readonly items: (ScannedRecord | LostRecords)[] = []
  /** Headers that must be in the refs file, by number of record; undefined for lost ones. */
  readonly raws: (Uint8Array | undefined)[] = []
  readonly patches: Patch[] = []
  readonly damage: ScannedDamage[] = []
  recordsRepaired = 0
  refsRepaired = 0
  /** Where the next record begins. */
  offset = walSegmentHeaderBytes
  /** The end of the last whole append. */
  #whole = this.#end()

  get whole(): { readonly raws: number; readonly offset: number } {
    return this.#whole
  }

  /** The last record ends an append. */
  markWhole(): void {
    this.#whole = this.#end()
  }

  /** Drops everything after the last whole append. */
  cutToWhole(): void {
    const { items, raws, patches, damage, offset, recordsRepaired, refsRepaired } = this.#whole
    this.items.length = items
    this.raws.length = raws
    this.patches.length = patches
    this.damage.length = damage
    this.offset = offset
    this.recordsRepaired = recordsRepaired
    this.refsRepaired = refsRepaired
  }

  #end() {
    const { items, raws, patches, damage, offset, recordsRepaired, refsRepaired } = this
    return {
      items: items.length,
      raws: raws.length,
      patches: patches.length,
      damage: damage.length,
      offset,
      recordsRepaired,
      refsRepaired,
    }
  }
}

/** Damage of the same kind and outcome in one segment. Other damage may lie in between. */
interface Row {
  readonly first: ScannedDamage
  readonly firstNumber: number | undefined
  lastNumber: number | undefined
  count: number
}

/**
 * Joins adjacent damage of one kind into one report, in the order of first occurrence. In a missing segment every
 * record is damaged, and an operator needs the range of entries and not a line for each.
 */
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
