/**
 * The backup point: where the newest backup of a cluster with many logs ends each log. For the root log this is the key
 * event `backup`, and for a group the leaf that syncs that event. Both end their batch, and the batch record is the
 * backup point. So no group's copy contains anything that the root log attested later.
 */
import { encode, equalBytes, RefusedError, toHex } from '@cipherlog/core'
import type { GroupEntry } from '@cipherlog/format'
import { storedCut, type StoredCut } from '@cipherlog/format/group-state'
import { groupKeys } from '../state/state-keys.ts'
import { Directory } from './directory.ts'
import { readStored, type State } from '../state/state.ts'

/** Undefined if no backup was made since the cluster changed to many logs. */
export function readBackupPoint(state: Pick<State, 'get'>): StoredCut | undefined {
  return readStored(state, groupKeys.backupPoint, storedCut)
}

/** Whether a state is that of the root log of a cluster with many logs. */
export function hasDirectory(state: Pick<State, 'get'>): boolean {
  return state.get(groupKeys.entry(0)) !== undefined
}

/**
 * @param event - the newest key event `backup` when a log begins, or 0 if there was none. It sets no backup point in
 *   this log.
 */
export function resetBackupPoint(state: Pick<State, 'put' | 'delete'>, event: number): void {
  // The state may still have the predecessor's backup point.
  state.delete(groupKeys.backupPoint)
  if (event > 0) writeBackupPoint(state, { event, size: 0 })
}

export function writeBackupPoint(state: Pick<State, 'put'>, backupPoint: StoredCut): void {
  state.put(groupKeys.backupPoint, encode(storedCut, backupPoint))
}

/** A group that the root log listed at its backup point. */
export interface GroupAtBackupPoint {
  readonly group: Uint8Array
  /** The final tree size, if the group had ended by then. Otherwise it served data and has its own backup point. */
  readonly endedSize: number | undefined
}

/** @param state - the state of a root log. @returns all groups that the cluster ever had. */
export async function groupsIn(state: Pick<State, 'iterate'>): Promise<readonly GroupEntry[]> {
  return (await Directory.open(state))?.entries.slice(1) ?? []
}

/** @param state - the state of the root log, at its backup point or later. */
export async function groupsAtBackupPoint(
  state: Pick<State, 'get' | 'iterate'>,
): Promise<readonly GroupAtBackupPoint[]> {
  const entries = (await groupsIn(state)).slice(0, Math.max(0, (readBackupPoint(state)?.groups ?? 0) - 1))
  return entries.map(({ group, recorded, successors }) => {
    // If a group ended after the backup point, its successors are not among these entries.
    const hadEnded = successors?.every((next) => entries.some((entry) => equalBytes(entry.group, next)))
    return { group, endedSize: hadEnded === true ? recorded!.treeSize : undefined }
  })
}

/**
 * Checks that no group is about to end. Its successors could otherwise begin before the backup point, and their data
 * would be in no copy. It could also end without the announcement, for which the backup would wait in vain. A group that gets
 * an order later syncs either event first.
 * @throws RefusedError `ERR_GROUP_ORDER`.
 */
export function checkMayBackUp(directory: Directory | undefined): void {
  const ending = directory?.entries
    .map((entry) => directory.present(entry.group)!)
    .find(({ successors, order }) => successors === undefined && order !== undefined && order.change.type !== 'move')
  if (ending === undefined) return
  throw new RefusedError(
    'ERR_GROUP_ORDER',
    `Group ${toHex(ending.group)} has not answered order ${ending.order!.number} yet; make the backup when it has.`,
  )
}
