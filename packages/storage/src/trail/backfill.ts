/**
 * Backfills a trail that began with a snapshot. The older files come from a peer, a mirror or this disk, 256 leaves at
 * a time, from the newest back to leaf 0.
 *
 * Everything is verified. The hash of 256 leaf records is stored in the tile above them. That tile is here, or follows
 * from the one above it, up to a root that was verified when the snapshot was installed. Leaf records name the signed
 * bytes, and heads name the bodies. So a backfilled trail has the same bytes as one that was there from the start.
 */
import { concatBytes, DecodeError, emptyBytes, equalBytes, VerificationError } from '@cipherlog/core'
import { bodiesBytesMax, signedLeafBytesMax } from '@cipherlog/format'
import {
  bodyPath,
  bundlePath,
  entriesPath,
  entryBytesMax,
  leafHash,
  parseEntryBundle,
  tileWidthMax,
} from '@cipherlog/merkle/verify'
import { type Disk, parentOf, withFile } from '../disk/disk.ts'
import { leafProblem, verdictsOfLeaf } from './check-leaf.ts'
import { rangesOf, withZeros, type BodyRange } from './erase-bodies.ts'
import { PackTable, packSlots, packTableBytes, readSlot } from './pack.ts'
import { PackWriter } from './pack-writer.ts'
import { hashBytes, hashRow } from './tile-row.ts'
import { rootOfTile } from './trail-edge.ts'
import type { TrailFiles } from './trail-files.ts'
import type { TrailSource } from './trail-store.ts'

/** Bytes that one request asks for. */
const pieceBytes = 1024 * 1024
export interface TileBackfill {
  readonly files: TrailFiles
  /** Number of the tile with the 256 leaves. */
  readonly tile: number
  /** The first tile of `level` that is here. */
  readonly lowest: (level: number) => number
  /** Throws if the trail has been closed meanwhile. */
  readonly checkOpen: () => void
  /** Hash number `index` of tile level `level`, which is here. */
  readonly hashAt: (level: number, index: number) => Promise<Uint8Array>
}

/** Fetches the files of 256 leaves and the tiles above them, and makes them durable. @throws `ERR_TRAIL_BACKFILL`. */
export async function fillTile(backfill: TileBackfill, from: TrailSource): Promise<void> {
  const { files, tile } = backfill
  const source = guardSource(backfill, from)
  const { entries, entriesBytes, hashes } = await verifiedEntries(backfill, source)
  const bundleWriter = await PackWriter.begin(files, bundlePath(tile))
  const bodyWriter = await PackWriter.begin(files, bodyPath(tile))
  for await (const { signed, body, erased } of verifiedLeaves(tile, source, entries)) {
    await bundleWriter.append(signed)
    await bodyWriter.append(withZeros(body, erased))
  }
  await bundleWriter.finish()
  await bodyWriter.finish()
  await files.replace(entriesPath(tile), entriesBytes)
  await files.replace(hashRow(0).path(tile), hashes)
  await files.sync()
}

/**
 * Verifies files of 256 leaves that stay where they are, as those in an archive do. The tiles above them are made
 * durable.
 * @throws `ERR_TRAIL_BACKFILL`, also if they have a body that was erased meanwhile.
 */
export async function keepTile(backfill: TileBackfill, own: TrailSource): Promise<void> {
  const { files, tile } = backfill
  const source = guardSource(backfill, own)
  const { entries, hashes } = await verifiedEntries(backfill, source)
  const path = hashRow(0).path(tile)
  if (!equalBytes(await readAll(source, path, hashes.length), hashes)) throw badSource(path, 'has other hashes')
  for await (const { body, erased } of verifiedLeaves(tile, source, entries)) {
    if (!equalBytes(withZeros(body, erased), body)) throw badSource(bodyPath(tile), 'has a body that was erased')
  }
  await files.sync()
}

async function verifiedEntries(backfill: TileBackfill, source: TrailSource) {
  const expected = await hashAbove(backfill, source, 0, backfill.tile)
  const path = entriesPath(backfill.tile)
  const entriesBytes = await readAll(source, path, tileWidthMax * (2 + entryBytesMax))
  const entries = parse(path, () => parseEntryBundle(entriesBytes))
  const hashes = concatBytes(...entries.map((entry) => leafHash(entry)))
  if (entries.length !== tileWidthMax || !equalBytes(rootOfTile(hashes), expected)) {
    throw badSource(path, 'has other leaf records than the tree')
  }
  return { entries, entriesBytes, hashes }
}

/** Wraps a source: its errors become `ERR_TRAIL_BACKFILL`, and it is not read after the trail was closed. */
function guardSource({ checkOpen }: TileBackfill, source: TrailSource): TrailSource {
  async function ask<T>(path: string, answer: () => Promise<T>): Promise<T> {
    checkOpen()
    try {
      return await answer()
    } catch (cause) {
      throw badSource(path, 'could not be read there', cause)
    }
  }
  return {
    erased: source.erased,
    async file(path) {
      const file = await ask(path, () => source.file(path))
      return file && { size: file.size, read: (start, length) => ask(path, () => file.read(start, length)) }
    },
  }
}

/**
 * The hash of tile `index` of `level`, from the level above. If that tile is missing too, it is fetched and verified
 * the same way.
 */
