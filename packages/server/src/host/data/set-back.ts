/** Records that a node's disk is an older copy, as after the restore of a virtual machine, so that its next start recovers. */
import { equalBytes, fromHex, toHex, type CipherlogError } from '@cipherlog/core'
import { group0, type GroupEntry } from '@cipherlog/format'
import type { GroupMember } from '../../pipeline/group-member.ts'
import type { NodeDisk } from './open-data.ts'

/**
 * One log has the evidence, but all logs share the disk, and another one may have a new leader that cannot notice the loss.
 * @param evidence - `ERR_WAL_SET_BACK`. All members have halted.
 */
export async function recordSetBack(
  evidence: CipherlogError,
  disk: NodeDisk,
  root: GroupMember,
  self: Uint8Array,
): Promise<void> {
  const groups = (root.ledger.directory?.entries ?? [])
    .filter((entry) => canRecover(entry, self) && disk.contents.group(entry.group).baseIndex > 0)
    .map(({ group }) => group)
  if (root.replicator.status().configuration.voters.some((voter) => voter !== toHex(self))) groups.push(group0)
  groups.push(fromHex(String(evidence.details?.['group'])))
  await Promise.all(groups.map((group) => beginRecovery(disk, group)))
}

/** Whether other members can end a recovery. Those of an ended group may all have left it. */
export function canRecover({ successors, members }: GroupEntry, self: Uint8Array): boolean {
  return successors === undefined && members.members.some(({ peerId }) => !equalBytes(peerId, self))
}

/** Keeps all entries. The replica takes no part in the group until it has asked the other members. */
export async function beginRecovery({ wal, contents }: NodeDisk, group: Uint8Array): Promise<void> {
  const { recovery, baseIndex, refs } = contents.group(group)
  if (recovery === undefined) await wal.distrust(group, baseIndex + refs.length + 1)
}
