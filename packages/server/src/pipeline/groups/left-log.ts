/** The log of a group that a replica has left. */
import { toHex } from '@cipherlog/core'
import type { Wal, WalGroupContents } from '@cipherlog/storage'

/** Term of the entry after which the log of a group begins. Nobody votes in it. */
export const firstTerm = 1

/** The order number of a replica that must never return to its group: no later order exists. */
export const noLaterOrder = Number.MAX_SAFE_INTEGER

/**
 * Deletes all entries. Term and vote stay forever, so that the replica does not vote twice in a term if it comes back.
 * Its log is then empty like that of any new replica, so it is sent a snapshot first.
 */
export async function emptyLog(wal: Pick<Wal, 'append'>, group: Uint8Array, log: WalGroupContents): Promise<void> {
  const { hardState, baseIndex, refs, recovery } = log
  if (hardState === undefined || recovery !== undefined || (baseIndex === 0 && refs.length === 0)) return
  const fencingTerm = hardState.term
  // The group's members have the committed entries. The commit index is reset before the entries are dropped.
  await wal.append({ group, hardState: { ...hardState, commit: 0 }, entries: [], fencingTerm })
  await wal.append({ group, snapshot: { index: 0, term: 0, time: 0 }, entries: [], fencingTerm })
}

/**
 * Ends the recovery of a group in which this replica has promised nothing, or to which it never comes back
 * ({@link noLaterOrder}). No segment can be dropped while a group is recovering.
 * @param self - peer id of the replica, 16 bytes.
 */
export async function skipRecovery(
  wal: Pick<Wal, 'finishRecovery'>,
  { group, self }: { readonly group: Uint8Array; readonly self: Uint8Array },
  { recovery, refs, baseIndex, baseTerm, hardState }: WalGroupContents,
): Promise<void> {
  if (recovery === undefined) return
  const through = refs.at(-1) ?? { index: baseIndex, term: baseTerm }
  const commit = hardState?.commit ?? 0
  // The disk has lost entries that are known to be committed.
  if (commit > through.index) return
  const term = Math.max(firstTerm, recovery.termAtLeast)
  const votedFor = (hardState?.term === term ? hardState.votedFor : undefined) ?? toHex(self)
  await wal.finishRecovery(group, {
    hardState: { term, votedFor, commit },
    through: { index: through.index, term: through.term },
  })
}
