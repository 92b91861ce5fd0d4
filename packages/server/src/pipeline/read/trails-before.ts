/**
 * The trail of an ended log, as its successors read it. The ended log may replace its trail by that of a snapshot, so
 * each read goes to the current one.
 */
import { endOf } from './log-end.ts'
import type { ErasableTrail } from '../erase/erasable-trail.ts'

/**
 * Hides the leaves after the end, which only the root log has.
 * @param end - returns the number of leaves; default: the size at which the ledger ended.
 */
export function trailBefore(
  log: {
    readonly ledger: Parameters<typeof endOf>[0]
    /** The current trail. */
    readonly wholeTrail: ErasableTrail
  },
  end = (): number => endOf(log.ledger) ?? 0,
): ErasableTrail {
  return {
    get size() {
      return Math.min(log.wholeTrail.size, end())
    },
    get trailFrom() {
      return log.wholeTrail.trailFrom
    },
    checkpoint: () => log.wholeTrail.checkpoint(),
    witnessed: () => log.wholeTrail.witnessed(),
    readTile: (level, index, width) => log.wholeTrail.readTile(level, index, width),
    readEntry: (index) => log.wholeTrail.readEntry(index),
    readSigned: (index) => log.wholeTrail.readSigned(index),
    readBody: (index) => log.wholeTrail.readBody(index),
    readRange: (kind, index, start, length) => log.wholeTrail.readRange(kind, index, start, length),
    searchSigned: (pack, wanted) => log.wholeTrail.searchSigned(pack, wanted),
    file: (path) => log.wholeTrail.file(path),
    erase: (bodies) => log.wholeTrail.erase(bodies),
    isArchived: (leaf) => log.wholeTrail.isArchived(leaf),
    damaged: (leaf, cause) => log.wholeTrail.damaged(leaf, cause),
  }
}
