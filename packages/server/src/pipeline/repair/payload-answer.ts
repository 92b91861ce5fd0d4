/**
 * Answers a peer whose disk lost payloads. The answer holds the payloads that this replica has, and names those that it
 * will never have.
 */
import type { PeerHeader } from '@cipherlog/format/peer-frame'
import type { EntryName } from './payload-repair.ts'
import type { RaftReplicator } from '../consensus/raft-replicator.ts'

export interface PayloadAnswer {
  readonly header: Extract<PeerHeader, { readonly type: 'payloads' }>
  readonly bodies: readonly Uint8Array[]
}

/** Undefined if there is no answer. */
export async function payloadAnswer(
  replicator: Pick<RaftReplicator, 'payloadsFor' | 'lacks' | 'status' | 'isRecovering'>,
  group: Uint8Array,
  entries: readonly EntryName[],
): Promise<PayloadAnswer | undefined> {
  const found = await replicator.payloadsFor(entries)
  const lacking = entries.filter((name) => replicator.lacks(name))
  const { term: currentTerm, compactedIndex } = replicator.status()
  const isCompacted = !replicator.isRecovering && entries.some(({ index }) => index <= compactedIndex)
  if (found.length + lacking.length === 0 && !isCompacted) return undefined
  return {
    header: {
      type: 'payloads',
      group,
      entries: found.map(({ ref: { change: _change, ...ref } }) => ref),
      ...(isCompacted ? { compacted: compactedIndex } : {}),
      ...(lacking.length === 0 ? {} : { lacking, currentTerm }),
    },
    bodies: found.map(({ payload }) => payload),
  }
}
