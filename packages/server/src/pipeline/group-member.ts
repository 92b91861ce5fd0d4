/**
 * One replica's part in one group. It creates the parts of the pipeline, joins them, and passes each frame of a peer to
 * the part that handles it. It does no I/O of its own.
 *
 * Invariant: compactedIndex <= persistedIndex <= appliedIndex <= min(commitIndex, durableIndex).
 */
import { errorCode, fromHex, toHex, type TimedClock, type Logger } from '@cipherlog/core'
import { entryKinds, type NodeKeys } from '@cipherlog/format'
import { splitPayloads } from '@cipherlog/format/peer-frame'
import { type Ledger, readMemberAddresses, type LedgerOptions } from '@cipherlog/machine'
import { membershipKind, type RaftConfig } from '@cipherlog/raft'
import {
  type StateLocation,
  type StateStore,
  type TrailSource,
  type TrailStore,
  type WalRetention,
} from '@cipherlog/storage'
import { type Configuration, type ReplicaAddress } from '../replicator.ts'
import { toPeerHeader, toRaftMessage } from './consensus/peer-messages.ts'
import { type ErasuresAnswer, type MembershipState } from '../node-api.ts'
import { type Problem } from '../problem.ts'
import { type AppliedState } from './applied-state.ts'
import { ClusterControl } from './membership/cluster-control.ts'
import { type GroupEndpoint, type GroupHeader } from './groups/group-router.ts'
import { coreStart, openStores, emptyRaftState, type MemberStores } from './snapshots/installation.ts'
import { payloadAnswer } from './repair/payload-answer.ts'
import { GroupMove } from './membership/group-move.ts'
import { LagMonitor } from './membership/lag-monitor.ts'
import { Members } from './membership/members.ts'
import { OwnSnapshots } from './snapshots/own-snapshots.ts'
import { type SnapshotPauses } from './snapshots/snapshot-pauses.ts'
import { PayloadRepair, type EntryName } from './repair/payload-repair.ts'
import { type CosigningMessage } from './publish/publisher.ts'
import { PublishingMonitor } from './publish/publishing-monitor.ts'
import { RaftReplicator } from './consensus/raft-replicator.ts'
import { readRaftState } from './consensus/raft-state.ts'
import { Recovery } from './repair/recovery.ts'
import { Eraser, inMemoryErasureMarker } from './erase/eraser.ts'
import { erasuresAnswer } from './erase/statement.ts'
import { Replica, type ReplicaOptions } from './replica.ts'
import { RootSync } from './root/root-sync.ts'
import { type Resumed } from './publish/publication.ts'
import { type TrailsByGeneration } from './read/ended-logs.ts'
import { droppedIn } from './read/trail-leaves.ts'
import { fetchedTrail, type TrailHolders } from './read/fetched-trail.ts'
import { type MemberInfo } from './replica-status.ts'
import { SnapshotInstaller } from './snapshots/snapshot-installer.ts'
import { type SnapshotProblem } from './snapshots/snapshot-fetcher.ts'
import { olderTreesOf } from './repair/older-trails.ts'
import { cleanUpState } from './groups/range-cleanup.ts'
import { TrailExchange } from './repair/trail-exchange.ts'
import { Backfill } from './repair/backfill.ts'
import { resumedWith } from './publish/transition-notes.ts'

/** Long enough that the first candidate has its votes before the next one asks. */
const campaignMsMax = 300

/** Events of a member, for metrics. */
export interface MemberObserver {
  snapshotTaken(bytes: number, durationMs: number): void
  snapshotInstalled(): void
  snapshotProblem(problem: SnapshotProblem): void
  snapshotChunk(bytes: number): void
  payloadRepaired(bytes: number): void
  compacted(index: number): void
  trailFrom(leaf: number): void
  configuration(configuration: Configuration): void
  appended(bytes: number, durationMs: number): void
}

