/**
 * Where a log is cut by the newest backup of a cluster with many logs. The root log is cut at the key event `backup`, and
 * each group at the leaf by which it follows that event. Both end their batch, and the cut is its record.
 *
 * So nothing that the root log said later is in the copy of any group.
 */
import { encode, equalBytes, RefusedError, toHex } from '@cipherlog/core'
import { type GroupEntry } from '@cipherlog/format'
import { storedCut, type StoredCut } from '@cipherlog/format/group-state'
import { groupKeys } from '../state/state-keys.ts'
import { Directory } from './directory.ts'
import { decodeStored, type State } from '../state/state.ts'

/** Undefined if no backup was made since the cluster has many logs. */
export function readBackupPoint(state: Pick<State, 'get'>): StoredCut | undefined {
  const bytes = state.get(groupKeys.cut)
  return bytes === undefined ? undefined : decodeStored(storedCut, bytes)
}

/** Whether a state is that of a log which has handed its data over. */
export function hasEnded(state: Pick<State, 'get'>): boolean {
  return state.get(groupKeys.successors) !== undefined
}

/** Whether a state is that of the root log of a cluster with many logs. */
export function hasDirectory(state: Pick<State, 'get'>): boolean {
  return state.get(groupKeys.entry(0)) !== undefined
}

/** @param event - the newest key event `backup` when a log begins; 0: there was none. It does not cut this log. */
export function resetBackupPoint(state: Pick<State, 'put' | 'delete'>, event: number): void {
  // The state may have the cut of the log before.
  state.delete(groupKeys.cut)
  if (event > 0) writeBackupPoint(state, { event, size: 0 })
}

export function writeBackupPoint(state: Pick<State, 'put'>, cut: StoredCut): void {
  state.put(groupKeys.cut, encode(storedCut, cut))
}

/** A group that the root log named at its cut. */
export interface GroupAtBackupPoint {
  readonly group: Uint8Array
  /** Leaves of a group that had ended by then. Undefined: it served data, and has a cut of its own. */
  readonly endedSize: number | undefined
}

/** @param state - of a root log. @returns all groups that the cluster ever had. */
export async function groupsIn(state: Pick<State, 'iterate'>): Promise<readonly GroupEntry[]> {
  return (await Directory.open(state))?.entries.slice(1) ?? []
}

/** @param state - of the root log, at its cut or later. */
export async function groupsAtBackupPoint(
  state: Pick<State, 'get' | 'iterate'>,
): Promise<readonly GroupAtBackupPoint[]> {
  const entries = (await groupsIn(state)).slice(0, Math.max(0, (readBackupPoint(state)?.groups ?? 0) - 1))
  return entries.map(({ group, recorded, successors }) => {
    // The successors of a group that ended after the cut have come since.
    const hadEnded = successors?.every((next) => entries.some((entry) => equalBytes(entry.group, next)))
    return { group, endedSize: hadEnded === true ? recorded!.treeSize : undefined }
  })
}

/**
 * Checks that no group is about to end. Its successors could otherwise begin before the cut, and their data would be in no
 * copy. A group that gets an order after the cut follows the cut first.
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
