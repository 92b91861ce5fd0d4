/**
 * Keeps the entries of a leader from filling the disk of a follower (docs/reference/storage.md "A full follower"). The follower
 * waits before the first entry that does not fit. To Raft the appends are lost, so the leader repeats them. Heartbeats and votes
 * continue.
 *
 * Invariant: an entry is stored only if it leaves its share of the reserve free, whatever the leader and the peers say.
 */
import { tryDecode } from '@cipherlog/core'
import { commandBundle, entryKinds, signedCommandBundle } from '@cipherlog/format'
import { isJointQuorum, type AppendMessage, type EntryRef, type Message } from '@cipherlog/raft'
import type { Problem } from '../../problem.ts'
import { proposalIn } from '../apply/log-entries.ts'
import type { RaftReplicator } from '../consensus/raft-replicator.ts'
import { keptShares, type DiskReserve } from './disk-reserve.ts'
import { purposeOf, storedBytes } from './entry-purpose.ts'
import type { PeerDisks } from './peer-disks.ts'

export interface FollowerSpaceOptions {
  readonly selfId: string
  readonly group: Uint8Array
  readonly replicator: Pick<RaftReplicator, 'receive' | 'status' | 'termAt'>
  readonly reserve: DiskReserve
  /** Default: all peers have room. */
  readonly peerDisks?: Pick<PeerDisks, 'of'> | undefined
  readonly connected: (peerId: string) => boolean
}

/** An entry that would reach deep into the reserve. */
interface Demand {
  readonly bytes: number
  readonly content: 'data' | 'removal' | 'upkeep'
  readonly index: number
  /** The term and the commit index of the leader that has sent it. */
  readonly term: number
  readonly leaderCommit: number
}

export class FollowerSpace {
  readonly #options: FollowerSpaceOptions
  #refused: Demand | undefined

  constructor(options: FollowerSpaceOptions) {
    this.#options = options
  }

  get group(): Uint8Array {
    return this.#options.group
  }

  /** As {@link RaftReplicator.receive}, but without the entries that do not fit. */
  receive(message: Message, payloads: readonly Uint8Array[]): void {
    const { replicator } = this.#options
    if (message.type !== 'append') return replicator.receive(message, payloads)
    // Any answer, even to an empty append, would make the leader send its whole window again.
    if (message.term === this.#refused?.term && this.isWaiting) return
    const count = this.#claim(message, payloads)
    if (count === message.entries.length) replicator.receive(message, payloads)
    else replicator.receive({ ...message, entries: message.entries.slice(0, count) }, payloads.slice(0, count))
  }

  /** @returns the number of entries, from the first, for which there is room. */
  #claim(append: AppendMessage, payloads: readonly Uint8Array[]): number {
    const { replicator, reserve } = this.#options
    const { entries, prevLogIndex, prevLogTerm, term, leaderCommit } = append
    // Raft stores nothing of an append that does not continue its log, and no entry twice.
    if (replicator.termAt(prevLogIndex) !== prevLogTerm) return entries.length
    for (const [at, entry] of entries.entries()) {
      if (replicator.termAt(entry.index) === entry.term) continue
      const bytes = storedBytes(entry.bytes)
      if (!reserve.fits(bytes, keptShares.data)) {
        const demand = { bytes, content: contentOf(entry, payloads[at]!), index: entry.index, term, leaderCommit }
        if (!this.#fits(demand)) {
          this.#refused = demand
          return at
        }
      }
      this.#refused = undefined
      reserve.claim(bytes)
    }
    return entries.length
  }

  #fits({ bytes, content, index, leaderCommit }: Demand): boolean {
    const { reserve } = this.#options
    if (!this.#isNeeded) return reserve.fits(bytes, keptShares[content])
    if (content !== 'data') return reserve.fits(bytes, keptShares.last)
    // The leader has admitted such data before it knew of the shortage, and no deletion can commit before them.
    return reserve.fits(bytes, index > leaderCommit ? keptShares.upkeep : keptShares.removal)
  }

  /** Whether the log could commit nothing without its full members. */
  get #isNeeded(): boolean {
    const { selfId, replicator, peerDisks, connected } = this.#options
    const { configuration, leaderId } = replicator.status()
    if (![...configuration.voters, ...configuration.votersOutgoing].includes(selfId)) return false
    const stores = (peer: string): boolean =>
      peer === leaderId || (peer !== selfId && connected(peer) && peerDisks?.of(peer)?.isFull !== true)
    return !isJointQuorum(configuration, stores)
  }

  /** Whether the next entry of the leader does not fit. */
  get isWaiting(): boolean {
    const refused = this.#refused
    if (refused === undefined) return false
    // Another leader may have another entry there, and a snapshot may have replaced it.
    const { term, commitIndex } = this.#options.replicator.status()
    return term === refused.term && commitIndex < refused.index && !this.#fits(refused)
  }

  /** Whether it waits although the log needs it. */
  get isStuck(): boolean {
    return this.isWaiting && this.#isNeeded
  }

  problems(): readonly Problem[] {
    if (!this.isWaiting) return []
    const says = 'this replica has no room for the next entry, so it falls behind and its erasures cannot finish'
    const action = 'free up space, give it a larger disk, or move groups to other nodes; it then catches up by itself'
    const subject = `replica ${this.#options.selfId}`
    return [{ code: 'waiting-for-space', severity: 'critical', subject, says, action, isUnready: true }]
  }
}

function contentOf({ kind }: EntryRef, payload: Uint8Array): Demand['content'] {
  if (kind !== entryKinds.commandBundle) return 'upkeep'
  const signed = proposalIn({ kind, payload })?.proposal.signed
  const encoded = signed && tryDecode(signedCommandBundle, signed)?.[0]
  const bundle = encoded && tryDecode(commandBundle, encoded)
  return bundle === undefined || purposeOf(bundle) === undefined ? 'data' : 'removal'
}