type PassedOn = Pick<
  ReplicaOptions,
  | 'verifier'
  | 'observer'
  | 'crossCheck'
  | 'admit'
  | 'idleMarkMs'
  | 'marksOfNode'
  | 'pendingProposalsMax'
  | 'unappliedCostMsMax'
  | 'applyMarker'
  | 'votersSupport'
  | 'version'
  | 'onMembersChanged'
  | 'root'
>

export interface GroupMemberOptions extends PassedOn {
  readonly keys: NodeKeys
  readonly signedGenesis: Uint8Array
  readonly ledgerOptions: LedgerOptions
  readonly stores: MemberStores
  readonly raft: Omit<RaftConfig, 'id' | 'initialTimeMs' | 'maxClockErrorMs'>
  readonly tickMs: number
  readonly clock: TimedClock
  readonly logger: Logger
  readonly memberObserver: MemberObserver
  /** The members that the host knows, this replica included. */
  readonly members: () => readonly Omit<MemberInfo, 'trailFrom'>[]
  /** @returns false if the frame was dropped. */
  readonly send: (to: string, header: GroupHeader, bodies: readonly Uint8Array[]) => boolean
  readonly connected: (peerId: string) => boolean
  /** Bytes of a snapshot that are fetched in a second, at most. */
  readonly snapshotBytesPerSecond: number
  /** Log that is kept for lagging peers although a snapshot covers it. */
  readonly retention: WalRetention
  /** Shared by the logs of a node. Default: snapshots never pause. */
  readonly snapshotPauses?: SnapshotPauses
  /** Called once. From then on the replica answers, signs and writes nothing. */
  readonly onFatal: (error: unknown) => void
}

