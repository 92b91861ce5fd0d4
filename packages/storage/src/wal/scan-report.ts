/** The records, repairs and damage that a scan has found in a segment so far. */
import { type WalRecordHeader, walSegmentHeaderBytes } from '@cipherlog/format/wal-record'
import { type WalDamage } from './wal.ts'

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

/** One damaged place. */
export interface ScannedDamage extends WalDamage {
  /** Set for kinds that may occur many times in a row. */
  readonly kind?: 'payload' | 'vote' | 'header'
  /** Index of the damaged entry. */
  readonly number?: number
}

export class Findings {
  readonly items: (ScannedRecord | LostRecords)[] = []
  /** Headers that must stand in the refs file, by number of record; undefined for lost ones. */
  readonly raws: (Uint8Array | undefined)[] = []
  readonly patches: Patch[] = []
  readonly damage: ScannedDamage[] = []
  recordsMended = 0
  refsMended = 0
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
    const { items, raws, patches, damage, offset, recordsMended, refsMended } = this.#whole
    this.items.length = items
    this.raws.length = raws
    this.patches.length = patches
    this.damage.length = damage
    this.offset = offset
    this.recordsMended = recordsMended
    this.refsMended = refsMended
  }

  #end() {
    const { items, raws, patches, damage, offset, recordsMended, refsMended } = this
    return {
      items: items.length,
      raws: raws.length,
      patches: patches.length,
      damage: damage.length,
      offset,
      recordsMended,
      refsMended,
    }
  }
}
