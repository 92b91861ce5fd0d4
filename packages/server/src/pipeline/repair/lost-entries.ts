/**
 * Entries whose payload no replica has: it was damaged on the leader's disk before a majority had received it. Such a
 * leader cannot commit anything, and if every majority needs its vote, no other replica can lead.
 *
 * Invariant: only a leader gives up an entry, and only while the replicas that may have it are no majority. The entry
 * was therefore never acknowledged.
 */
import type { Logger } from '@cipherlog/core'
import type { EntryRef } from '@cipherlog/raft'
import type { EntryName } from './payload-repair.ts'
import type { RaftReplicator } from '../consensus/raft-replicator.ts'

export interface LostEntriesOptions {
  readonly replicator: Pick<RaftReplicator, 'status' | 'abandon' | 'possibleConfigurations'>
  /** Entries of this log whose payload is damaged, ascending. */
  readonly holes: () => readonly EntryRef[]
  readonly logger: Logger
}

export class LostEntries {
  readonly #options: LostEntriesOptions
  /** The peers that told the leader of one term that they lack one entry. */
  #lacking: { readonly term: number; readonly index: number; readonly peers: Set<string> } | undefined

  constructor(options: LostEntriesOptions) {
    this.#options = options
  }

  /** A peer reports, in its term, that its log lacks these entries. */
  lacking(from: string, currentTerm: number, names: readonly EntryName[]): void {
    const { replicator, holes, logger } = this.#options
    const { role, term, commitIndex } = replicator.status()
    if (role !== 'leader' || currentTerm !== term) return
    const lost = holes().find(({ index }) => index > commitIndex)
    if (lost === undefined || !names.some((name) => name.index === lost.index && name.term === lost.term)) return
    const { index } = lost
    if (this.#lacking?.term !== term || this.#lacking.index !== index) this.#lacking = { term, index, peers: new Set() }
    const { peers } = this.#lacking
    peers.add(from)
    const mayHaveIt = (set: readonly string[]): boolean =>
      set.length === 0 || 2 * set.filter((voter) => !peers.has(voter)).length > set.length
    // An earlier change of membership may have changed the voters of this entry. It may never take effect: if it is in
    // the log since an earlier term, it is committed only with an entry after the lost one. So both configurations
    // count.
    const decide = replicator.possibleConfigurations(index)
    if (decide.some(({ voters, votersOutgoing }) => mayHaveIt(voters) && mayHaveIt(votersOutgoing))) return
    logger.warn({ index, term }, 'nobody has the payload of an entry that was never committed: it is given up')
    replicator.abandon(index)
  }
}
