/** Reads single leaves, for browsing a trail. Nothing is verified here; `auditTrail` does that. */
import { tileWidthMax } from '@cipherlog/merkle/verify'
import { openPack, readRun, type Pack } from './packs.ts'
import { Remarks } from './report.ts'
import { readTile, recordRow } from './tile-files.ts'
import type { TrailLeaf } from './trail-leaves.ts'
import { TrailReader } from './trail-reader.ts'
import type { TrailSource } from './trail-source.ts'

/** The parts of a tile that were read last, because neighbours are read one after the other. */
interface OpenTile {
  readonly index: number
  readonly records: readonly Uint8Array[]
  readonly pack: Pack
}

export class LeafReader {
  readonly #reader: TrailReader
  #tile: OpenTile | undefined

  private constructor(reader: TrailReader) {
    this.#reader = reader
  }

  /** @throws {@link CipherlogError} `ERR_AUDIT_SOURCE` */
  static async open(source: TrailSource): Promise<LeafReader> {
    return new LeafReader(await TrailReader.open(source, new Remarks()))
  }

  /**
   * A leaf without its bodies; undefined if its files are missing or damaged.
   * @param size - number of leaves under the checkpoint, or as far as they are known to be there.
   */
  async leaf(index: number, size: number): Promise<Omit<TrailLeaf, 'body'> | undefined> {
    const [tileIndex, slot] = [Math.floor(index / tileWidthMax), index % tileWidthMax]
    if (index >= size) return undefined
    if (this.#tile?.index !== tileIndex || this.#tile.records.length <= slot) {
      this.#tile = await this.#open(tileIndex, Math.min(tileWidthMax, size - tileIndex * tileWidthMax))
    }
    const tile = this.#tile
    const record = tile?.records[slot]
    if (tile === undefined || record === undefined) return undefined
    const signed = await readRun(this.#reader, tile.pack, slot, slot + 1)
    return signed && { index, record, signed: signed[0]! }
  }

  async #open(index: number, width: number): Promise<OpenTile | undefined> {
    const records = await readTile(this.#reader, recordRow, index, width)
    const pack = await openPack(this.#reader, 'bundle', index, width)
    if (records === undefined || pack === undefined || pack === 'missing') return undefined
    return { index, records: records.items, pack }
  }
}
