/**
 * Finds a time on the log by binary search, which works because log time never decreases. Each leaf record that is
 * compared is proven, so a replica cannot mislead the search.
 */
import { isDate } from '@cipherlog/value/realm'
import type { OpenLog } from '../trust/logs.ts'
import { fetchRecord, logTimeOf } from '../trust/stored-command.ts'

/** A date, or milliseconds since 1970. */
export type Moment = Date | number

/** Unix times in seconds since 2001. As milliseconds they end in March 1973, long before any log. */
export const looksLikeSeconds = (time: number): boolean => time >= 1e9 && time < 1e11

/** @throws RangeError unless it is a time, or if it looks like Unix seconds. */
export function millisecondsOf(name: string, moment: Moment): number {
  const ms = isDate(moment) ? moment.getTime() : moment
  if (typeof ms !== 'number' || !Number.isFinite(ms))
    throw new RangeError(`${name} must be a Date, or a number of milliseconds since 1970`)
  if (looksLikeSeconds(ms))
    throw new RangeError(
      `${name} is ${new Date(ms).toISOString()}, because numbers count milliseconds; multiply Unix seconds by 1000`,
    )
  return ms
}

/**
 * The first leaf whose log time is `ms` or later. If no proven leaf is, the result is the next leaf, with `isAhead`.
 * Leaves that no checkpoint covers yet may then still be earlier than `ms`.
 * @param generation - the generation of this log or of a predecessor.
 */
export async function leafAt(
  { view, replicas }: OpenLog,
  generation: number,
  ms: number,
): Promise<{ readonly leaf: number; readonly isAhead: boolean }> {
  if (view.logTime === undefined || ms > view.logTime) await view.refresh()
  const { lineage } = view
  const size = (await lineage.endOf(generation))?.treeSize ?? view.trusted.head!.treeSize
  const isNewest = generation === lineage.generation
  if (isNewest && view.logTime !== undefined && ms > view.logTime) return { leaf: size, isAhead: true }
  // Leaves below `low` are earlier, and those from `high` on are not.
  let [low, high] = [0, size]
  while (low < high) {
    const middle = Math.floor((low + high) / 2)
    const { record } = await replicas.read((connection) => fetchRecord(view, connection, { index: middle, generation }))
    if (logTimeOf(record) < ms) low = middle + 1
    else high = middle
  }
  return { leaf: low, isAhead: isNewest && low === size }
}
