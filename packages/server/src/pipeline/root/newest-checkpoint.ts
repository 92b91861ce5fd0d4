/** What a member of a group tells the root log: its newest checkpoint, with the answer to an order. */
import { type GroupCheckpoint } from '@cipherlog/format'
import { consistencyProof } from '@cipherlog/merkle/tree'
import { parseCheckpoint, parseNote } from '@cipherlog/merkle/verify'
import { type GroupMember } from '../group-member.ts'
import { proveLeaf } from '../read/trail-leaves.ts'

export interface CheckpointQuestion {
  /** Leaves that the root log has recorded. */
  readonly treeSize: number
  /** Only a checkpoint that covers the answer to this order is wanted. */
  readonly order?: number | undefined
}

/**
 * The published checkpoint of a group if it is what the root log wants, else undefined.
 *
 * Without the order the root log could not record the answer later, because it takes larger trees only. So a checkpoint
 * that covers a new answer is given for that order alone.
 */
export function newestCheckpoint(
  { trail, ledger }: Pick<GroupMember, 'trail' | 'ledger'>,
  { treeSize, order }: CheckpointQuestion,
): Promise<GroupCheckpoint> | undefined {
  const note = trail.checkpoint()
  if (note === undefined) return undefined
  const checkpoint = parseCheckpoint(parseNote(note).text)
  const { size } = checkpoint
  if (size <= treeSize) return undefined
  const { answeredOrder: answered } = ledger.role
  const leafIndex =
    answered !== undefined && answered.leaf >= treeSize && answered.leaf < size ? answered.leaf : undefined
  if (order !== (leafIndex === undefined ? undefined : answered?.order)) return undefined

  const prove = async (): Promise<GroupCheckpoint> => {
    const consistency = await consistencyProof(treeSize, size, (level, index, width) =>
      trail.readTile(level, index, width),
    )
    const head = { group: ledger.group, checkpoint: note, consistency }
    if (leafIndex === undefined) return head
    const leafRecord = await trail.readEntry(leafIndex)
    const path = await proveLeaf(trail, leafIndex, leafRecord, checkpoint)
    const answer = { leafRecord, signed: await trail.readSigned(leafIndex), path }
    return { ...head, answer: leafIndex === size - 2 ? answer : { ...answer, leafIndex } }
  }
  return prove()
}
