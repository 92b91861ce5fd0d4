/**
 * The snapshots of this replica's own state. They are written, checked and offered to peers, and then the log is
 * compacted.
 *
 * A snapshot that does not fit on the disk is postponed, and the log before it stays.
 *
 * Invariant: compactedIndex <= persistedIndex.
 */
import {
  Batched,
  batchesOf,
  concatenated,
  doubledPause,
  encode,
  errorCode,
  release,
  toHex,
  VerificationError,
  type Clock,
  type Logger,
} from '@cipherlog/core'
import {
  entryKinds,
  mark,
  markReasons,
  sortedConfState,
  toStoredConfState,
  trailFromOf,
  type SnapshotManifest,
  type SnapshotPair,
} from '@cipherlog/format'
import type { SignedBase } from '@cipherlog/format/base'
import type { PeerHeader } from '@cipherlog/format/peer-frame'
import type { ClosedBatch, Ledger } from '@cipherlog/machine'
import { bodyPath, bundlePath, tileWidthMax } from '@cipherlog/merkle/verify'
import { snapshotsByBytesSince } from '@cipherlog/registry'
import {
  filledBytes,
  readTrailEdge,
  snapshotsKept,
  StorageFailedError,
  trailEdge,
  type BodyJudge,
  type WalRetention,
} from '@cipherlog/storage'
import type { Problem } from '../../problem.ts'
import type { TermAndConfiguration } from '../../replicator.ts'
import type { AppliedState } from '../applied-state.ts'
import { edgeAsOf, type EdgeTrail } from '../retention/edge-as-of.ts'
import { BaseSigner, type BaseSignerOptions } from './base-signer.ts'
import type { MemberStores } from './installation.ts'
import type { RaftReplicator } from '../consensus/raft-replicator.ts'
import type { DiskReserve } from '../space/disk-reserve.ts'
import { flushedBytes } from '../space/entry-purpose.ts'
import { PeerFetches } from './peer-fetches.ts'
import type { SnapshotPacer } from './snapshot-pacer.ts'
import { SnapshotServer, type SnapshotReply, type SnapshotRequest } from './snapshot-server.ts'
import { SnapshotQueue } from './snapshot-queue.ts'
import type { MemberObserver } from '../member-options.ts'

/**
 * Time for the newest cosigners to publish a checkpoint. After it the snapshot is given up, and the next one replaces
 * it.
 */
const transitionMsMax = 60_000
/** After a request for a snapshot, further requests have no effect for this time. */
const requestMs = 5_000
/**
 * A snapshot also contains the leaves of the last tile. It waits for a new tile while their size exceeds this fraction
 * of the log that the snapshot would free.
 */
const edgeShareMax = 1 / 4
/** A snapshot never waits if those leaves are smaller than this. */
const edgeBytesMin = 1024 * 1024
/** The wait after a snapshot did not fit. It doubles with each attempt, because the other replicas take one too. */
const [postponedMsMin, postponedMsMax] = [10_000, 240_000]
/** Before it asks for a snapshot to free space or to erase, a log waits this many times as long as the last one took. */
const restFactor = 4
/** A duration includes the waits for a stalled disk or archive, and their end must not be followed by a far longer rest. */
const restMsMax = 600_000
/** A peer asks every second until a majority names one digest. After this many questions, the digests probably differ. */
const disputeQueries = 20
/** A lost body in the edge may be the cause. So the edge is repaired before the peer asks for another snapshot. */
const repairQueries = 15
/** If that has not helped, some replica lacks a body that is gone, and that the others still have. */
const judgeQueries = 30

/** The frame with which a follower requests a snapshot from the leader. */
export type NewSnapshotRequest = Extract<PeerHeader, { readonly type: 'snapshotWish' }>

