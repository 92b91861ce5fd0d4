/**
 * The trail edge (docs/reference/formats/snapshot.md): the part of the trail in a snapshot. With it a replica can
 * append, publish and prove without the files of older leaves. A proof about a new leaf needs hashes to its left only
 * from the last tile of each level.
 */
import { CipherlogError, decode, DecodeError, encode, equalBytes, VerificationError } from '@cipherlog/core'
import {
  isSnapshotEdge,
  snapshotEdgeKeys,
  snapshotLeaf,
  trailFromOf,
  type SnapshotLeaf,
  type SnapshotManifest,
  type SnapshotPair,
  bodiesBytesMax,
  verifyLeaf,
  withBestBodies,
} from '@cipherlog/format'
import { rootFromTiles } from '@cipherlog/merkle/tree'
import { bodyPath, bundlePath, leafHash, tileWidthMax } from '@cipherlog/merkle/verify'
import { findUnjudged } from './check-leaf.ts'
import { entriesRow, hashBytes, hashRow, rootOfTile } from './tile-row.ts'
import type { TrailStore } from './trail-store.ts'
import type { Disk } from '../disk/disk.ts'
import { createDirectory, createFileDisk } from '../disk/file-disk.ts'
import type { MemoryDisk } from '../disk/memory-disk.ts'
import { opening, StorageFailedError } from '../errors.ts'
import { PackWriter } from './pack-writer.ts'
import { TrailFiles } from './trail-files.ts'
import { holdPublished, readTrailHeld, writeTrailFrom } from './trail-from.ts'
import { Copy, diskSource, PackCopy } from './fill/copies.ts'
import { OpenTiles } from './fill/open-tiles.ts'
import { packTableBytes } from './pack.ts'

type TreeEnd = Pick<SnapshotManifest, 'treeSize' | 'rootHash' | 'batchRecord'>

/** A tile of the edge, with the hashes that the tree has so far. */
interface EdgeTile {
  readonly level: number
  readonly index: number
  readonly width: number
}

/** The edge of a tree, verified against its root. */
export interface TrailEdge {
  /** Whether a body is zeros, for whatever reason. */
  readonly hasZeros: boolean
  readonly from: number
  /** One for each level that has hashes, from level 0 on. */
  readonly tiles: readonly (EdgeTile & { readonly hashes: Uint8Array })[]
  /** Records of leaf `from` and those after it. */
  readonly entries: readonly Uint8Array[]
}

/** For each level above 0, the tile that covers the first leaf of the edge. A tile without hashes is left out. */
function edgeTiles(treeSize: number): EdgeTile[] {
  const from = trailFromOf(treeSize)
  const tiles: EdgeTile[] = []
  for (let level = 1; tileWidthMax ** level <= treeSize; level++) {
    const index = Math.floor(from / tileWidthMax ** (level + 1))
    const width = Math.min(tileWidthMax, Math.floor(treeSize / tileWidthMax ** level) - index * tileWidthMax)
    if (width > 0) tiles.push({ level, index, width })
  }
  return tiles
}

/** The pairs of the edge at `treeSize`, which is the size at a batch record and not beyond the end of `trail`. */
export async function* trailEdge(
  trail: Pick<TrailStore, 'readTile' | 'readEntry' | 'readSigned' | 'readBody'>,
  treeSize: number,
): AsyncGenerator<SnapshotPair> {
  for (const { level, index, width } of edgeTiles(treeSize)) {
    yield [snapshotEdgeKeys.tile(level), await trail.readTile(level, index, width)]
  }
  for (let leaf = trailFromOf(treeSize); leaf < treeSize; leaf++) {
    const entry = await trail.readEntry(leaf)
    const parts = { entry, signed: await trail.readSigned(leaf), body: await trail.readBody(leaf) }
    yield [snapshotEdgeKeys.leaf(leaf), encode(snapshotLeaf, parts)]
  }
}

/**
 * Reads the edge at the beginning of a snapshot's stream, and verifies all of it.
 * @param onLeaf - called with each leaf in turn, before the edge as a whole is verified.
 * @throws {@link VerificationError} `ERR_SNAPSHOT_TRAIL`.
 */
export async function readTrailEdge(
  { treeSize, rootHash, batchRecord }: TreeEnd,
  pairs: AsyncIterable<SnapshotPair>,
  onLeaf: (leaf: SnapshotLeaf, lacksBodies: boolean) => Promise<void> = () => Promise.resolve(),
): Promise<TrailEdge> {
  const from = trailFromOf(treeSize)
  const expected = edgeTiles(treeSize)
  const tiles: (EdgeTile & { hashes: Uint8Array })[] = []
  const entries: Uint8Array[] = []
  let hasZeros = false
  for await (const [key, value] of pairs) {
    if (!isSnapshotEdge(key)) break
    const tile = expected[tiles.length]
    if (tile !== undefined) {
      if (!equalBytes(key, snapshotEdgeKeys.tile(tile.level)) || value.length !== tile.width * hashBytes) {
        throw bad(`has no tile of level ${tile.level} with ${tile.width} hashes`)
      }
      tiles.push({ ...tile, hashes: value.slice() })
      continue
    }
    const number = from + entries.length
    if (number >= treeSize || !equalBytes(key, snapshotEdgeKeys.leaf(number))) throw bad('has an unexpected key')
    const leaf = decodeLeaf(value)
    // The reason for zeros is unknown here. The node judges them when it scrubs the installed edge.
    const lacksBodies = hasZerosIn(leaf, number)
    hasZeros ||= lacksBodies
    entries.push(leaf.entry.slice())
    await onLeaf(leaf, lacksBodies)
  }
  if (from + entries.length !== treeSize) throw bad('lacks leaves')
  if (!equalBytes(entries.at(-1)!, batchRecord)) throw bad('does not end with the batch record of the manifest')
  const all = [{ level: 0, index: from / tileWidthMax, width: entries.length, hashes: hashesOf(entries) }, ...tiles]
  await verifyTiles(all, treeSize, rootHash)
  return { from, tiles: all, entries, hasZeros }
}

