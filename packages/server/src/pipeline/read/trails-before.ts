/**
 * The trail of a log that has ended, for the logs after it. The ended log may replace its trail by that of a snapshot, so
 * each read goes to the present one.
 */
import { type TrailStore } from '@cipherlog/storage'
import { endOf } from './log-end.ts'

/**
 * Leaves after the end belong to no reader of the earlier log: only the root log has some.
 * @param end - number of leaves; default: where the ledger ended.
 */
export function trailBefore(
  log: {
    readonly ledger: Parameters<typeof endOf>[0]
    /** The present trail. */
    readonly wholeTrail: TrailStore
  },
  end = (): number => endOf(log.ledger) ?? 0,
): TrailStore {
  const refuse = (): never => {
    throw new TypeError('the trail of an earlier log is only read')
  }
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
    searchSigned: (pack, wanted) => log.wholeTrail.searchSigned(pack, wanted),
    file: (path) => log.wholeTrail.file(path),
    erase: (bodies) => log.wholeTrail.erase(bodies),
    moveOldest: refuse,
    append: refuse,
    flush: refuse,
    publish: refuse,
    publishWitnessed: refuse,
    backfill: refuse,
    bring: refuse,
    close: () => Promise.resolve(),
  }
}
