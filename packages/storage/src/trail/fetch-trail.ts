/**
 * Begins or mends a trail of known size and root from a replica, such as that of a generation before a restore.
 * Everything is verified: the last leaves and tiles against the root, and all earlier files against those.
 *
 * Bodies among the last leaves may be zeros for an unknown reason, so the caller scrubs those with a judge.
 */
import {
  DecodeError,
  emptyBytes,
  equalBytes,
  errorCode,
  unlessThrown,
  utf8ToString,
  VerificationError,
} from '@cipherlog/core'
import {
  bodiesBytesMax,
  bodyStates,
  commandsWith,
  signedLeafBytesMax,
  trailFromOf,
  verifyLeaf,
  withBestBodies,
  type SnapshotLeaf,
  type VerifiedLeaf,
} from '@cipherlog/format'
import { rootFromTiles } from '@cipherlog/merkle/tree'
import {
  bodyPath,
  bundlePath,
  checkpointIn,
  entriesPath,
  entryBytesMax,
  parseEntryBundle,
  tileWidthMax,
} from '@cipherlog/merkle/verify'
import { createDirectory } from '../disk/file-disk.ts'
import type { Disk } from '../disk/disk.ts'
import { opening, TrailDamagedError, TrailShortError } from '../errors.ts'
import { withoutBodies } from './erase-bodies.ts'
import { openTrail } from './file-trail.ts'
import { Copy, diskSource, noIntactCopy, PackCopy } from './fill/copies.ts'
import { archivedDisk } from '../archive/open-archive.ts'
import { intactNote, noteBytesMax } from './published-notes.ts'
import { installTrail, trailEdge } from './trail-edge.ts'
import { hashRow, tileBytes } from './tile-row.ts'
import { holdPublished, readTrailFrom, writeTrailFrom } from './trail-from.ts'
import type { NoteCheck, TrailPublication, TrailSource, TrailStore } from './trail-store.ts'

/** Size and root of a tree, as they were signed. */
export interface KnownTree {
  readonly treeSize: number
  readonly rootHash: Uint8Array
  /** Without it, the checkpoint and the policy chain of the source replace those on the disk. */
  readonly isIntactNote?: NoteCheck | undefined
}

/** As {@link beginTrail}, in a directory that must not be open. */
export async function beginFileTrail(directory: string, tree: KnownTree, source: TrailSource): Promise<TrailStore> {
  await opening(`the trail in ${directory}`, () => createDirectory(directory))
  return beginTrail(await archivedDisk(directory), tree, source)
}

/**
 * Begins the trail of `tree` on an empty disk, or one with an older part of it: with its last leaves and its
 * checkpoint. The older leaves follow by `bring` and `backfill`.
 * @param source - has the end of the trail.
 * @throws `ERR_TRAIL_BACKFILL`, `ERR_SNAPSHOT_TRAIL` if the source lacks a file or has another trail: ask another
 *   source. `ERR_STORAGE_FAILED`.
 */
export async function beginTrail(disk: Disk, tree: KnownTree, source: TrailSource): Promise<TrailStore> {
  const publication = await publicationOf(source, disk, tree)
  await holdPublished(disk)
  const trail = await openEnd(disk, tree, source)
  await trail.publish(publication)
  return trail
}

/**
 * Opens a whole trail that only this process writes. The repair of a tile rests on the files at the end, so if those are damaged,
 * they are first written again with the help of a source.
 * @returns undefined if no source helps.
 */
export async function openMendedTrail(
  directory: string,
  tree: KnownTree,
  sources: () => readonly TrailSource[],
): Promise<TrailStore | undefined> {
  await opening(`the trail in ${directory}`, () => createDirectory(directory))
  const disk = await archivedDisk(directory)
  let trail = await openIntact(disk, tree)
  for (const source of trail === undefined ? sources() : []) {
    try {
      await installTrail(disk, ...(await edgeOf(source, disk, tree)), false)
    } catch (error) {
      if (!(error instanceof VerificationError)) throw error
      continue
    }
    await writeTrailFrom(disk, 0)
    if ((trail = await openIntact(disk, tree)) !== undefined) break
  }
  return trail
}