function hasZerosIn(leaf: SnapshotLeaf, number: number): boolean {
  try {
    return findUnjudged(leaf).length > 0
  } catch (error) {
    throw error instanceof DecodeError ? bad(`has a bad leaf ${number}: ${error.message}`) : error
  }
}

function hashesOf(entries: readonly Uint8Array[]): Uint8Array {
  const hashes = new Uint8Array(entries.length * hashBytes)
  entries.forEach((entry, at) => hashes.set(leafHash(entry), at * hashBytes))
  return hashes
}

/** Checks that full tiles have the hashes in the level above, and that the others fold to the root. */
async function verifyTiles(tiles: TrailEdge['tiles'], treeSize: number, rootHash: Uint8Array): Promise<void> {
  for (const { level, index, width, hashes } of tiles) {
    if (width < tileWidthMax) continue
    const above = tiles.find((tile) => tile.level === level + 1)!
    const at = (index - above.index * tileWidthMax) * hashBytes
    if (!equalBytes(rootOfTile(hashes), above.hashes.subarray(at, at + hashBytes))) {
      throw bad(`has another tile of level ${level} than the level above says`)
    }
  }
  const root = await rootFromTiles(treeSize, (level) => tiles.find((tile) => tile.level === level)!.hashes)
  if (!equalBytes(root, rootHash)) throw bad('does not have the root of the manifest')
}

function decodeLeaf(bytes: Uint8Array): SnapshotLeaf {
  try {
    return decode(snapshotLeaf, bytes)
  } catch (error) {
    if (error instanceof DecodeError) throw bad(`has a malformed leaf: ${error.message}`)
    throw error
  }
}

function bad(reason: string): VerificationError {
  return new VerificationError(
    'ERR_SNAPSHOT_TRAIL',
    `The trail edge of the snapshot ${reason}; discard the snapshot and fetch it elsewhere.`,
    { details: { reason } },
  )
}

/**
 * Begins the trail in `directory`, which must not be open, with a snapshot: writes the files of its edge, and
 * `trail-from`. Open it afterwards with the snapshot's tree size. Older files stay, so `backfill` fetches only the gap.
 * After a crash this must be called again.
 * @param pairs - the stream of the snapshot.
 * @throws `ERR_SNAPSHOT_TRAIL`, `ERR_STORAGE_FAILED`, and the errors of `pairs`.
 */
export async function installFileTrail(
  directory: string,
  manifest: TreeEnd,
  pairs: AsyncIterable<SnapshotPair>,
  isInPlace = false,
): Promise<void> {
  await opening(`the trail in ${directory}`, () => createDirectory(directory))
  await installTrail(createFileDisk(directory), manifest, pairs, true, isInPlace)
}

/** As {@link installFileTrail}, on a disk in memory. */
export function installMemoryTrail(
  disk: MemoryDisk,
  manifest: TreeEnd,
  pairs: AsyncIterable<SnapshotPair>,
  isInPlace = false,
): Promise<void> {
  return installTrail(disk, manifest, pairs, true, isInPlace)
}

/**
 * @param manifest - holds the size of the tree and its last leaf.
 * @param marksTiles - false for the trail of a backup, which has no marker file.
 * @param isInPlace - see {@link PackWriter.writeInPlace}.
 */
export async function installTrail(
  disk: Disk,
  manifest: TreeEnd,
  pairs: AsyncIterable<SnapshotPair>,
  marksTiles = true,
  isInPlace = false,
): Promise<void> {
  try {
    const files = new TrailFiles(disk)
    const tile = Math.floor((manifest.treeSize - 1) / tileWidthMax)
    const bundle = new PackWriter(files, bundlePath(tile))
    const body = new PackWriter(files, bodyPath(tile))
    if (isInPlace) for (const pack of [bundle, body]) await pack.writeInPlace()
    await holdPublished(disk)
    const own = new PackCopy(new Copy(diskSource(disk)), bodyPath(tile), bodiesBytesMax)
    let [slot, offset] = [0, packTableBytes]
    const edge = await readTrailEdge(manifest, pairs, async (leaf, lacksBodies) => {
      // A majority may have lost a body that this disk has. If it is erased instead, the check of the edge overwrites it.
      const best = lacksBodies
        ? withBestBodies(verifyLeaf(leaf, 'proven'), [leaf.body, await own.part(slot, offset, leaf.body.length)])
        : leaf
      slot++
      offset += leaf.body.length
      await bundle.append(leaf.signed.slice())
      await body.append(best.body.slice())
    })
    if (marksTiles) {
      const marks = await OpenTiles.open(disk, {
        treeSize: manifest.treeSize,
        from: edge.from,
        held: await readTrailHeld(disk),
      })
      marks.mark(tile, edge.hasZeros ? 'open' : 'intact')
      marks.passed(tile)
      await marks.store(disk)
    }
    await bundle.seal()
    await body.seal()
    await bundle.finish()
    await body.finish()
    await files.replace(entriesRow.path(tile, edge.entries.length), entriesRow.format(edge.entries))
    for (const each of edge.tiles) {
      await files.replace(hashRow(each.level).path(each.index, each.width), each.hashes)
    }
    await files.sync()
    await writeTrailFrom(disk, edge.from)
  } catch (error) {
    throw error instanceof CipherlogError ? error : new StorageFailedError('the trail', error)
  }
}
