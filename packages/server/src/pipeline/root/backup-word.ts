/**
 * The word of the root log at the newest backup. A group follows it by a leaf of its own, at which the backup cuts the group.
 * The word names no later tree of the root log, because the backup has none.
 */
import { CipherlogError } from '@cipherlog/core'
import { formatTlogProof, parseCheckpoint, parseNote } from '@cipherlog/merkle/verify'
import { type GroupMember } from '../group-member.ts'
import { proveLeaf } from '../read/trail-leaves.ts'
import { type RootWord } from './root-log.ts'

/**
 * @param known - number of the newest key event that the group has.
 * @returns undefined if the group has followed the newest backup.
 * @throws CipherlogError `ERR_NOT_PUBLISHED`, `ERR_UNAVAILABLE`: ask again soon.
 */
export async function backupWord(
  { ledger, replica, trail }: Pick<GroupMember, 'ledger' | 'replica' | 'trail'>,
  known: number,
): Promise<RootWord | undefined> {
  const { backupPoint, signers } = ledger
  if (backupPoint === undefined || known >= backupPoint.event) return undefined
  const { checkpoint: newest, policyChain } = await replica.checkpoint()
  // A replica that joined later lacks the checkpoint of the cut. The newest one proves the same leaf.
  const note = replica.cutNote() ?? newest
  const checkpoint = parseCheckpoint(parseNote(note).text)
  if (checkpoint.size < backupPoint.size) {
    throw new CipherlogError('ERR_NOT_PUBLISHED', 'The root log has not published the newest backup yet; ask again.')
  }
  const index = backupPoint.size - 1
  const batchRecord = await trail.readEntry(index)
  const proof = await proveLeaf(trail, index, batchRecord, checkpoint)
  return {
    batchRecord,
    tlogProof: formatTlogProof({ index, proof, checkpoint: note }),
    policyChain,
    registryNumber: backupPoint.event,
    cosignersNumber: signers.sets.at(-1)!.eventNumber,
    entry: undefined,
    neighbour: undefined,
  }
}