async function openIntact(disk: Disk, { treeSize, rootHash }: KnownTree): Promise<TrailStore | undefined> {
  let trail: TrailStore | undefined
  try {
    const opened = (trail = await openTrail(disk, treeSize))
    const root = await rootFromTiles(treeSize, (level, index, width) => opened.readTile(level, index, width))
    if (opened.trailFrom === 0 && equalBytes(root, rootHash)) return opened
  } catch (error) {
    const isDamage =
      error instanceof TrailShortError || error instanceof TrailDamagedError || errorCode(error) === 'ERR_UNAVAILABLE'
    if (!isDamage) throw error
  }
  await trail?.close()
  return undefined
}

/**
 * The checkpoint of `tree`, and its policy chain. The disk may have the last intact copy of either, although its trail cannot be
 * opened. A note that is damaged in both places is left to a repair, which asks all peers.
 */
async function publicationOf(source: TrailSource, disk: Disk, tree: KnownTree): Promise<TrailPublication> {
  const { treeSize, isIntactNote } = tree
  const [copy, own] = [new Copy(source), new Copy(diskSource(disk))]
  const best = async (path: keyof typeof noteBytesMax): Promise<Uint8Array> =>
    (isIntactNote && (await intactNote(path, treeSize, [copy, own], isIntactNote))) ??
    readAll(copy, path, noteBytesMax[path])
  const bytes = await best('checkpoint')
  const checkpoint = parse('checkpoint', () => utf8ToString(bytes))
  const { size, rootHash } = parse('checkpoint', () => checkpointIn(checkpoint))
  if (size !== tree.treeSize || !equalBytes(rootHash, tree.rootHash)) {
    throw noIntactCopy('checkpoint', [], 'belongs to another tree')
  }
  return { checkpoint, size, policyChain: await best('policy-chain') }
}

/** The first intact checkpoint with exactly `treeSize` leaves that one of the sources has. */
export function findCheckpoint(
  sources: readonly TrailSource[],
  treeSize: number,
  isIntact: NoteCheck,
): Promise<Uint8Array | undefined> {
  return intactNote(
    'checkpoint',
    treeSize,
    sources.map((source) => new Copy(source)),
    isIntact,
  )
}

/** Opens a trail that has at least the last leaves of `tree`, and no checkpoint. */
async function openEnd(disk: Disk, tree: KnownTree, source: TrailSource): Promise<TrailStore> {
  await disk.remove('checkpoint')
  await disk.syncDirectory('')
  if (!(await isUnderWay(disk, tree))) await installTrail(disk, ...(await edgeOf(source, disk, tree, true)))
  return openTrail(disk, tree.treeSize).catch((error: unknown) => {
    // The disk has damaged a new file, so the caller begins again.
    if (error instanceof TrailShortError || error instanceof TrailDamagedError)
      throw noIntactCopy(String(error.details['path']), [], 'was damaged after it was written')
    throw error
  })
}

/** Whether an earlier attempt fetched the end of this trail and not all older leaves. */
async function isUnderWay(disk: Disk, { treeSize, rootHash }: KnownTree): Promise<boolean> {
  try {
    if ((await readTrailFrom(disk)) === 0) return false
    const trail = await openTrail(disk, treeSize)
    const root = await rootFromTiles(treeSize, (level, index, width) => trail.readTile(level, index, width))
    await trail.close()
    return equalBytes(root, rootHash)
  } catch (error) {
    // The existing files contradict each other, so they are fetched again.
    if (error instanceof TrailShortError || error instanceof TrailDamagedError) return false
    throw error
  }
}

/**
 * The last leaves of the source and their tiles, in the form of a snapshot's trail edge. A leaf that the source has lost comes
 * from `disk`, whose files may be intact although they cannot be opened as a trail.
 * @param takesZeros - a body that is damaged in both becomes zeros, for a caller that then has the edge repaired.
 */
