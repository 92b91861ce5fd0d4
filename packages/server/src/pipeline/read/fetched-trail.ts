/**
 * A trail whose missing leaves come from other nodes when they are read. The backfill of its own files may take long,
 * and readers do not wait for it.
 */
import { errorCode } from '@cipherlog/core'
import { parseTilePath, tileWidthMax } from '@cipherlog/merkle/verify'
import type { TrailSource, TrailStore } from '@cipherlog/storage'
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

/**
 * @param trail - returns the current trail, which every read uses.
 * @returns a trail that has the optional methods too, so that the type check finds one that is not forwarded.
 */
export function fetchedTrail(trail: () => TrailStore, holders: TrailHolders): Required<TrailStore> {
  /** Fetches a missing leaf and reads again. If no peer has the leaf, the caller gets the error of the first read. */
  async function here<T>(leaf: number, read: () => Promise<T>): Promise<T> {
    try {
      return await read()
    } catch (error) {
      if (errorCode(error) !== 'ERR_TRAIL_NOT_HERE' || !(await bring(trail(), leaf, holders))) throw error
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
      here(index * tileWidthMax ** (level + 1), () => trail().readTile(level, index, width)),
    readEntry: (index) => here(index, () => trail().readEntry(index)),
    readSigned: (index) => here(index, () => trail().readSigned(index)),
    readBody: (index) => here(index, () => trail().readBody(index)),
    readRange: (kind, index, start, length) => here(index, () => trail().readRange(kind, index, start, length)),
    searchSigned: (pack, wanted) => here(pack * tileWidthMax, () => trail().searchSigned(pack, wanted)),
    async file(path) {
      const file = await trail().file(path)
      const leaf = firstLeafOf(path)
      if (file !== undefined || leaf === undefined || leaf >= trail().trailFrom) return file
      return (await bring(trail(), leaf, holders)) ? trail().file(path) : undefined
    },
    append: (leaf) => trail().append(leaf),
    flush: (options) => trail().flush(options),
    publish: (publication) => trail().publish(publication),
    publishWitnessed: (note) => trail().publishWitnessed(note),
    backfill: (source) => trail().backfill(source),
    erase: (bodies) => trail().erase(bodies),
    moveOldest: (location, keepLeaves) => trail().moveOldest(location, keepLeaves),
    isArchived: (leaf) => trail().isArchived?.(leaf) ?? false,
    takeArchiveFailures: () => trail().takeArchiveFailures?.(),
    bring: (leaf, source) => trail().bring(leaf, source),
    close: () => trail().close(),
  }
}

/** @returns false if no peer has the leaf. */
async function bring(trail: TrailStore, leaf: number, { peers, trailFromOf, source }: TrailHolders): Promise<boolean> {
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
