/**
 * A trail whose missing leaves come from other nodes when they are read. The backfill of its own files may take long,
 * and readers do not wait for it.
 */
import { errorCode } from '@cipherlog/core'
import { parseTilePath, tileWidthMax } from '@cipherlog/merkle/verify'
import type { TrailReader, TrailSource, TrailWriter } from '@cipherlog/storage'
import { isTrailPath } from '../repair/trail-path.ts'

/** The nodes that can be asked. */
export interface TrailHolders {
  /** Peer ids. */
  peers(): readonly string[]
  /** First leaf of a peer's trail, as the peer claims; undefined: it has none, or has not said so. */
  trailFromOf(peer: string): number | undefined
  /** @param generation - the generation of an older trail; default: the current one. */
  source(peer: string, generation?: number): TrailSource
}

type FillableTrail = TrailReader & Pick<TrailWriter, 'bring'>

/** @param trail - returns the current trail, which every read uses. */
export function fetchedTrail(trail: () => FillableTrail, holders: TrailHolders): TrailReader {
  /** Fetches a missing leaf and reads again. If no peer has the leaf, the caller gets the error of the first read. */
  async function readOrFetch<T>(leaf: number, read: () => Promise<T>): Promise<T> {
    try {
      return await read()
    } catch (error) {
      if (errorCode(error) !== 'ERR_TRAIL_NOT_HERE' || !(await fetchTile(trail(), leaf, holders))) throw error
      return read()
    }
  }
  return {
    get size() {
      return trail().size
    },
    get trailFrom() {
      return trail().trailFrom
    },
    checkpoint: () => trail().checkpoint(),
    witnessed: () => trail().witnessed(),
    readTile: (level, index, width) =>
      readOrFetch(index * tileWidthMax ** (level + 1), () => trail().readTile(level, index, width)),
    readEntry: (index) => readOrFetch(index, () => trail().readEntry(index)),
    readSigned: (index) => readOrFetch(index, () => trail().readSigned(index)),
    readBody: (index) => readOrFetch(index, () => trail().readBody(index)),
    readRange: (kind, index, start, length) => readOrFetch(index, () => trail().readRange(kind, index, start, length)),
    searchSigned: (pack, wanted) => readOrFetch(pack * tileWidthMax, () => trail().searchSigned(pack, wanted)),
    async file(path) {
      const file = await trail().file(path)
      const leaf = firstLeafOf(path)
      if (file !== undefined || leaf === undefined || leaf >= trail().trailFrom) return file
      return (await fetchTile(trail(), leaf, holders)) ? trail().file(path) : undefined
    },
    isArchived: (leaf) => trail().isArchived(leaf),
  }
}

/** @returns false if no peer has the leaf. */
async function fetchTile(
  trail: FillableTrail,
  leaf: number,
  { peers, trailFromOf, source }: TrailHolders,
): Promise<boolean> {
  for (const peer of peers()) {
    if ((trailFromOf(peer) ?? Infinity) > leaf) continue
    try {
      await trail.bring(leaf, source(peer))
      return true
    } catch (error) {
      // The peer has no such file now, or a wrong one.
      if (errorCode(error) !== 'ERR_TRAIL_BACKFILL') throw error
    }
  }
  return false
}

/** The first leaf under a tile or pack; undefined for other files. */
function firstLeafOf(path: string): number | undefined {
  if (!path.startsWith('tile/') || !isTrailPath(path)) return undefined
  const tile = parseTilePath(path)
  return tile.index * tileWidthMax ** (tile.kind === 'hashes' ? tile.level + 1 : 1)
}