export interface OwnSnapshotsOptions {
  /** The peer id of this replica, in hex. */
  readonly self: string
  readonly applied: () => AppliedState
  readonly replicator: RaftReplicator
  readonly bases: BaseSignerOptions
  readonly judge: BodyJudge
  readonly stores: Pick<MemberStores, 'snapshots' | 'wal'>
  /** Whether the cosigners named in a tree of this size have taken over. Decided after `waitMs` at the latest. */
  readonly transitionPublished: (treeSize: number, waitMs: number) => Promise<boolean>
  /** How much of the log is kept for lagging peers although a snapshot covers it. */
  readonly retention: WalRetention
  readonly reserve: DiskReserve
  /** Whether this replica has no room for the next entry. */
  readonly isWaiting: () => boolean
  readonly snapshotPacer?: SnapshotPacer | undefined
  readonly send: (to: string, header: SnapshotReply | NewSnapshotRequest, bodies: readonly Uint8Array[]) => void
  readonly clock: Pick<Clock, 'monotonic'>
  readonly logger: Logger
  readonly observer: Pick<MemberObserver, 'snapshotTaken' | 'compacted'>
  readonly onFatal: (error: unknown) => void
}

/** A snapshot that fell due, with the state as it was then. */
interface DueSnapshot {
  readonly taken: ReturnType<Ledger['snapshot']>
  /** Its last leaves as they were then. */
  readonly trail: EdgeTrail
  readonly raft: TermAndConfiguration
  readonly signer: BaseSigner
  /** The expired records that its pairs have left out so far. */
  readonly expired: { count: number }
}

/** Ends the stream of a snapshot that would fill the disk. */
class NoRoom extends Error {}

export class OwnSnapshots {
  readonly #options: OwnSnapshotsOptions
  readonly #queue: SnapshotQueue<DueSnapshot>
  readonly #server: SnapshotServer
  readonly fetches: PeerFetches
  /** Index up to which state and trail are durable. */
  #persistedIndex: number
  #compacting: Promise<void> | undefined
  /** Index of the newest snapshot that left out no expired record. */
  #indexWithoutExpired: number | undefined
  #requestedAt = -Infinity
  #restsUntil = -Infinity
  /** Also counts the other work of an erasure, which must not delay a snapshot that frees space. */
  #erasureRestsUntil = -Infinity
  /** Whether the newest snapshot must be replaced. */
  #isOutdated = false
  /** Set while the newest snapshot that fell due did not fit. */
  #postponed: { readonly until: number; readonly waitMs: number; readonly freeBytes: number } | undefined
  /** Set if damaged leaves spoilt the newest snapshot. A lagging peer needs one of a majority, so it is repeated. */
  #failed: { readonly until: number; readonly waitMs: number } | undefined
  /** The questions for digests since the last download, and the first leaf of the edge at that time. */
  #queries = { count: 0, edgeFrom: 0 }
  /** The digest of an old snapshot that is kept only because a peer is fetching it. */
  #keptForPeer: Uint8Array | undefined
  #stopped = false
  /** Callers that wait for the end of the current write. */
  #waiting = 0

