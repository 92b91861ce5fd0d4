/**
 * Finds the right hashes and leaf records of 256 leaves among the copies, from the root down. The hash of a full tile is in the
 * level above it, and the newest hashes of each level are in memory, where a start or a snapshot has verified them.
 */
import { concatBytes, equalBytes, toHex } from '@cipherlog/core'
import { entriesPath, entryBytesMax, leafHash, tileWidthMax } from '@cipherlog/merkle/verify'
import { entriesRow, hashBytes, hashRow, rootOfTile, tileBytes } from '../tile-row.ts'
import { parseTile } from '../recover-trail.ts'
import type { Tiles } from '../tiles.ts'
import { noIntactCopy, type Copy } from './copies.ts'

const entriesBytesMax = tileWidthMax * (2 + entryBytesMax)

/** The bytes of a file in one copy; undefined if they could not be read. */
type Version = Uint8Array | undefined

export interface TileChoice {
  readonly tiles: Pick<Tiles, 'hashes' | 'verified'>
  /** This disk comes first. */
  readonly copies: readonly Copy[]
  /** Called with the right bytes of each file that is wrong or missing on this disk. */
  readonly onWrong: (path: string, bytes: Uint8Array) => void | Promise<void>
}

/** The leaf records of a full tile. @throws `ERR_TRAIL_BACKFILL` */
export async function chooseEntries(choice: TileChoice, tile: number): Promise<Uint8Array[]> {
  const { copies, onWrong } = choice
  const root = await hashOfTile(choice, 0, tile)
  const [entriesFile, hashesFile] = [entriesPath(tile), hashRow(0).path(tile)]
  const ownHashes = await copies[0]!.whole(hashesFile, tileBytes)
  const votes = new Votes(root)
  const [files, hashFiles]: [Version[], Version[]] = [[], []]
  const settle = async (hashes: Uint8Array, entries: Uint8Array[]): Promise<Uint8Array[]> => {
    if (!isSame(ownHashes, hashes)) await onWrong(hashesFile, hashes)
    const right = entriesRow.format(entries)
    if (!isSame(files[0], right)) await onWrong(entriesFile, right)
    return entries
  }
  for (const copy of copies) {
    const bytes = await copy.whole(entriesFile, entriesBytesMax)
    files.push(bytes)
    const parsed = bytes && parseTile(entriesRow, bytes)
    const derived = parsed && hashesOf(parsed)
    let hashes = votes.add(derived)
    if (hashes === undefined) {
      hashFiles.push(copy === copies[0] ? ownHashes : await copy.whole(hashesFile, tileBytes))
      hashes = votes.add(hashFiles.at(-1))
    }
    const entries = hashes && (hashes === derived ? parsed : entriesWith([hashes], files))
    if (hashes !== undefined && entries !== undefined) return settle(hashes, entries)
  }
  // Both files are damaged in every copy. Damage does not leave a record that fits its hash, and the root decides about the rest.
  const entries = entriesWith(hashFiles, files)
  const hashes = entries && hashesOf(entries)
  if (hashes === undefined || !equalBytes(rootOfTile(hashes), root)) throw noIntactCopy(entriesFile, copies)
  return settle(hashes, entries!)
}

const hashesOf = (entries: readonly Uint8Array[]): Uint8Array => concatBytes(...entries.map((entry) => leafHash(entry)))

/**
 * Takes each record from a file in which it fits one of its hashes. All copies have the same offsets, so damage does not hide
 * later records.
 */
function entriesWith(hashFiles: readonly Version[], files: readonly Version[]): Uint8Array[] | undefined {
  const entries: Uint8Array[] = []
  for (let at = 0; entries.length < tileWidthMax;) {
    const start = entries.length * hashBytes
    const fits = (hash: Uint8Array) => hashFiles.some((file) => isSame(file?.subarray(start, start + hashBytes), hash))
    const entry = files
      .flatMap((bytes) =>
        bytes && bytes.length >= at + 2 ? bytes.subarray(at + 2, at + 2 + bytes[at]! * 256 + bytes[at + 1]!) : [],
      )
      .find((each) => fits(leafHash(each)))
    if (entry === undefined) return undefined
    entries.push(entry)
    at += 2 + entry.length
  }
  return entries
}

/** The hash of full tile `index` of `level`, as the level above has it. @throws `ERR_TRAIL_BACKFILL` */
export async function hashOfTile(choice: TileChoice, level: number, index: number): Promise<Uint8Array> {
  const newest = choice.tiles.hashes[level + 1]!.item(index)
  if (newest !== undefined) return newest
  const above = await chooseHashes(choice, level + 1, Math.floor(index / tileWidthMax))
  return above.subarray((index % tileWidthMax) * hashBytes, ((index % tileWidthMax) + 1) * hashBytes)
}

/** A full tile above the leaves. */
async function chooseHashes(choice: TileChoice, level: number, index: number): Promise<Uint8Array> {
  const { tiles, copies, onWrong } = choice
  const path = hashRow(level).path(index)
  const votes = new Votes(await hashOfTile(choice, level, index))
  const own = await copies[0]!.whole(path, tileBytes)
  let right = tiles.verified.get(level, index) ?? votes.add(own)
  for (const copy of copies.slice(1)) right ??= votes.add(await copy.whole(path, tileBytes))
  right ??= votes.add(await fromBelow(copies[0]!, level, index))
  if (right === undefined) throw noIntactCopy(path, copies)
  tiles.verified.set(level, index, right)
  if (!isSame(own, right)) await onWrong(path, right)
  return right
}

/** Computes a tile from the 256 tiles below it, which a node without peers still has. */
async function fromBelow(own: Copy, level: number, index: number): Promise<Uint8Array | undefined> {
  const hashes: Uint8Array[] = []
  for (let child = index * tileWidthMax; hashes.length < tileWidthMax; child++) {
    const below = await own.whole(hashRow(level - 1).path(child), tileBytes)
    if (below?.length !== tileBytes) return undefined
    hashes.push(rootOfTile(below))
  }
  return concatBytes(...hashes)
}

/** Collects versions of a tile of hashes until one has the root, or their most frequent hashes together have it. */
class Votes {
  readonly #root: Uint8Array
  readonly #versions: Uint8Array[][] = []
  #right: Uint8Array | undefined

  constructor(root: Uint8Array) {
    this.#root = root
  }

  /** @returns the right tile, once it is known. */
  add(version: Uint8Array | undefined): Uint8Array | undefined {
    if (this.#right !== undefined || version?.length !== tileBytes) return this.#right
    if (equalBytes(rootOfTile(version), this.#root)) return (this.#right = version)
    if (this.#versions.push(hashRow(0).parse(version)) < 3) return undefined
    const voted = concatBytes(
      ...this.#versions[0]!.map((_, at) => mostFrequent(this.#versions.map((each) => each[at]!))),
    )
    return (this.#right = equalBytes(rootOfTile(voted), this.#root) ? voted : undefined)
  }
}

function mostFrequent(hashes: readonly Uint8Array[]): Uint8Array {
  return [...Map.groupBy(hashes, (hash) => toHex(hash)).values()].sort((a, b) => b.length - a.length)[0]![0]!
}

const isSame = (own: Uint8Array | undefined, right: Uint8Array): boolean => own !== undefined && equalBytes(own, right)