async function hashAbove(
  backfill: TileBackfill,
  source: TrailSource,
  level: number,
  index: number,
): Promise<Uint8Array> {
  const above = Math.floor(index / tileWidthMax)
  if (above >= backfill.lowest(level + 1)) return backfill.hashAt(level + 1, index)
  const expected = await hashAbove(backfill, source, level + 1, above)
  const path = hashRow(level + 1).path(above)
  const bytes = await readAll(source, path, tileWidthMax * hashBytes)
  if (bytes.length !== tileWidthMax * hashBytes || !equalBytes(rootOfTile(bytes), expected)) {
    throw badSource(path, 'has other hashes than the tree')
  }
  await backfill.files.replace(path, bytes)
  return bytes.slice((index % tileWidthMax) * hashBytes, ((index % tileWidthMax) + 1) * hashBytes)
}

/** The leaves of a tile, each with the parts of its bodies that must be zeros. */
async function* verifiedLeaves(
  tile: number,
  source: TrailSource,
  entries: readonly Uint8Array[],
): AsyncGenerator<{ readonly signed: Uint8Array; readonly body: Uint8Array; readonly erased: readonly BodyRange[] }> {
  const [bundle, body] = [bundlePath(tile), bodyPath(tile)]
  const signedParts = await PackParts.open(source, bundle, signedLeafBytesMax)
  const bodyParts = await PackParts.open(source, body, bodiesBytesMax)
  for (const [slot, entry] of entries.entries()) {
    const leaf = { entry, signed: await signedParts.next(), body: await bodyParts.next() }
    let erased: readonly BodyRange[] = []
    const problem = leafProblem(leaf, (found) => {
      const commands = source.erased?.(tile * tileWidthMax + slot, found, leaf.body) ?? []
      erased = rangesOf(found.heads, verdictsOfLeaf(entry), commands)
      return commands
    })
    if (problem !== undefined) throw badSource(bundle, `or ${body} does not fit its leaf record: ${problem}`)
    yield { ...leaf, erased }
  }
}

/** Reads the parts of a pack in order. */
export class PackParts {
  readonly #stream: PieceStream
  readonly #table: Uint8Array
  #slot = 0

  private constructor(stream: PieceStream, table: Uint8Array) {
    this.#stream = stream
    this.#table = table
  }

  /** @param leaves - number of leaves in the pack; 256 if it is full. */
  static async open(
    source: TrailSource,
    path: string,
    partBytesMax: number,
    leaves: number = packSlots,
  ): Promise<PackParts> {
    const stream = await PieceStream.open(source, path, packTableBytes + leaves * partBytesMax)
    const table = await stream.take(packTableBytes)
    for (let slot = 0; slot < leaves; slot++) {
      if (readSlot(table, slot).length > partBytesMax) throw badSource(path, `has too many bytes in slot ${slot}`)
    }
    if (PackTable.prefix(table, leaves)?.end !== stream.size) throw badSource(path, 'has a table that does not fit it')
    return new PackParts(stream, table)
  }

  next(): Promise<Uint8Array> {
    return this.#stream.take(readSlot(this.#table, this.#slot++).length)
  }
}

type SourceFile = NonNullable<Awaited<ReturnType<TrailSource['file']>>>

/** A file of the source, read from its start in pieces. */
class PieceStream {
  readonly size: number
  readonly #path: string
  readonly #file: SourceFile
  #piece: Uint8Array = emptyBytes
  /** Position in the file after `#piece`. */
  #position = 0

  private constructor(path: string, file: SourceFile) {
    this.#path = path
    this.#file = file
    this.size = file.size
  }

  static async open(source: TrailSource, path: string, bytesMax: number): Promise<PieceStream> {
    const file = await source.file(path)
    if (file === undefined) throw badSource(path, 'is missing there')
    if (file.size > bytesMax) throw badSource(path, `has ${file.size} bytes, more than it can`)
    return new PieceStream(path, file)
  }

  /** The next `length` bytes. */
  async take(length: number): Promise<Uint8Array> {
    const parts: Uint8Array[] = []
    for (let missing = length; missing > 0;) {
      if (this.#piece.length === 0) await this.#read()
      const part = this.#piece.subarray(0, missing)
      parts.push(part)
      this.#piece = this.#piece.subarray(part.length)
      missing -= part.length
    }
    return parts.length === 1 ? parts[0]! : concatBytes(...parts)
  }

  async #read(): Promise<void> {
    const length = Math.min(pieceBytes, this.size - this.#position)
    const piece = length === 0 ? emptyBytes : await this.#file.read(this.#position, length)
    if (length === 0 || piece.length !== length) throw badSource(this.#path, 'ends too early')
    this.#piece = piece
    this.#position += length
  }
}

/** A whole file of the source. */
export async function readAll(source: TrailSource, path: string, bytesMax: number): Promise<Uint8Array> {
  const stream = await PieceStream.open(source, path, bytesMax)
  return stream.take(stream.size)
}

/** The files on a disk as a source, such as those of a trail from before a snapshot was installed. */
export function diskSource(disk: Disk): TrailSource {
  return {
    async file(path) {
      const name = path.slice(path.lastIndexOf('/') + 1)
      if (!(await disk.list(parentOf(path))).some((entry) => entry.name === name)) return undefined
      return {
        size: await withFile(disk, path, (file) => file.size()),
        read: (start, length) => withFile(disk, path, (file) => file.read(start, length)),
      }
    },
  }
}

/** Runs `read` on a file's bytes. An error in it becomes one that names the file. */
export function parse<T>(path: string, read: () => T): T {
  try {
    return read()
  } catch (error) {
    if (error instanceof DecodeError) throw badSource(path, error.message)
    throw error
  }
}

export function badSource(path: string, reason: string, cause?: unknown): VerificationError {
  return new VerificationError('ERR_TRAIL_BACKFILL', `${path} ${reason}; fetch it from another replica or mirror.`, {
    cause,
    details: { path, reason },
  })
}
