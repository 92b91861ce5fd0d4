/** The tiles of a trail: leaf records, and hashes of each level. The newest are in memory, full ones are on disk. */
import { BoundedCache } from '@cipherlog/core'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import type { Disk } from '../disk/disk.ts'
import { TrailDamagedError } from '../errors.ts'
import { parseTile } from './recover-trail.ts'
import { hashBytes, hashRow, TileRow } from './tile-row.ts'
import type { TileHash } from './trail-store.ts'

/** Parsed tiles of leaf records, by their size in memory. All trails share the limit, because a node may have hundreds. */
const parsedTiles = new BoundedCache<string, Uint8Array[]>(16 * 1024 * 1024)
/** The memory that the view of one record takes. */
const viewBytes = 100
let trailCount = 0

export class Tiles {
  readonly #disk: Disk
  readonly entries: TileRow
  /** By level. */
  readonly hashes: TileRow[]
  readonly #number = trailCount++
  /** Concurrent readers of a tile share one read. */
  readonly #parsing = new Map<number, Promise<Uint8Array[]>>()

  constructor(disk: Disk, entries: TileRow, hashes: TileRow[]) {
    this.#disk = disk
    this.entries = entries
    this.hashes = hashes
  }

  rows(): TileRow[] {
    return [this.entries, ...this.hashes]
  }

  /** Adds a leaf's record and the hashes that the leaf completes. */
  push(entry: Uint8Array, hashes: readonly TileHash[]): void {
    for (const { level, hash } of hashes) {
      this.hashes[level] ??= new TileRow(hashRow(level))
      this.hashes[level].push(hash)
    }
    this.entries.push(entry)
  }

  /** The first `width` items of a tile, as its file holds them. */
  async read(row: TileRow, index: number, width: number): Promise<Uint8Array> {
    if (index * tileWidthMax >= row.first) return row.tile(index, width)
    const full = await this.#fullTile(row, index)
    if (width === tileWidthMax) return full
    if (row !== this.entries) return full.subarray(0, width * hashBytes)
    return row.format.format(itemsOf(row, index, full).slice(0, width))
  }

  /** The record of leaf `index`. */
  async entry(index: number): Promise<Uint8Array> {
    return this.entries.item(index) ?? (await this.#entriesOf(Math.floor(index / tileWidthMax)))[index % tileWidthMax]!
  }

  async #fullTile(row: TileRow, index: number): Promise<Uint8Array> {
    const path = row.format.path(index)
    const bytes = await this.#disk.readFile(path)
    if (bytes === undefined) throw new TrailDamagedError(path, 'is missing')
    if (row !== this.entries && bytes.length !== tileWidthMax * hashBytes) {
      throw new TrailDamagedError(path, `has ${bytes.length} bytes`)
    }
    return bytes
  }

  /** The records of a full tile. They stay parsed for the next reads. */
  #entriesOf(index: number): Uint8Array[] | Promise<Uint8Array[]> {
    const name = `${this.#number}/${index}`
    const known = parsedTiles.get(name) ?? this.#parsing.get(index)
    if (known !== undefined) return known
    const parsing = this.#fullTile(this.entries, index)
      .then((bytes) => {
        const entries = itemsOf(this.entries, index, bytes)
        parsedTiles.set(name, entries, bytes.length + entries.length * viewBytes)
        return entries
      })
      .finally(() => this.#parsing.delete(index))
    this.#parsing.set(index, parsing)
    return parsing
  }
}

/** The items of a full tile. */
function itemsOf({ format }: TileRow, index: number, bytes: Uint8Array): Uint8Array[] {
  const items = parseTile(format, bytes)
  if (items?.length !== tileWidthMax) throw new TrailDamagedError(format.path(index), 'is malformed')
  return items
}
