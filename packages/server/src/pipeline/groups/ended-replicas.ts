/**
 * Says when a node can leave a group that has ended. The groups that go on from it have its data, and its trail stays here for
 * them. So only the replica's state and log are deleted.
 *
 * Invariant: a replica goes only when each other member that still needs the end of the log has it. Nobody else could send the
 * last entries, and without them that member could not begin the next group.
 */
import { equalBytes, toHex } from '@cipherlog/core'
import { type GroupEntry } from '@cipherlog/format'
import { type Ledger } from '@cipherlog/machine'
import { type GroupAnswer } from './group-questions.ts'

/**
 * Time after the end for which the replica stays. Clients that were away ask it first, and slower members take the end from
 * it without a snapshot.
 */
export const keepEndedMs = 60_000

/** The replica of an ended group on this node. */
export interface EndedReplica {
  readonly ledger: Pick<Ledger, 'hasEnded' | 'logTime' | 'backupPoint'>
  readonly replica: { status(): { readonly publishedSize: number } }
}

export interface EndedReplicaOptions {
  /** Peer id of this node, in hex. */
  readonly selfId: string
  readonly entry: GroupEntry
  /** The directory. */
  readonly entries: readonly GroupEntry[]
  readonly root: Pick<Ledger, 'logTime' | 'backupPoint'>
  /** The clock of this node. The time of the root log stands still while nothing is written there. */
  readonly now: number
  /** Whether an erasure waits for this replica to go. */
  readonly holdsErased: boolean
  /** Whether a group still has to come to this node. It may begin with the data of this one. */
  readonly isToCome: (group: Uint8Array) => boolean
  /** Asks other nodes what they have of the group. @returns the answers so far, by peer id. */
  readonly ask: (peers: readonly string[]) => ReadonlyMap<string, Pick<GroupAnswer, 'treeSize'>>
}

export function mayGo({ ledger, replica }: EndedReplica, options: EndedReplicaOptions): boolean {
  const { selfId, entry, entries, root, now, holdsErased, isToCome, ask } = options
  const { recorded, successors } = entry
  if (successors === undefined || recorded === undefined || successors.some(isToCome)) return false
  if (Math.max(root.logTime, now) < ledger.logTime + keepEndedMs) return false
  // The newest backup has a copy of the group as it served then, and the wrapped keys in it come from the state.
  const isInBackup =
    ledger.backupPoint !== undefined &&
    ledger.backupPoint.size > 0 &&
    ledger.backupPoint.event === root.backupPoint?.event
  if (isInBackup && !holdsErased) return false
  const goesOn = new Set(heirsOf(entry, entries).flatMap(({ members }) => members.members.map(idOf)))
  if (goesOn.has(selfId) && !(ledger.hasEnded && replica.status().publishedSize >= recorded.treeSize)) return false
  const others = entry.members.members.map(idOf).filter((peer) => peer !== selfId && goesOn.has(peer))
  const answers = ask(others)
  return others.every((peer) => (answers.get(peer)?.treeSize ?? 0) >= recorded.treeSize)
}

const idOf = ({ peerId }: { readonly peerId: Uint8Array }): string => toHex(peerId)

/** The groups that serve the data of an ended one now. */
function heirsOf({ successors = [] }: GroupEntry, entries: readonly GroupEntry[]): readonly GroupEntry[] {
  return entries
    .filter(({ group }) => successors.some((next) => equalBytes(next, group)))
    .flatMap((next) => (next.successors === undefined ? [next] : heirsOf(next, entries)))
}
