/**
 * Replaces this replica's state by a peer's snapshot, when the other replicas no longer have the entries that its log
 * lacks.
 *
 * The steps are, each durable before the next: the snapshot (whole, confirmed by a majority, checked), the state, the
 * trail's edge, the beginning of the log. A start that finds the first two without the last continues from there.
 */
import { equalBytes, InvariantViolation, toHex } from '@cipherlog/core'
import { fromStoredConfState } from '@cipherlog/format'
import type { PeerSnapshotMeta } from '@cipherlog/format/peer-frame'
import { openSnapshot, type Ledger, type LedgerOptions } from '@cipherlog/machine'
import {
  filledBytes,
  readTrailEdge,
  type StateReplacement,
  type StoredSnapshot,
  type TrailSource,
} from '@cipherlog/storage'
import type { OfferedSnapshot, SnapshotOffer, SnapshotReceiver } from '../../replicator.ts'
import type { AppliedState } from '../applied-state.ts'
import { statePairs, trailOfSnapshot, type MemberStores } from './installation.ts'
import type { Members } from '../membership/members.ts'
import { SnapshotFetcher, type SnapshotFetcherOptions } from './snapshot-fetcher.ts'
import type { SnapshotReply } from './snapshot-server.ts'
import { learnTransitions, resumedWith } from '../publish/transition-notes.ts'

export interface SnapshotInstallerOptions extends Omit<SnapshotFetcherOptions, 'selfId' | 'snapshots' | 'check'> {
  readonly stores: Pick<MemberStores, 'snapshots' | 'trail' | 'joinNotes'>
  readonly ledgerOptions: LedgerOptions
  readonly members: Members
  readonly applied: () => AppliedState
  /** Resolves when the current state is no longer read or written. */
  readonly leave: () => Promise<void>
  /** State and trail are now those of the snapshot, but the log is not yet. */
  readonly enter: (next: AppliedState) => void
  /** Called when the log continues from the snapshot. */
  readonly begin: (index: number) => Promise<void>
  /** The trail of another member. */
  readonly trailOf: (peer: string) => TrailSource
}

/** A checked snapshot, with the state that was created from it. It is not active yet. */
interface Prepared {
  readonly snapshot: StoredSnapshot
  readonly replacement: StateReplacement
  readonly ledger: Ledger
}

export class SnapshotInstaller implements SnapshotReceiver {
  readonly #options: SnapshotInstallerOptions
  readonly #fetcher: SnapshotFetcher
  #prepared: Prepared | undefined
  /** Set while a snapshot replaces state and trail. */
  #installing: Promise<void> | undefined
  /** Set while the replica begins to apply after the last installed snapshot. */
  #beginning: Promise<void> | undefined
  #stopped = false
  #isReplacing = false
  #isDiscarding = false

