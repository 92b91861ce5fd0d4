/** Makes the root log's directory show the groups that a rescue has found. The root log may be behind them, or ahead. */
import { encode, equalBytes, fromHex, toHex } from '@cipherlog/core'
import { groupEntry, type GroupEntry, type SuccessorStart } from '@cipherlog/format'
import { settledItemsMax } from '@cipherlog/format/rescue'
import type { RebuiltLog } from './rebuilt-log.ts'

/**
 * @param starts - the first leaf of each group of every generation, predecessors first.
 * @param skipped - the entries of groups that had ended before the bases.
 */
export async function settleDirectory(
  root: RebuiltLog,
  starts: ReadonlyMap<RebuiltLog, SuccessorStart>,
  skipped: readonly GroupEntry[],
): Promise<void> {
  const before = root.ledger.directory?.entries
  if (before === undefined) return
  const listed = new Map(before.map((entry) => [toHex(entry.group), entry]))
  const groups = [...starts]
    .map(([log, { group, generation, height, from, to }]) => {
      const members = log.ledger.signers.sets.at(-1)!.set
      const entry = listed.get(log.name.group) ?? {
        number: before.length,
        group,
        generation,
        height,
        from,
        to,
        members,
      }
      return log.name.isOlder ? entry : asFound(entry, log)
    })
    .concat(skipped)
    .sort((a, b) => a.number - b.number)
  const entries = [before[0]!, ...groups].map((entry, number) => ({ ...entry, number }))
  const isSame = (a: GroupEntry, b: GroupEntry | undefined): boolean =>
    b !== undefined && equalBytes(encode(groupEntry, a), encode(groupEntry, b))
  // A group is dropped only together with a change of its predecessor's entry.
  const first = entries.findIndex((entry, i) => !isSame(entry, before[i]))
  for (let at = first; at > 0 && at < entries.length; at += settledItemsMax.entries) {
    await root.settle({ entries: entries.slice(at, at + settledItemsMax.entries) })
  }
}

function asFound(entry: GroupEntry, log: RebuiltLog): GroupEntry {
  const { recorded, endedAt } = entry
  const successors = log.successors.map(({ name }) => fromHex(name.group))
  if (successors.length > 0) {
    const isRecorded = recorded !== undefined && log.endsAt(recorded) && entry.successors !== undefined
    return isRecorded
      ? entry
      : { ...entry, recorded: log.end, order: log.order, successors, endedAt: log.ledger.logTime }
  }
  if ((endedAt ?? entry.successors) === undefined && (recorded?.treeSize ?? 0) <= log.cosigned) return entry
  return { ...entry, recorded: log.end, order: undefined, successors: undefined, endedAt: undefined }
}
