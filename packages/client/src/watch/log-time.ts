/**
 * Finds a time on the log by halving: the log time never goes back from leaf to leaf. Each leaf record that is compared
 * was proven, so a replica cannot lead a reader to another place.
 */
import { isDate } from '../model/realm.ts'
import { type Replicas } from '../transport/replicas.ts'
import { type LogView } from '../verify/log-view.ts'
import { logTimeOf, proofIn, proveLeaf } from '../verify/stored-command.ts'

/** Milliseconds, or a date. */
export type Moment = Date | number

/** @throws RangeError unless it is a time. */
export function millisecondsOf(name: string, moment: Moment): number {
  const ms = isDate(moment) ? moment.getTime() : moment
  if (typeof ms === 'number' && Number.isFinite(ms)) return ms
  throw new RangeError(`${name} is a Date, or a number of milliseconds since 1970`)
}

/**
 * The first leaf of a log whose log time is `ms` or later, or the one behind the last proven leaf (`isAhead`). In that case
 * leaves that no checkpoint covers yet may be earlier.
 * @param generation - of this log or of one before it.
 */
export async function leafAt(
  { view, replicas }: { readonly view: LogView; readonly replicas: Replicas },
  generation: number,
  ms: number,
): Promise<{ readonly leaf: number; readonly isAhead: boolean }> {
  if (view.logTime === undefined || ms > view.logTime) await view.refresh()
  const { lineage } = view
  const size = lineage.endOf(generation)?.start.end.treeSize ?? view.trusted.head!.treeSize
  const isNewest = generation === lineage.generation
  if (isNewest && view.logTime !== undefined && ms > view.logTime) return { leaf: size, isAhead: true }
  // Leaves below `low` are earlier, and those from `high` on are not.
  let [low, high] = [0, size]
  while (low < high) {
    const middle = Math.floor((low + high) / 2)
    const isEarlier = await replicas.read(async (connection) => {
      const ofOlder = isNewest ? [] : [generation]
      const bytes = await connection.receipt(middle, 0, ...ofOlder)
      const { leafRecord: record, tlogProof } = proofIn(bytes)
      await proveLeaf(view, connection, { index: middle, record, tlogProof })
      return logTimeOf(record) < ms
    })
    if (isEarlier) low = middle + 1
    else high = middle
  }
  return { leaf: low, isAhead: isNewest && low === size }
}