async function edgeOf(source: TrailSource, disk: Disk, { treeSize, rootHash }: KnownTree, takesZeros = false) {
  const from = trailFromOf(treeSize)
  const tile = from / tileWidthMax
  const count = treeSize - from
  const path = entriesPath(tile, count)
  const copy = new Copy(source)
  const bytes = await readAll(copy, path, count * (2 + entryBytesMax))
  const entries = parse(path, () => parseEntryBundle(bytes))
  const batchRecord = entries.at(-1)
  if (entries.length !== count || batchRecord === undefined)
    throw noIntactCopy(path, [], 'has other leaf records than the tree')
  const own = new Copy(diskSource(disk))
  const packs = [own, copy].map((each) => ({
    bundles: new PackCopy(each, bundlePath(tile), signedLeafBytesMax),
    bodies: new PackCopy(each, bodyPath(tile), bodiesBytesMax),
  }))
  /** If no copy is intact, the check of the edge refuses the leaf. */
  async function bestLeaf(slot: number): Promise<SnapshotLeaf> {
    const entry = entries[slot]!
    const found: (Uint8Array | undefined)[] = []
    let damaged: SnapshotLeaf | undefined
    let leaf: VerifiedLeaf | undefined
    for (const { bundles, bodies } of packs) {
      const [signed, body] = [await bundles.part(slot), await bodies.part(slot)]
      found.push(body)
      leaf ??= signed && unlessThrown(DecodeError, () => verifyLeaf({ entry, signed }, 'proven'))
      const joined = leaf && joinUnjudged(leaf, found, takesZeros && found.length === packs.length)
      if (joined !== undefined) return { entry, signed: leaf!.signed, body: joined }
      damaged ??= signed && body && { entry, signed, body }
    }
    if (damaged === undefined) throw noIntactCopy(bundlePath(tile), [copy])
    return damaged
  }
  // The edge asks for the body of a leaf right after its signed bytes.
  let last: SnapshotLeaf
  const pairs = trailEdge(
    {
      readTile: (level, index, width) => readAll(copy, hashRow(level).path(index, width), tileBytes),
      readEntry: (leaf) => Promise.resolve(entries[leaf - from]!),
      readSigned: async (leaf) => (last = await bestLeaf(leaf - from)).signed,
      readBody: () => Promise.resolve(last.body),
    },
    treeSize,
  )
  return [{ treeSize, rootHash, batchRecord }, pairs] as const
}

async function readAll(copy: Copy, path: string, bytesMax: number): Promise<Uint8Array> {
  const bytes = await copy.whole(path, bytesMax)
  if (bytes === undefined) throw noIntactCopy(path, [copy])
  return bytes
}

/** Runs `read` on a file's bytes. An error in it becomes one that names the file. */
function parse<T>(path: string, read: () => T): T {
  try {
    return read()
  } catch (error) {
    throw error instanceof DecodeError ? noIntactCopy(path, [], error.message) : error
  }
}

/**
 * Takes each command from the first copy in which it is not damaged. Without a verdict, the zeros of a later copy must not replace
 * a body, nor its body zeros. Undefined if a command is damaged in all, unless it may become zeros.
 */
function joinUnjudged(
  leaf: VerifiedLeaf,
  copies: readonly (Uint8Array | undefined)[],
  takesZeros: boolean,
): Uint8Array | undefined {
  const { bundle, decided } = leaf
  if (bundle === undefined) return emptyBytes
  const states = copies.map((body) => bodyStates(bundle.heads, body ?? emptyBytes, decided))
  const chosen = bundle.heads.map(
    (_, command) => states.find((each) => each[command] !== 'damaged')?.[command] ?? 'damaged',
  )
  if (chosen.includes('damaged') && !(takesZeros && copies.at(-1) !== undefined)) return undefined
  return withoutBodies({ bundle, decided }, withBestBodies(leaf, copies).body, commandsWith(chosen, 'zeros'))
}
