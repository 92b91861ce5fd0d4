/**
 * Answers for a group that has ended and has no replica on this node, as after a restore. A group that goes on from it runs
 * here, and has its trail. Clients ask where the group began, and for leaves and receipts.
 */
import { parseCheckpoint, parseNote } from '@cipherlog/merkle/verify'
import { type NodeApi, type PublishedCheckpoint } from '../../node-api.ts'
import { type GroupMember } from '../group-member.ts'
import { groupEnded } from '../read/log-end.ts'
import { proveLeaf } from '../read/trail-leaves.ts'
import { nodeOf } from '../node-facade.ts'

/**
 * @param members - of this node.
 * @param group - 32 hex digits.
 * @returns undefined if no group here goes on from it.
 */
export function nodeOfEnded(members: readonly GroupMember[], group: string): NodeApi | undefined {
  for (const member of members) {
    for (const generation of member.olderTrails.keys()) {
      const note = member.olderTrails.get(generation)?.checkpoint()
      // The origin is the first line. Clients ask often while a group begins, so no signature is read.
      if (note?.slice(0, note.indexOf('\n')).includes(`/${group}/`) !== true) continue
      return endedNode(member, generation)
    }
  }
  return undefined
}

async function lastCheckpoint({ olderTrails, replica }: GroupMember, generation: number): Promise<PublishedCheckpoint> {
  const trail = olderTrails.get(generation)
  const note = trail?.checkpoint()
  if (trail === undefined || note === undefined) throw groupEnded()
  const checkpoint = parseCheckpoint(parseNote(note).text)
  const last = checkpoint.size - 1
  const lastLeaf = await trail.readEntry(last)
  const proof = await proveLeaf(trail, last, lastLeaf, checkpoint)
  return { checkpoint: note, policyChain: replica.policyChain(), lastLeaf, proof }
}

function endedNode(member: GroupMember, generation: number): NodeApi {
  const node = nodeOf(member)
  const ended = (): Promise<never> => Promise.reject(groupEnded())
  return {
    ...node,
    checkpoint: () => lastCheckpoint(member, generation),
    receipt: (leaf, waitMs, signal, asked = generation) => node.receipt(leaf, waitMs, signal, asked),
    leaf: (index, asked = generation, reader) => node.leaf(index, asked, reader),
    trailFile: async (path) => member.olderTrails.get(generation)?.file(path),
    ...{ propose: ended, value: ended, values: ended, list: ended, history: ended, cell: ended, cells: ended },
    ...{ envelope: ended, session: ended, findCommand: ended },
    watch: () => ({ [Symbol.asyncIterator]: () => ({ next: ended }) }),
  }
}
