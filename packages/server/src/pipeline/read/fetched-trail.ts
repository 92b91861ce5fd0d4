/**
 * A trail whose missing leaves are fetched when they are read, from older files on this disk or from other nodes. The backfill
 * may take long, and readers do not wait for it.
 */
import { errorCode } from '@cipherlog/core'
import { parseTilePath, tileWidthMax } from '@cipherlog/merkle/verify'
import type { TrailReader, TrailWriter } from '@cipherlog/storage'
import { copiesOf, type TrailHolders } from '../repair/trail-holders.ts'
import { isTrailPath } from '../repair/trail-path.ts'

type FillableTrail = TrailReader & Pick<TrailWriter, 'bring'>

/** @param trail - returns the current trail, which every read uses. */
export function fetchedTrail(trail: () => FillableTrail, holders: TrailHolders): TrailReader {
  /** @returns false if nobody has the leaf. */
  async function fetchTile(leaf: number): Promise<boolean> {
    try {
      await trail().bring(leaf, copiesOf(holders, leaf))
      return true
    } catch (error) {
      if (errorCode(error) !== 'ERR_TRAIL_BACKFILL') throw error
      return false
    }
  }
  /** Fetches a missing leaf and reads again. If nobody has the leaf, the caller gets the error of the first read. */
  function readOrFetch<T>(leaf: number, read: () => Promise<T>): Promise<T> {
    if (leaf >= trail().trailFrom) return read()
    return read().catch(async (error: unknown) => {
      if (errorCode(error) !== 'ERR_TRAIL_NOT_HERE' || !(await fetchTile(leaf))) throw error
      return read()
    })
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
    fillAtOnce: (kind, index, start, into) => trail().fillAtOnce?.(kind, index, start, into) ?? false,
    readRange: (kind, index, start, length) => readOrFetch(index, () => trail().readRange(kind, index, start, length)),
    searchSigned: (pack, wanted) => readOrFetch(pack * tileWidthMax, () => trail().searchSigned(pack, wanted)),
    async file(path) {
      const file = await trail().file(path)
      const leaf = firstLeafOf(path)
      if (file !== undefined || leaf === undefined || leaf >= trail().trailFrom) return file
      return (await fetchTile(leaf)) ? trail().file(path) : undefined
    },
    isArchived: (leaf) => trail().isArchived(leaf),
    damaged: (leaf, cause) => trail().damaged(leaf, cause),
  }
}

/** The first leaf under a tile or pack; undefined for other files. */
function firstLeafOf(path: string): number | undefined {
  if (!path.startsWith('tile/') || !isTrailPath(path)) return undefined
  const tile = parseTilePath(path)
  return tile.index * tileWidthMax ** (tile.kind === 'hashes' ? tile.level + 1 : 1)
}
