/**
 * Answers a recovering replica (docs/reference/formats/wal.md "Doubt") with this replica's term, the voters and the end
 * of its log. It adds entries of the log if it leads, or if they were requested.
 */
import { toStoredConfState } from '@cipherlog/format'
import type { LogPart } from '@cipherlog/format/peer-frame'
import { confStateOf } from '@cipherlog/raft'
import type { SnapshotStore } from '@cipherlog/storage'
import type { RecoveryAnswer, RecoveryQuestion } from './log-recovery.ts'
import type { Configuration } from '../../replicator.ts'
import type { RaftReplicator } from '../consensus/raft-replicator.ts'

export interface RecoveryReply {
  readonly header: RecoveryAnswer
  /** Payloads of the entries in the header. */
  readonly bodies: readonly Uint8Array[]
}

/** @param asker - the recovering replica. */
export async function answerRecovering(
  asker: string,
  { group, nonce, fromIndex, anyLog }: RecoveryQuestion,
  replicator: RaftReplicator,
  snapshots: Pick<SnapshotStore, 'list'>,
): Promise<RecoveryReply | undefined> {
  const leads = await replicator.isConfirmedLeader()
  const inDoubt = replicator.isRecovering
  // All values are read at one moment. A leader that is deposed while it reads payloads still led when its log had this
  // end.
  const { term: currentTerm, lastIndex, compactedIndex } = replicator.status()
  const possible = replicator.possibleConfigurations()
  // During a change of membership the asker may be the only voter, before it or after it. Then no other replica has the
  // entries that it lost.
  if (possible.length > 1 && possible.slice(-2).some((configuration) => isAlone(configuration, asker))) return undefined
  const header: RecoveryAnswer = {
    type: 'doubtAnswer',
    group,
    nonce,
    currentTerm,
    confState: toStoredConfState(coverOf(possible)),
    lastIndex,
    lastTerm: replicator.termAt(lastIndex) ?? 0,
    leads,
    inDoubt,
  }
  if (inDoubt || !(leads || anyLog === true)) return { header, bodies: [] }
  const log: LogPart = { fromIndex, previousTerm: replicator.termAt(fromIndex - 1) ?? 0, entries: [] }
  if (fromIndex > compactedIndex) {
    const found = await replicator.entriesFrom(fromIndex, lastIndex)
    const entries = found.map(({ ref: { change: _change, ...ref } }) => ref)
    return { header: { ...header, log: { ...log, entries } }, bodies: found.map(({ payload }) => payload) }
  }
  const newest = snapshots.list().find(({ manifest: { index } }) => index >= compactedIndex && index <= lastIndex)
  if (newest === undefined) return { header, bodies: [] }
  const { index, term, time, confState } = newest.manifest
  const snapshot = { index, term, time, confState, digest: newest.digest }
  return { header: { ...header, log: { ...log, snapshot } }, bodies: [] }
}

/**
 * The replicas that the asker has to ask. During a change of membership these are all voters before and after it, as a
 * joint configuration. Waiting until the change takes effect could take forever, since it may need the asker's vote.
 */
function coverOf(possible: readonly Configuration[]): Configuration {
  const [before, after = before] = possible.slice(-2) as [Configuration, Configuration?]
  // A joint configuration already contains both sides, whether it begins or ends.
  if (before === after || before.votersOutgoing.length > 0) return before
  if (after.votersOutgoing.length > 0) return after
  return { ...confStateOf(after.voters), votersOutgoing: before.voters }
}

function isAlone({ voters, votersOutgoing }: Configuration, peer: string): boolean {
  return votersOutgoing.length === 0 && voters.length === 1 && voters[0] === peer
}