export class GroupMember implements GroupEndpoint {
  readonly #options: GroupMemberOptions
  readonly #members: Members
  readonly #replicator: RaftReplicator
  readonly #repair: PayloadRepair
  readonly #recovery: Recovery
  readonly #ownSnapshots: OwnSnapshots
  readonly #installer: SnapshotInstaller
  readonly #exchange: TrailExchange
  readonly #background: {
    readonly filling: Backfill
    readonly publishing: PublishingMonitor
    readonly lag: LagMonitor
    readonly eraser: Eraser
    /** The members of this node, whose erasures can concern this log. */
    neighbours?: () => readonly GroupMember[]
  }
  readonly cluster: ClusterControl
  #applied: AppliedState
  /** Answers from the applied state. After a snapshot a new replica object answers, once the log goes on from there. */
  #replica: Replica
  /** Lets a group follow the root log; undefined for the root log itself. */
  readonly #rootSync: RootSync | undefined
  /** Of the root log: groups, in hex, whose newest checkpoint is to be recorded soon, because somebody waits for it. */
  readonly requestedRecords = new Set<string>()
  #phase: 'open' | 'running' | 'stopped' = 'open'

  private constructor(
    options: GroupMemberOptions,
    parts: {
      readonly replicator: RaftReplicator
      readonly repair: PayloadRepair
      readonly applied: AppliedState
      readonly resumed: Resumed
      readonly addresses: readonly ReplicaAddress[]
    },
  ) {
    this.#options = options
    const { replicator, repair, applied, addresses } = parts
    this.#replicator = replicator
    this.#repair = repair
    this.#applied = applied
    const { keys, logger, stores, memberObserver, send, connected, clock } = options
    const { olderTrails } = stores
    const { group } = applied.ledger
    const shared = { group, logger, onFatal: (error: unknown): void => this.fail(error) }
    const selfId = toHex(keys.peerId)
    this.#members = new Members({ selfId, replicator, addresses, connected, logger })
    this.#exchange = new TrailExchange({
      ...shared,
      trail: (generation) => (generation === undefined ? this.#applied.trail : olderTrails?.get(generation)),
      // Others may have dropped what has fallen out of its namespace.
      erased: (leaf, bundle, body) => droppedIn(this.ledger, leaf, bundle, body),
      send,
    })
    const filling = new Backfill({
      ...shared,
      trail: () => this.#applied.trail,
      olderTrails,
      olderTrees: () => (options.root === undefined ? olderTreesOf(this.ledger.registry) : []),
      ...this.#holders,
      onFilled: (trailFrom) => {
        memberObserver.trailFrom(trailFrom)
        this.#sayStatusToAll()
      },
    })
    this.#ownSnapshots = new OwnSnapshots({
      ...options,
      ...shared,
      applied: () => this.#applied,
      replicator,
      transitionPublished: (treeSize, waitMs) => this.#replica.transitionPublished(treeSize, waitMs),
      observer: memberObserver,
    })
    this.#installer = new SnapshotInstaller({
      ...options,
      ...shared,
      cluster: applied.ledger.registry.cluster,
      members: this.#members,
      applied: () => this.#applied,
      send: (to, request) => send(to, request, []),
      bytesPerSecond: options.snapshotBytesPerSecond,
      onProblem: (problem) => memberObserver.snapshotProblem(problem),
      onChunk: (bytes) => memberObserver.snapshotChunk(bytes),
      trailOf: (peer) => this.#exchange.source(peer),
      leave: async () => {
        await this.#replica.stop()
        await Promise.allSettled([
          this.#ownSnapshots.idle(),
          this.#background.filling.idle(),
          this.#background.publishing.idle(),
        ])
      },
      enter: (next) => {
        this.#applied = next
      },
      begin: (index) => this.#beginFromSnapshot(index),
    })
    replicator.onSnapshotOffer(this.#installer)
    const publishing = new PublishingMonitor({
      ...shared,
      self: keys.peerId,
      replica: () => this.#replica,
      ledger: () => this.ledger,
      trail: () => this.#applied.trail,
      joinNotes: stores.joinNotes,
      monotonic: () => clock.monotonic(),
    })
    const eraser = new Eraser({
      ...shared,
      applied: () => this.#applied,
      olderTrails: () => this.olderTrails,
      publishedSize: () => this.#replica.status().publishedSize,
      snapshots: stores.snapshots,
      wantSnapshot: () => this.#ownSnapshots.request(true),
      dropLog: async (index) => {
        if (replicator.isRecovering) return false
        await this.#ownSnapshots.compact()
        await replicator.compactTo(index)
        return stores.wal.purge()
      },
      marker: stores.erasureMarker ?? inMemoryErasureMarker(),
    })
    const lag = new LagMonitor({ status: () => this.#replica.status(), monotonic: () => clock.monotonic() })
    this.#background = { filling, publishing, lag, eraser }
    this.cluster = new ClusterControl({
      selfId,
      replicator,
      ledger: () => this.ledger,
      status: () => this.#replica.status(),
      trailFromOf: (peerId) => this.trailFromOf(peerId),
      clock,
    })
    this.#rootSync =
      options.root &&
      new RootSync({
        ledger: () => this.ledger,
        root: options.root,
        move: new GroupMove({ replicator, addressOf: (peerId) => options.root?.addressOf(peerId), clock }),
        isLeader: () => replicator.leadingSince() !== undefined,
        // The root log waits for an answer until it is published.
        propose: (proposal) => this.#replica.propose({ ...proposal, receipt: proposal.kind !== entryKinds.registry }),
        admit: options.admit,
        clock,
        logger,
      })
    this.#recovery = new Recovery({
      ...shared,
      selfId,
      stores,
      ledger: () => this.ledger,
      replicator,
      repair,
      peers: () => this.#members.connected(),
      send: (to, header, bodies) => void send(to, header, bodies),
      install: (meta, from) => this.#installer.installInDoubt(meta, from),
      random: options.raft.random,
    })
    replicator.onConfigurationChange((configuration, index, named) => {
      this.#members.configured(configuration, index, named)
      memberObserver.configuration(configuration)
      options.onMembersChanged()
    })
    this.#replica = this.#createReplica(parts.resumed)
    memberObserver.configuration(replicator.status().configuration)
    memberObserver.trailFrom(applied.trail.trailFrom)
  }

  /**
   * Opens the group on its disk, and finishes an installation that a crash interrupted. Does not start it.
   * @throws CipherlogError `ERR_WAL_LOST`, `ERR_SNAPSHOT_LOST`, `ERR_RULES_UNKNOWN`, `ERR_TRAIL_*`; {@link
   *   InvariantViolation} if the disk contradicts itself.
   */
  static async open(options: GroupMemberOptions): Promise<GroupMember> {
    const { stores, keys, raft, clock, logger, memberObserver } = options
    const { wal } = stores
    const { state, ledger, trail, created, contents, isCertain } = await openStores(stores, options)
    // The core must know every change of membership before it can take part.
    const recovering = !isCertain || stores.contents.holes.some(({ kind }) => kind === membershipKind)
    const { genesis } = ledger.registry
    const repair = new PayloadRepair({
      group: ledger.group,
      wal,
      peers: () => member.#members.connected(),
      request: (to, entries) =>
        options.send(to, { type: 'payloadRequest', group: ledger.group, entries: [...entries] }, []),
      logger,
      onRepaired: (bytes) => memberObserver.payloadRepaired(bytes),
      onFatal: (error) => member.fail(error),
    })
    const start = coreStart(stores, contents, ledger)
    const replicator: RaftReplicator = new RaftReplicator({
      config: {
        ...raft,
        id: toHex(keys.peerId),
        maxClockErrorMs: genesis.limits.maxClockErrorMs,
        initialTimeMs: ledger.registry.startedAt,
      },
      recovering,
      state: recovering
        ? emptyRaftState(ledger, start.confState)
        : await readRaftState({ group: ledger.group, wal, contents, applied: ledger.appliedIndex, ...start }),
      group: ledger.group,
      wal,
      clock,
      logger,
      send: (to, message, payloads) => void options.send(to, toPeerHeader(message, ledger.group), payloads),
      declineSnapshot: (to, index) =>
        void options.send(to, { type: 'snapshotStatus', group: ledger.group, index, ok: false }, []),
      filled: (index) => repair.filled(index),
      onAppended: (bytes, durationMs) => memberObserver.appended(bytes, durationMs),
      onFatal: (error) => member.fail(error),
    })
    const member: GroupMember = new GroupMember(options, {
      replicator,
      repair,
      applied: { state, ledger, trail },
      resumed: await resumedWith(trail, ledger.origin, stores.joinNotes.read()),
      addresses: await readMemberAddresses(state),
    })
    if (created === undefined) {
      const newest = await member.#replica.resume()
      // A replica that lacks the data of a group can only begin with a snapshot.
      if (options.root !== undefined && stores.snapshots.list().length === 0) member.#ownSnapshots.batchClosed(newest)
    } else member.#replica.begin(created.leaf, created.closed)
    return member
  }

  /** The replica object that answers clients now. It changes when a snapshot is installed. */
  get replica(): Replica {
    return this.#replica
  }

  /** The trail now. It changes when a snapshot is installed. */
  get trail(): TrailStore {
    return this.#applied.trail
  }

  /** The trail now. Leaves that are missing here are fetched when they are read. */
  get wholeTrail(): TrailStore {
    return fetchedTrail(() => this.#applied.trail, this.#holders)
  }

  /** Files of the trail of another member. */
  trailOf(peerId: string): TrailSource {
    return this.#exchange.source(peerId)
  }

  /** Nodes that have leaves of this log. Those of a group may have left it since. */
  get #holders(): TrailHolders {
    return {
      peers: () => (this.#rootSync === undefined ? this.#members.connected() : this.#members.withTrail()),
      trailFromOf: (peer) => this.#members.trailFromOf(peer),
      source: (peer, generation) => this.#exchange.source(peer, generation),
    }
  }

  /** Trails of the logs before this one, by generation. */
  get olderTrails(): TrailsByGeneration {
    return this.#options.stores.olderTrails ?? new Map()
  }

  /** How far the erasures of this log are on this disk. */
  erasures(): ErasuresAnswer {
    const { keys, clock } = this.#options
    return erasuresAnswer(this.#background.eraser.progress, { ledger: this.ledger, keys, now: clock.now() })
  }

  /** As {@link Eraser.forget}. */
  forget(leaf: number): Promise<boolean> {
    return this.#background.eraser.forget(leaf)
  }

  get ownSnapshots(): OwnSnapshots {
    return this.#ownSnapshots
  }

  /** Bytes of the newest snapshot: what a new member fetches before it can vote. 0: there is none yet. */
  get stateBytes(): number {
    return this.#options.stores.snapshots.list()[0]?.manifest.bytes ?? 0
  }

  /** Entry up to which the newest snapshot reaches; 0 if there is none. */
  get snapshotIndex(): number {
    return this.#options.stores.snapshots.list()[0]?.manifest.index ?? 0
  }

  /** The state, only to be read. */
  get state(): Pick<StateStore, 'get' | 'iterate'> {
    return this.#applied.state
  }

  /** Copies the state as of the last batch record that is durable. */
  copyStateTo(place: StateLocation): Promise<void> {
    return this.#applied.state.copyTo(place)
  }

  /**
   * Deletes what the state holds of other groups' data, slowly. To be called once all successors are durable here.
   * @returns the number of deleted keys.
   */
  cleanUpState(): Promise<number> {
    const { ledger, state } = this.#applied
    const replica = this.#replica
    return cleanUpState({
      ledger,
      state,
      persist: () => replica.persist(),
      clock: this.#options.clock,
      stopped: () => this.#isStopped || this.#installer.isReplacing || state !== this.#applied.state,
    })
  }

  /** Whether it still copies the values of a group with which it was merged. */
  get isCopying(): boolean {
    return this.#applied.state.isTakingOver
  }

  get #isStopped(): boolean {
    return this.#phase === 'stopped'
  }

  get replicator(): RaftReplicator {
    return this.#replicator
  }

  get ledger(): Ledger {
    return this.#applied.ledger
  }

  problems(): readonly Problem[] {
    const { publishing, lag } = this.#background
    return [...this.#replica.problems(), ...publishing.problems(), ...lag.problems()]
  }

  /** Lets this replica withhold what the other logs of its node have erased in ended logs. */
  joinNode(members: () => readonly GroupMember[]): void {
    this.#background.neighbours = members
  }

  /** Addresses that the log names. */
  get addresses(): ReadonlyMap<string, ReplicaAddress> {
    return this.#members.addresses
  }

  /** First leaf of a member's trail: as the member claims, or as it is for this replica. */
  trailFromOf(peerId: string): number | undefined {
    return peerId === this.#members.selfId ? this.#applied.trail.trailFrom : this.#members.trailFromOf(peerId)
  }

  get membership(): MembershipState {
    return this.#members.membership
  }

  // --- from start to stop ---

  start(): void {
    this.#phase = 'running'
    void this.#replica.run()
    this.#recovery.start()
    this.#electSoon()
  }

  /** Advances all timers by one tick. */
  tick(): void {
    if (this.#isStopped) return
    this.#replicator.tick()
    this.#recovery.tick()
    this.#repair.tick()
    this.#installer.tick()
    this.#exchange.tick()
    if (this.#phase !== 'running' || this.#installer.isReplacing) return
    this.#rootSync?.tick()
    this.#options.snapshotPauses?.watch(this.#applied.ledger.role)
    this.#background.filling.tick()
    this.#background.publishing.tick()
    this.#background.lag.tick()
    this.#background.eraser.tick()
  }

  /** Ends everything at once. */
  halt(): void {
    this.#phase = 'stopped'
    this.#replica.halt()
    this.#endWork()
  }

  /** Halts and reports a fault, which may be one outside this group. Later faults follow from it and are not reported. */
  fail(error: unknown): void {
    if (this.#isStopped) return
    this.halt()
    this.#options.onFatal(error)
  }

  /** Resolves when no write is under way. */
  async stop(): Promise<void> {
    this.#phase = 'stopped'
    this.#endWork()
    await this.#replica.stop()
    const { filling, publishing, eraser } = this.#background
    await Promise.allSettled([this.#ownSnapshots.ended(), filling.idle(), publishing.idle(), eraser.idle()])
    await this.#installer.ended()
    await this.#applied.trail.close()
    await this.#applied.state.close()
  }

  #endWork(): void {
    const { filling, eraser } = this.#background
    const parts = [this.#recovery, this.#replicator, this.#repair, this.#installer, this.#exchange, this.#ownSnapshots]
    for (const part of [...parts, filling, eraser]) part.stop()
  }

  #createReplica(resumed: Resumed): Replica {
    const { stores, members, root } = this.#options
    const { ledger, trail } = this.#applied
    return new Replica(
      {
        ...this.#options,
        ...this.#applied,
        // A group can have lost all members that had its first leaves.
        trail: root === undefined ? trail : fetchedTrail(() => trail, this.#holders),
        admit: this.#rootSync?.admit ?? this.#options.admit,
        replicator: this.#replicator,
        signedHead: stores.signedHead,
        olderTrails: stores.olderTrails,
        ledgersOfNode: () => this.#background.neighbours?.().map((member) => member.ledger) ?? [],
        broadcast: (message) => {
          for (const peer of this.#members.cosigners(ledger.signers)) this.#sendCosigning(peer, message)
        },
        send: (to, message) => this.#sendCosigning(toHex(to), message),
        batchIntervalMs: ledger.registry.genesis.limits.batchIntervalMs,
        members: () => members().map((member) => ({ ...member, trailFrom: this.trailFromOf(member.peerId) })),
        condition: () => ({
          membership: this.membership,
          damagedEntries: stores.wal.holes(ledger.group).length,
          inDoubt: this.#replicator.isRecovering,
        }),
        onClosed: (closed) => this.#ownSnapshots.batchClosed(closed),
        onPersisted: (logIndex) => this.#ownSnapshots.persisted(logIndex),
        onFatal: (error) => this.fail(error),
      },
      resumed,
    )
  }

  /** State and log are those of the snapshot as of entry `index`. Continues from there. */
  async #beginFromSnapshot(index: number): Promise<void> {
    const { stores, logger, memberObserver, onMembersChanged } = this.#options
    const { state, ledger, trail } = this.#applied
    await this.#ownSnapshots.installed(index)
    this.#members.learn(await readMemberAddresses(state))
    this.#replica = this.#createReplica(await resumedWith(trail, ledger.origin, stores.joinNotes.read()))
    await this.#replica.resume()
    logger.info({ index, trailFrom: trail.trailFrom }, 'a snapshot was installed')
    memberObserver.snapshotInstalled()
    memberObserver.trailFrom(trail.trailFrom)
    onMembersChanged()
    this.#sayStatusToAll()
    if (this.#isStopped) await this.#replica.stop()
    else if (this.#phase === 'running') void this.#replica.run()
  }

  #sendCosigning(to: string, message: CosigningMessage): void {
    this.#options.send(to, { ...message, group: this.ledger.group }, [])
  }

  // --- frames ---

  receive(from: string, header: GroupHeader, bodies: Uint8Array): void {
    if (this.#isStopped) return
    if ('term' in header) {
      const message = toRaftMessage(header, from, this.#members.selfId)
      const payloads = header.type === 'append' ? splitPayloads(header.entries, bodies) : []
      if (message !== undefined) this.#replicator.receive(message, payloads)
      return
    }
    switch (header.type) {
      case 'cosignatures':
        this.#replica.peerSignatures(fromHex(from), header)
        return
      case 'cosignatureRequest':
        this.#replica.peerRequest(fromHex(from), header.size)
        return
      case 'transitionCheckpoint':
        this.#replica.peerTransition(fromHex(from), header.note)
        return
      case 'snapshotQuery':
      case 'chunkRequest':
        this.#ownSnapshots.receive(from, header)
        return
      case 'snapshotWish':
        // The sender has weighed the cost.
        this.#ownSnapshots.request(true).catch((error: unknown) => this.fail(error))
        return
      case 'snapshotAnswer':
      case 'chunk':
        this.#installer.receive(from, header, bodies)
        return
      case 'snapshotStatus':
        this.#replicator.snapshotStatus(from, header.ok)
        return
      case 'payloadRequest':
        void this.#answerPayloads(from, header.entries)
        return
      case 'payloads':
        this.#recovery.missing(from, header)
        if (header.entries.length === 0) return
        this.#repair
          .received(from, header.entries, splitPayloads(header.entries, bodies))
          .catch((error: unknown) => this.#options.logger.warn({ err: error, from }, 'a peer sent a wrong payload'))
        return
      case 'doubtQuestion':
      case 'doubtAnswer':
        this.#recovery.receive(from, header, bodies)
        return
      case 'replicaStatus':
        this.#members.saysTrailFrom(from, header.trailFrom)
        this.#electSoon()
        return
      case 'trailRequest':
      case 'trailPiece':
        this.#exchange.receive(from, header, bodies)
    }
  }

  peerStateChanged(peerId: string, connected: boolean): void {
    if (this.#isStopped) return
    if (!connected) {
      this.#replicator.unreachable(peerId)
      this.#leaderLeft(peerId)
      return
    }
    this.#sayStatus(peerId)
    this.#replica.peerConnected()
  }

  /**
   * A process that ends closes its connections, so an election can begin before the leader's silence is noticed. If the
   * leader still runs, the others hear it and refuse their votes, and this replica soon hears it again.
   */
  #leaderLeft(peerId: string): void {
    const { leaseMs = 0 } = this.#options.raft
    // A leader that reads by lease relies on the others to wait for the end of the lease.
    if (leaseMs > 0 || this.#replicator.status().leaderId !== peerId) return
    this.#replicator.forgetLeader()
    this.#campaignIn(this.#options.raft.random() * campaignMsMax)
  }

  /**
   * Writers wait for the halves of a group that was split. So a group that begins does not wait for an election timeout: it
   * elects its leader as soon as another member is there. The group's id says who asks first, so that no two ask at once.
   */
  #electSoon(): void {
    const { leaderId, configuration } = this.#replicator.status()
    if (this.#options.root === undefined || leaderId !== undefined) return
    const voters = configuration.voters.toSorted()
    const place = voters.indexOf(this.#members.selfId) - (this.ledger.group[0]! % voters.length)
    this.#campaignIn(((place + voters.length) % voters.length) * campaignMsMax)
  }

  #campaignIn(ms: number): void {
    this.#options.clock.after(ms, () => {
      if (this.#isStopped) return
      const { leaderId, role } = this.#replicator.status()
      // A candidate has asked already, and another question would end the term in which it may win.
      if (leaderId === undefined && role !== 'candidate') this.#replicator.campaign()
    })
  }

  /** A member says that, as of entry `index`, this replica has no part in the group. */
  notMember(index: number): void {
    this.#members.notMember(index)
  }

  async #answerPayloads(to: string, entries: readonly EntryName[]): Promise<void> {
    try {
      const answer = await payloadAnswer(this.#replicator, this.ledger.group, entries)
      if (answer !== undefined) this.#options.send(to, answer.header, answer.bodies)
    } catch (error) {
      if (errorCode(error) !== 'ERR_STORAGE_CLOSED') this.fail(error)
    }
  }

  #sayStatus(to: string): void {
    this.#options.send(
      to,
      { type: 'replicaStatus', group: this.ledger.group, trailFrom: this.#applied.trail.trailFrom },
      [],
    )
  }

  #sayStatusToAll(): void {
    for (const peer of this.#members.connected()) this.#sayStatus(peer)
  }
}