  constructor(options: SnapshotInstallerOptions) {
    this.#options = options
    this.#fetcher = new SnapshotFetcher({
      selfId: options.members.selfId,
      cluster: options.cluster,
      group: options.group,
      connected: options.connected,
      isReceiving: options.isReceiving,
      isUnreachable: options.isUnreachable,
      listedWith: options.listedWith,
      send: options.send,
      bytesPerSecond: options.bytesPerSecond,
      tickMs: options.tickMs,
      logger: options.logger,
      onProblem: options.onProblem,
      onChunk: options.onChunk,
      onFatal: options.onFatal,
      snapshots: options.stores.snapshots,
      reserve: options.reserve,
      check: (snapshot) => this.#check(snapshot),
    })
  }

  tick(): void {
    this.#fetcher.tick()
  }

  receive(from: string, reply: SnapshotReply, body: Uint8Array): void {
    this.#fetcher.receive(from, reply, body)
  }

  fetch(offer: OfferedSnapshot, from: string): Promise<boolean> {
    return this.#isDiscarding ? Promise.resolve(false) : this.#fetcher.fetch(offer, from)
  }

  /**
   * Removes the chunks and the prepared state of an abandoned fetch, which remain if the replica has caught up from a log instead.
   * @param index - an applied entry. A fetch of a later one may still be resumed.
   * @returns false while a fetch is running.
   */
  async discardUpTo(index: number): Promise<boolean> {
    // A fetch that was stopped may still be writing.
    if (this.#stopped || this.#fetcher.isFetching) return false
    this.#isDiscarding = true
    try {
      if (this.#prepared !== undefined && this.#prepared.snapshot.manifest.index <= index) await this.#forgetPrepared()
      const download = await this.#options.stores.snapshots.resume()
      if (download !== undefined && download.manifest.index <= index) await download.discard()
      return true
    } finally {
      this.#isDiscarding = false
    }
  }

  install(offer: SnapshotOffer): Promise<void> {
    return (this.#installing = this.#install(offer))
  }

  installed({ index }: SnapshotOffer): void {
    this.#beginning = this.#options.begin(index).catch(this.#options.onFatal)
  }

  /**
   * Installs a snapshot for a recovering replica, whose log will continue after the snapshot. A state that is ahead of
   * the snapshot is kept.
   * @returns false if the snapshot is not available.
   */
  async installInRecovery({ index, digest, confState }: PeerSnapshotMeta, from: string): Promise<boolean> {
    const offer = { index, digest, configuration: fromStoredConfState(confState) }
    if (!(await this.fetch(offer, from)) || this.#stopped) return false
    if (index <= this.#options.applied().ledger.appliedIndex) {
      await this.#forgetPrepared()
    } else {
      await this.install(offer)
      await this.#options.begin(index)
    }
    return true
  }

  /** All chunks are here: checks their content. @throws VerificationError, DecodeError if it is wrong. */
  async #check(snapshot: StoredSnapshot): Promise<boolean> {
    const { stores, ledgerOptions, members, applied, connected, trailOf, logger } = this.#options
    const { manifest, digest } = snapshot
    // An earlier snapshot may still be replacing the state.
    await this.#installing
    await this.#beginning
    if (this.#prepared !== undefined && !equalBytes(this.#prepared.snapshot.digest, digest)) {
      await this.#forgetPrepared()
    }
    const { state, trail } = applied()
    if (this.#prepared === undefined) {
      let holeBytes = 0
      await readTrailEdge(manifest, stores.snapshots.pairs(digest), ({ body }) => {
        holeBytes += body.length - filledBytes(body)
        return Promise.resolve()
      })
      // The new state and the new end of the trail take as much space as the snapshot.
      if (!this.#options.reserve.claimForInstallation(manifest.bytes - holeBytes)) {
        this.#fetcher.rest()
        return false
      }
      const replacement = await state.prepareReplacement(statePairs(stores.snapshots.pairs(digest)))
      try {
        this.#prepared = {
          snapshot,
          replacement,
          ledger: await openSnapshot(replacement.store, snapshot, ledgerOptions),
        }
      } catch (error) {
        await replacement.discard()
        throw error
      }
    }
    // All members that this replica knew may be gone by now.
    const { voters } = fromStoredConfState(manifest.confState)
    const since = voters.filter((peer) => peer !== members.selfId && connected(peer))
    return learnTransitions({
      ledger: this.#prepared.ledger,
      known: await resumedWith(trail, this.#prepared.ledger, stores.joinNotes.read()),
      joinNotes: stores.joinNotes,
      sources: [...new Set([...members.connected(), ...since])].map((peer) => ({ peer, trail: trailOf(peer) })),
      logger,
    })
  }

  async #forgetPrepared(): Promise<void> {
    const prepared = this.#prepared
    this.#prepared = undefined
    await prepared?.replacement.discard()
  }

  /** The log has accepted the snapshot. Now the state is replaced. */
  async #install({ index, digest }: SnapshotOffer): Promise<void> {
    const { stores, applied, leave, enter, logger } = this.#options
    const prepared = this.#prepared
    // A majority may have confirmed another digest than the offered one.
    if (prepared?.snapshot.manifest.index !== index) {
      throw new InvariantViolation('The snapshot to install has not been checked.', { index, digest: toHex(digest) })
    }
    const { snapshot, replacement, ledger } = prepared
    this.#prepared = undefined
    await this.#beginning
    logger.info({ index, treeSize: ledger.treeSize }, 'installing a snapshot')
    this.#isReplacing = true
    await leave()
    await applied().trail.close()
    await replacement.commit()
    enter({ ledger, state: replacement.store, trail: await trailOfSnapshot(stores, snapshot) })
    this.#isReplacing = false
  }

  /** Whether state and trail are closed now, or about to be. */
  get isReplacing(): boolean {
    return this.#isReplacing
  }

  /** Starts no further fetch. */
  stop(): void {
    this.#stopped = true
    this.#fetcher.stop()
  }

  /** Resolves when no installation is in progress, and prepared files are removed from the disk. */
  async ended(): Promise<void> {
    await Promise.allSettled([this.#installing, this.#beginning])
    await this.#forgetPrepared()
  }
}