  constructor(options: OwnSnapshotsOptions) {
    this.#options = options
    const { applied, stores, send, logger, onFatal } = options
    const { ledger } = applied()
    this.#persistedIndex = ledger.appliedIndex
    this.#server = new SnapshotServer({
      group: ledger.group,
      snapshots: stores.snapshots,
      send,
      logger,
      onDamaged: () => this.renew(),
      onFatal,
    })
    this.fetches = new PeerFetches(stores.snapshots, options.clock)
    this.#queue = new SnapshotQueue({
      write: (due) => this.#write(due),
      leaveOut: ({ taken }) => release(taken.pairs),
      onError: (error) => {
        if (this.#stopped) return
        if (errorCode(error) !== 'ERR_UNAVAILABLE') return onFatal(error)
        const waitMs = doubledPause(this.#failed?.waitMs ?? requestMs / 2, postponedMsMax)
        this.#failed = { until: options.clock.monotonic() + waitMs, waitMs }
      },
    })
  }

  /** A peer asks for a snapshot. */
  receive(from: string, request: SnapshotRequest): void {
    const edgeFrom = trailFromOf(this.#options.applied().ledger.treeSize)
    const count = edgeFrom === this.#queries.edgeFrom ? this.#queries.count : 0
    this.#queries = { count: request.type === 'snapshotQuery' ? count + 1 : 0, edgeFrom }
    if (this.#queries.count === repairQueries)
      this.#options.applied().trail.damaged(edgeFrom, new Error('The snapshots of the replicas may differ.'))
    if (request.type === 'chunkRequest' && request.chunk !== undefined)
      this.fetches.requested(from, request.digest, request.chunk)
    this.#server.receive(from, request)
  }

  /** Asks again for a snapshot that did not fit, has failed, or must be renewed. Removes one that a peer no longer fetches. */
  tick(): void {
    // An idle log takes no further snapshot, so nothing else would remove it.
    const isAbandoned = this.#keptForPeer !== undefined && !this.fetches.isInUse(this.#keptForPeer)
    if (isAbandoned && !this.#stopped && !this.#queue.isBusy) this.#prune().catch(this.#options.onFatal)
    const isFailedDue = this.#failed !== undefined && this.#options.clock.monotonic() >= this.#failed.until
    if (this.#postponed !== undefined || this.#isOutdated || isFailedDue)
      this.request(true).catch(this.#options.onFatal)
  }

  /** Repeats a failed snapshot as soon as its leaves are repaired, because a decaying disk damages them again during a pause. */
  repaired(tile: number): void {
    const isEdge = tile * tileWidthMax === trailFromOf(this.#options.applied().ledger.treeSize)
    if (isEdge && this.#failed !== undefined) this.#failed = { ...this.#failed, until: -Infinity }
  }

  /** Takes a snapshot soon, because the newest one is damaged, or holds bodies that were dropped from the trail. */
  renew(): void {
    this.#isOutdated = true
  }

  /** The signed digests of the newest snapshots, oldest first. */
  get statements(): readonly SignedBase[] {
    return this.#options.bases.statements.read() ?? []
  }

  /** Size of the tree at the oldest snapshot that is kept; 0: there is none. */
  get oldestTreeSize(): number {
    return this.#options.stores.snapshots.list().at(-1)?.manifest.treeSize ?? 0
  }

  /** Whether the state is known to have had no expired record at the newest snapshot. */
  get foundNoneExpired(): boolean {
    const [newest] = this.#options.stores.snapshots.list()
    return newest !== undefined && newest.manifest.index === this.#indexWithoutExpired
  }

  /** Bytes of the log that are kept until there is a newer snapshot. */
  get neededLogBytes(): number {
    const { stores, applied } = this.#options
    return stores.wal.bytesAbove(applied().ledger.group, this.#coveredIndex)
  }

  /** Bytes that the trail may still write for the entries in the log. */
  get unwrittenTrailBytes(): number {
    const { stores, applied } = this.#options
    const { group, treeSize } = applied().ledger
    return flushedBytes(stores.wal.bytesAbove(group, this.#persistedIndex), treeSize)
  }

  /**
   * Makes every replica of the log take a snapshot now. A follower asks the leader for it.
   * @param isNeeded - take it whatever it costs.
   * @returns false if no snapshot is possible now.
   */
  async request(isNeeded = false): Promise<boolean> {
    const { applied, replicator, clock, send } = this.#options
    const { ledger } = applied()
    const { leaderId } = replicator.status()
    // The mark would not reach this replica, so the others would take one snapshot after the other in vain.
    if (this.#options.isWaiting()) return false
    const isEarly = this.#queue.isBusy || this.#isPostponed || clock.monotonic() < this.#requestedAt + requestMs
    if (isEarly || leaderId === undefined || ledger.registry.rulesVersion < snapshotsByBytesSince) return false
    if (!isNeeded && (await this.#edgeBytes()) > Math.max(edgeBytesMin, this.neededLogBytes * edgeShareMax))
      return false
    this.#requestedAt = clock.monotonic()
    if (replicator.leadingSince() === undefined) send(leaderId, { type: 'snapshotWish', group: ledger.group }, [])
    // Not awaited: without a quorum the mark has no outcome, and a node that stops waits for this call.
    else void replicator.propose(entryKinds.mark, encode(mark, { reason: markReasons.snapshot }))
    return true
  }

  /** As {@link OwnSnapshots.request}, unless the log still rests from its last snapshot, which any replica may have requested. */
  async requestIfRested(): Promise<boolean> {
    return this.#options.clock.monotonic() >= this.#erasureRestsUntil && this.request(true)
  }

  /**
   * Lengthens the rest of erasures for other work that went with the last snapshot. That work may itself have used up a part of the rest.
   * @returns the monotonic time at which the rest ends.
   */
  restAfter(workMs: number): number {
    const now = this.#options.clock.monotonic()
    const from = Math.max(this.#erasureRestsUntil, now - workMs)
    return (this.#erasureRestsUntil = Math.min(from + (restFactor + 1) * workMs, now + restMsMax))
  }

  get #isPostponed(): boolean {
    const { reserve, clock } = this.#options
    const postponed = this.#postponed
    if (postponed === undefined || clock.monotonic() >= postponed.until) return false
    return reserve.freeBytes <= 2 * postponed.freeBytes
  }

  problems(): readonly Problem[] {
    if (this.#postponed === undefined) return []
    const says = 'the disk of this replica has no room for a snapshot, so its log grows and erasures cannot finish'
    const action = 'free up space or give it a larger disk'
    return [{ code: 'disk-full-soon', severity: 'warning', subject: `replica ${this.#options.self}`, says, action }]
  }

  /**
   * Frees space: keeps only one snapshot, and asks for a newer one if that lets the log or the leaves of the last snapshot go.
   */
  async shrink(): Promise<void> {
    const { applied, stores, reserve, clock } = this.#options
    // A snapshot that is being written is listed before it is checked.
    if (this.#stopped || this.#queue.isBusy) return
    if (stores.snapshots.list().length > 1) await this.#prune(1)
    if (clock.monotonic() < this.#restsUntil) return
    const newestSize = stores.snapshots.list()[0]?.manifest.treeSize ?? 1
    const hasNewTile = trailFromOf(applied().ledger.treeSize) > trailFromOf(newestSize)
    if (hasNewTile || this.neededLogBytes > reserve.worthwhileBytes) await this.request(hasNewTile)
  }

  /** The size of the leaves that a snapshot would contain, as far as they are on the disk. */
  async #edgeBytes(): Promise<number> {
    const { trail } = this.#options.applied()
    const tile = trailFromOf(trail.size) / tileWidthMax
    try {
      const files = await Promise.all([bundlePath(tile), bodyPath(tile)].map((path) => trail.file(path)))
      return files.reduce((sum, file) => sum + (file?.size ?? 0), 0)
    } catch (error) {
      // The snapshot of a peer is replacing the trail and the log, or a repair comes first. So none is wanted now.
      if (['ERR_STORAGE_CLOSED', 'ERR_UNAVAILABLE'].includes(errorCode(error) ?? '')) return Infinity
      throw error
    }
  }

  /** A batch was closed, and the next entry is not applied yet. */
  batchClosed(closed: ClosedBatch): void {
    if (closed.snapshotDue || this.#lacksBeginning()) this.#take(closed)
  }

  /**
   * The log of a restored cluster, or of a group, begins with a state that no entry contains. Until there is a
   * snapshot, a replica that lost its trail or state could not start again. So the first batch record makes one.
   */
  #lacksBeginning(): boolean {
    const { applied, stores } = this.#options
    const isIdle = !this.#queue.isBusy && !this.#isPostponed
    return applied().ledger.generation > 0 && isIdle && stores.snapshots.list().length === 0
  }

  #take(closed: ClosedBatch): void {
    const { applied, replicator } = this.#options
    const { ledger, trail } = applied()
    // A newer snapshot from a peer is replacing the state and the log.
    if (replicator.isRecovering || ledger.appliedIndex < replicator.status().compactedIndex) return
    const expired = { count: 0 }
    // A consistent view: entries that are applied while it is read do not change it.
    const taken = ledger.snapshot(closed, () => expired.count++)
    // The first batch of a restored cluster comes before all entries, but a snapshot must name an entry. So the next
    // batch takes it.
    if (taken.index === 0) return void release(taken.pairs)
    const isDisputed = this.#queries.count >= disputeQueries && this.#queries.edgeFrom === trailFromOf(taken.treeSize)
    const judge = isDisputed && this.#queries.count >= judgeQueries ? this.#options.judge : undefined
    this.#queue.add({
      taken,
      expired,
      signer: new BaseSigner(this.#options.bases, ledger, taken.rootHash),
      trail: edgeAsOf(trail, ledger, taken.treeSize, isDisputed, judge),
      raft: replicator.configurationAt(taken.index),
    })
  }

  async #write({ taken, expired, signer, trail, raft: { term, configuration } }: DueSnapshot): Promise<void> {
    const { stores, replicator, transitionPublished, clock, logger, observer } = this.#options
    // A replica that begins with the snapshot needs the checkpoint of the newest cosigners, and a lagging replica may
    // still have to sign it. Until it is published, the previous snapshot and the log after it are kept instead.
    if (!(await transitionPublished(taken.treeSize, transitionMsMax))) return release(taken.pairs)
    const start = clock.monotonic()
    this.#isOutdated = false
    // A damaged state is rebuilt from a snapshot, so the damage must not enter one.
    const files = this.#options.applied().state.scrub?.()
    if (files !== undefined) for await (const _ of files);
    const { pairs, ...head } = taken
    const confState = sortedConfState(toStoredConfState(configuration))
    const turn = Math.max(0, configuration.voters.toSorted().indexOf(this.#options.self))
    const stream = this.#paced(concatenated([trailEdge(trail, head.treeSize), pairs]), turn)
    const written = await stores.snapshots
      .write({ ...head, term, confState }, new Batched(this.#whileThereIsRoom(stream, signer)))
      .catch((error: unknown) => {
        if (!(error instanceof NoRoom || (error instanceof StorageFailedError && error.problem === 'full'))) throw error
      })
      .finally(() => release(pairs))
    if (written === undefined) return this.#postpone(head.index)
    this.#postponed = undefined
    const { digest, manifest } = written
    if (expired.count === 0) this.#indexWithoutExpired = head.index
    await this.#check(manifest, digest)
    this.#failed = undefined
    const durationMs = clock.monotonic() - start
    this.#restsUntil = this.#erasureRestsUntil = clock.monotonic() + Math.min(restFactor * durationMs, restMsMax)
    logger.info({ index: head.index, digest: toHex(digest), bytes: manifest.bytes, durationMs }, 'a snapshot was taken')
    observer.snapshotTaken(manifest.bytes, durationMs)
    this.#server.made(head.index, digest)
    if (this.#stopped) return
    replicator.offerSnapshot({ index: head.index, digest })
    await this.#prune()
    void this.compact()
    await signer.sign()
  }

  /** The size of a snapshot is known only once it is written. */
  async *#whileThereIsRoom(
    pairs: AsyncIterable<SnapshotPair>,
    signer: BaseSigner,
  ): AsyncGenerator<readonly SnapshotPair[]> {
    const claim = this.#options.reserve.beginFile()
    for await (const batch of batchesOf(pairs)) {
      let bytes = 0
      for (const [key, value] of batch) bytes += key.length + filledBytes(value)
      if (!claim(bytes)) throw new NoRoom()
      signer.add(batch)
      yield batch
    }
  }

  async #postpone(index: number): Promise<void> {
    const { reserve, clock, logger } = this.#options
    const { freeBytes } = reserve
    const waitMs = Math.max(postponedMsMin, doubledPause(this.#postponed?.waitMs ?? 0, postponedMsMax))
    this.#postponed = { until: clock.monotonic() + waitMs, waitMs, freeBytes }
    logger.warn({ index, freeBytes }, 'a snapshot does not fit on the disk and is postponed: free up space')
    if (!this.#stopped) await this.#prune(1)
  }

  #paced(pairs: AsyncIterable<SnapshotPair>, turn?: number): AsyncIterable<SnapshotPair> {
    return this.#options.snapshotPacer?.paced(pairs, () => this.#stopped || this.#waiting > 0, turn) ?? pairs
  }

  /**
   * Checks a snapshot after it was written. A snapshot with damaged bytes of this trail would be offered to others, and
   * could be the only state from which this replica can start.
   */
  async #check(manifest: SnapshotManifest, digest: Uint8Array): Promise<void> {
    const { snapshots } = this.#options.stores
    try {
      await readTrailEdge(manifest, this.#paced(snapshots.pairs(digest)))
    } catch (cause) {
      if (!(cause instanceof VerificationError)) throw cause
      await snapshots.remove(digest)
      throw this.#options.applied().trail.damaged(manifest.treeSize - 1, cause)
    }
  }

  /** State and trail are durable up to `index`. */
  persisted(index: number): void {
    this.#persistedIndex = index
    void this.compact()
  }

  /** Called when a peer's snapshot at `index` has replaced the state. */
  async installed(index: number): Promise<void> {
    this.#persistedIndex = index
    this.#postponed = undefined
    const snapshot = this.#options.stores.snapshots.list().find(({ manifest }) => manifest.index === index)
    if (snapshot !== undefined) this.#server.made(index, snapshot.digest)
    await this.#prune()
  }

  /**
   * Keeps one snapshot that the persisted state has reached: a restart reads the first configuration of the log from
   * it. Unless space is short, it also keeps one that a peer is fetching, because a slow peer would otherwise start over
   * again and again. An erasure removes that one all the same.
   */
  async #prune(keep = snapshotsKept): Promise<void> {
    const { snapshots } = this.#options.stores
    const reached = snapshots.list().findIndex(({ manifest }) => manifest.index <= this.#persistedIndex)
    const kept = Math.max(keep, reached + 1)
    const older = snapshots.list().slice(kept)
    const fetched = keep < snapshotsKept ? undefined : older.find(({ digest }) => this.fetches.isNeeded(digest))
    this.#keptForPeer = fetched?.digest
    if (fetched === undefined) return snapshots.prune(kept)
    await Promise.all(older.filter((each) => each !== fetched).map(({ digest }) => snapshots.remove(digest)))
  }

  /** Last entry that the newest snapshot and the durable state contain. */
  get #coveredIndex(): number {
    const { stores, replicator } = this.#options
    // A restart needs a snapshot between the beginning of the log and the persisted state.
    const reached = stores.snapshots.list().find(({ manifest }) => manifest.index <= this.#persistedIndex)
    return Math.min(replicator.status().snapshotIndex, reached?.manifest.index ?? 0)
  }

  /** Removes covered entries from the log, by default except those kept for lagging peers. */
  compact({ keepsForPeers = true } = {}): Promise<void> {
    const { stores, replicator, retention, applied, observer, onFatal } = this.#options
    if (this.#stopped || replicator.isRecovering || this.#compacting !== undefined)
      return this.#compacting ?? Promise.resolve()
    const { compactedIndex } = replicator.status()
    const upTo = this.#coveredIndex
    if (upTo <= compactedIndex) return Promise.resolve()
    const { group, generation } = applied().ledger
    // A restored log continues from a state that no entry holds. Without its first entry, a new replica is sent a snapshot.
    const index = keepsForPeers
      ? Math.max(Math.sign(generation), stores.wal.compactionIndex(group, upTo, retention))
      : upTo
    if (index <= compactedIndex) return Promise.resolve()
    this.#compacting = replicator
      .compactTo(index)
      .then((compacted) => observer.compacted(compacted))
      .catch(onFatal)
      .finally(() => {
        this.#compacting = undefined
      })
    return this.#compacting
  }

  /** Resolves once no snapshot is being written. Waiting snapshots are dropped. */
  async idle(): Promise<void> {
    this.#waiting++
    await this.#queue.end().finally(() => this.#waiting--)
  }

  /** Stops offering snapshots and compacting the log. */
  stop(): void {
    this.#stopped = true
  }

  /** Resolves when the disk is not used any more. */
  async ended(): Promise<void> {
    await Promise.allSettled([this.#queue.end(), this.#compacting])
  }
}
