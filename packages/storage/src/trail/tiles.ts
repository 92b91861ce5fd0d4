/**
 * The tiles of a trail: leaf records, and hashes of each level. The newest are in memory, full ones are on disk.
 *
 * Invariant: whatever comes from the disk is verified against the level above it. So no rotten bit reaches a proof, a signature
 * or the cache of a reader.
 */
import { BoundedCache, equalBytes } from '@cipherlog/core'
import { leafHash, tileWidthMax } from '@cipherlog/merkle/verify'
import type { Disk } from '../disk/disk.ts'
import { TrailDamagedError } from '../errors.ts'
import { parseTile } from './recover-trail.ts'
import { hashBytes, hashRow, rootOfTile, tileBytes, TileRow, type TileRowFormat } from './tile-row.ts'
import type { TileHash } from './trail-store.ts'

interface ParsedTile {
  readonly entries: readonly Uint8Array[]
  /** 1 for each record that has been compared with its hash. */
  readonly isVerified: Uint8Array
}

/** Parsed tiles of leaf records, by their size in memory. All trails share the limit, because a node may have hundreds. */
let parsedTiles = new BoundedCache<string, ParsedTile>(16 * 1024 * 1024)
/** Verified tiles of hashes, by their number. The default takes 16 MiB. */
let verifiedTiles = new BoundedCache<string, Uint8Array>(2048)
/** The memory that the view of one record takes. */
const viewBytes = 120
let trailCount = 0

/** Empties the caches of tiles, which all trails of this process share, and gives them a new limit together. */
export function limitTileCaches(bytesMax: number): void {
  parsedTiles = new BoundedCache(bytesMax / 2)
  verifiedTiles = new BoundedCache(bytesMax / 2 / (tileWidthMax * hashBytes))
}

export class Tiles {
  readonly #disk: Disk
  readonly entries: TileRow
  /** By level. */
  readonly hashes: TileRow[]
  readonly #checkHere: (row: TileRowFormat, index: number) => void
  readonly #number = trailCount++
  /** Concurrent readers of a file share one read. */
  readonly #reading = new Map<string, Promise<Uint8Array | undefined>>()
  /** Full tiles of hashes that are known to be right. */
  readonly verified = {
    get: (level: number, index: number): Uint8Array | undefined =>
      verifiedTiles.get(`${this.#number}/${level}/${index}`),
    set: (level: number, index: number, hashes: Uint8Array): void =>
      verifiedTiles.set(`${this.#number}/${level}/${index}`, hashes),
  }

  /** @param checkHere - throws if a tile is in the gap of the trail. */
  constructor(disk: Disk, entries: TileRow, hashes: TileRow[], checkHere: (row: TileRowFormat, index: number) => void) {
    this.#disk = disk
    this.entries = entries
    this.hashes = hashes
    this.#checkHere = checkHere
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
    if (row !== this.entries) return (await this.#hashesOf(this.hashes.indexOf(row), index)).slice(0, width * hashBytes)
    const [parsed, hashes] = [await this.#entriesOf(index), await this.#hashesOf(0, index)]
    return row.format.format(Array.from({ length: width }, (_, at) => this.#checked(parsed, hashes, index, at)))
  }

  /** The record of leaf `index`. */
  async entry(index: number): Promise<Uint8Array> {
    const newest = this.entries.item(index)
    if (newest !== undefined) return newest
    const [tile, at] = [Math.floor(index / tileWidthMax), index % tileWidthMax]
    const parsed = await this.#entriesOf(tile)
    if (parsed.isVerified[at] === 1) return parsed.entries[at]!
    return this.#checked(parsed, await this.#hashesOf(0, tile), tile, at)
  }

  /** Drops the parsed records of a tile, whose file is damaged or was replaced. */
  forget(tile: number): void {
    parsedTiles.delete(`${this.#number}/${tile}`)
  }

  #checked({ entries, isVerified }: ParsedTile, hashes: Uint8Array, tile: number, at: number): Uint8Array {
    isVerified[at] ||= Number(equalBytes(leafHash(entries[at]!), hashAt(hashes, at)))
    if (isVerified[at] === 1) return entries[at]!
    this.forget(tile)
    throw new TrailDamagedError(this.entries.format.path(tile), 'has a record that is not in the tree')
  }

  async #file({ format }: TileRow, index: number): Promise<Uint8Array> {
    this.#checkHere(format, index)
    const path = format.path(index)
    let reading = this.#reading.get(path)
    if (reading === undefined) {
      this.#reading.set(path, (reading = this.#disk.readFile(path).finally(() => this.#reading.delete(path))))
    }
    const bytes = await reading
    if (bytes === undefined) throw new TrailDamagedError(path, 'is missing')
    return bytes
  }

  /** A full tile of hashes on disk. */
  #hashesOf(level: number, index: number): Uint8Array | Promise<Uint8Array> {
    return this.verified.get(level, index) ?? this.#readHashes(level, index)
  }

  async #readHashes(level: number, index: number): Promise<Uint8Array> {
    const row = this.hashes[level]!
    const root =
      this.hashes[level + 1]!.item(index) ??
      hashAt(await this.#hashesOf(level + 1, Math.floor(index / tileWidthMax)), index % tileWidthMax)
    const hashes = await this.#file(row, index)
    if (this.verified.get(level, index) === hashes) return hashes
    if (hashes.length !== tileBytes || !equalBytes(rootOfTile(hashes), root)) {
      throw new TrailDamagedError(row.format.path(index), 'has other hashes than the tree')
    }
    this.verified.set(level, index, hashes)
    return hashes
  }

  /** The unverified records of a full tile. They stay parsed for the next reads. */
  #entriesOf(index: number): ParsedTile | Promise<ParsedTile> {
    const name = `${this.#number}/${index}`
    return (
      parsedTiles.get(name) ??
      this.#file(this.entries, index).then((bytes) => {
        const known = parsedTiles.get(name)
        if (known !== undefined) return known
        const entries = parseTile(this.entries.format, bytes)
        if (entries?.length !== tileWidthMax)
          throw new TrailDamagedError(this.entries.format.path(index), 'is malformed')
        const parsed = { entries, isVerified: new Uint8Array(tileWidthMax) }
        parsedTiles.set(name, parsed, bytes.length + entries.length * viewBytes)
        return parsed
      })
    )
  }
}

const hashAt = (hashes: Uint8Array, at: number): Uint8Array => hashes.subarray(at * hashBytes, (at + 1) * hashBytes)
