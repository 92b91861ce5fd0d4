/**
 * One replica of a simulated cluster. Core, WAL, ledger, trail, publisher and pipeline are real, and assembled by the
 * same `NodePipeline` as in a node. Disk, network and clock are simulated. The disk outlives the process.
 */
import {
  concatBytes,
  errorCode,
  every,
  invariant,
  silentLogger,
  toHex,
  type Clock,
  type TimedClock,
} from '@cipherlog/core'
import { group0, type NodeKeys } from '@cipherlog/format'
import { encodePeerFrameHead, PeerFrameReader } from '@cipherlog/format/peer-frame'
import { cachedVerifier, type ProofVerifier } from '@cipherlog/proof'
import {
  crossCheckTree,
  DiskReserve,
  inMemoryMarker,
  ClockQuestions,
  type ClockHeader,
  ClusterTime,
  steadyTimeOf,
  type DiskSpace,
  NodeLoad,
  NodePlacement,
  toRaftMessage,
  type GroupMember,
  type GroupMemberOptions,
  type GroupRouter,
  type MemberObserver,
  type NodeGroups,
  type NodePipeline,
  type PlacementHeader,
  type RaftReplicator,
  type ReplicaObserver,
} from '@cipherlog/server/pipeline'
import {
  createMemoryWal,
  installMemoryTrail,
  openMemorySnapshots,
  openMemoryTrail,
  type MemoryDisk,
  type TrailSource,
  type TrailStore,
  type Wal,
  type WalAppend,
  type WalContents,
} from '@cipherlog/storage'
import { Prng } from '../../prng.ts'
import { ledgerOptions, type Blueprint } from './blueprint.ts'
import { withWrongRoot } from '../actors/claimed-root.ts'
import type { Checkers } from '../checkers/checkers.ts'
import type { Counts } from './counts.ts'
import { override } from './override.ts'
import type { Poison } from '../actors/poison.ts'
import { type Scheduler, SimulatedProcess } from './scheduler.ts'
import { SimulatedDisk } from './simulated-disk.ts'
import { simulatedGroupStores } from './simulated-groups.ts'
import type { SimulatedNetwork } from './simulated-network.ts'
import type { Software } from './software.ts'
import { oracleVerifier } from './oracle-verifier.ts'
import type { WireCheck } from '../checkers/wire-check.ts'
import type { SignedBase } from '@cipherlog/format/base'

/** The header of a frame that another replica's pipeline handles. */
type PeerMessage = Parameters<NodeGroups['receive']>[1]

/** Objects that all replicas of a run share. */
export interface ReplicaWorld {
  readonly scheduler: Scheduler
  readonly network: SimulatedNetwork
  readonly blueprint: Blueprint
  readonly checkers: Checkers
  readonly poison: Poison
  readonly wire: WireCheck
  readonly counts: Counts
  readonly tickMs: number
  /** 0: no lease reads. */
  readonly leaseMs: number
  /** Ticks without work after which a cluster falls asleep; 0: never. */
  readonly quiesceTicks: number
  /** Groups fall asleep as in production instead. */
  readonly doGroupsSleep?: boolean
  /** See {@link SimulatedDisk.hasPageCache}. */
  readonly hasPageCache: boolean
  /** Nodes run the placement driver, and have the {@link productionSettings} instead of limits that provoke rare paths. */
  readonly asInProduction?: boolean
  /** All nodes scrub their trails, ask each other for the time, and ignore brief jumps of clocks, as a real host does. */
  readonly wear?: boolean
  /** With wear: each node takes its own time for that of the cluster, and asks nobody. */
  readonly areClocksRight?: boolean
  /** The copies of a trail that the operator has named on every node. */
  readonly seed: (origin: string) => readonly TrailSource[]
  /** All replicas, by peer id in hex. */
  readonly replicas: () => ReadonlyMap<string, SimulatedReplica>
  /** The replica stopped by itself. `error` is undefined if it does not start. */
  readonly onStopped: (replica: SimulatedReplica, error: unknown) => void
  /** The replica takes no part until it has asked the others, because its log may have lost acknowledged entries. */
  readonly onRecovery: (replica: SimulatedReplica) => void
  /** The replica's trail ends before its state, so it is rebuilt. No installation was in progress. */
  readonly onTrailShort: (replica: SimulatedReplica) => void
}

const raftConfig = {
  electionTicks: 10,
  heartbeatTicks: 1,
  idleHeartbeatTicks: 2,
  preVote: true,
  checkQuorum: true,
  forwardReads: true,
  maxInflightMessages: 256,
  maxInflightBytes: 32 * 1024 * 1024,
  maxAppendBytes: 1024 * 1024,
  maxProbeBytes: 16 * 1024,
  maxUncommittedBytes: 64 * 1024 * 1024,
  diskStallTicks: 20,
  snapshotRetryTicks: 100,
}
/** Small, so that there are many segments and compaction can drop some. */
const segmentBytes = 16 * 1024
/** The size limit of the log. Few entries are kept for lagging replicas, so that these replicas need snapshots. */
const logBytesMax = 64 * 1024
const retainedEntriesMax = 10
const retainedBytesMax = 8 * 1024
const snapshotBytesPerSecond = 1024 * 1024
/** A pass over the trails begins a second after a start, and then once a minute. */
const scrubBytesPerSecond = 60 * 1024 * 1024
const productionSettings = { logBytesMax: 256 * 1024 * 1024, groupQuiesceTicks: 50 }
const ignore = (): void => {}
const observer: ReplicaObserver = {
  refused: ignore,
  applied: ignore,
  pending: ignore,
  stage: ignore,
  treeSize: ignore,
  published: ignore,
}

interface Running {
  readonly process: SimulatedProcess
  readonly node: NodePipeline
  /** The member of the root log. */
  readonly member: GroupMember
  readonly groups: NodeGroups
  readonly router: GroupRouter
  readonly placement: NodePlacement | undefined
  readonly clocks: ClockQuestions | undefined
  /** The newest rules that each peer has claimed to support. */
  readonly claimedRules: Map<string, number>
}

/** The parts that the members of one process share. */
interface Shared {
  readonly process: SimulatedProcess
  readonly clock: TimedClock
  readonly wal: Wal
  readonly contents: WalContents
  readonly claimedRules: Map<string, number>
  readonly diskReserve: DiskReserve
  readonly fatal: (error: unknown) => void
}

/** The parts that belong to one member. */
interface MemberSource {
  readonly group: Uint8Array
  readonly folder: SimulatedDisk
  readonly olderTrails?: GroupMemberOptions['stores']['olderTrails']
}

export class SimulatedReplica {
  readonly name: string
  readonly id: string
  readonly keys: NodeKeys
  readonly disk: SimulatedDisk
  /** The software of its next start. */
  software: Software
  /** The digests that it has signed while its disk was intact, of all logs. */
  readonly statements: SignedBase[] = []
  /** Error of this host's clock, in ms. */
  clockErrorMs = 0
  /** Its disk was damaged, so it may stop. */
  damaged = false
  /** Only its trails were damaged. That must neither stop it nor reach a client. */
  rotted = false
  /** While it lacks leaves, its requests for tiles and packs are lost. */
  isBackfillHeld = false
  /** It drops the questions about bodies, as a faulty peer may. */
  ignoresBodyQuestions = false
  /** Its memory is faulty, so it signs other roots than it computes. */
  signsWrongRoots = false
  /** It will not start again. The data that its disk lost must come from other replicas. */
  lost = false
  /** Whether its process caches verified proofs. */
  readonly cached: boolean
  readonly #world: ReplicaWorld
  readonly #prng: Prng
  #process: SimulatedProcess | undefined
  #running: Running | undefined
  #starts = 0

  constructor(
    world: ReplicaWorld,
    software: Software,
    { name, keys, prng, cached }: { name: string; keys: NodeKeys; prng: Prng; cached: boolean },
  ) {
    this.#world = world
    this.software = software
    this.name = name
    this.keys = keys
    this.id = toHex(keys.peerId)
    this.#prng = prng
    this.cached = cached
    this.disk = new SimulatedDisk(world.scheduler, prng)
    this.disk.hasPageCache = world.hasPageCache
  }

  /** Its process, if one runs. */
  get process(): SimulatedProcess | undefined {
    return this.#process?.alive === true ? this.#process : undefined
  }

  /** Whether it is running and recovering, so that it takes no part. */
  get isRecovering(): boolean {
    return this.running?.member.replicator.isRecovering === true
  }

  /** The error with which it stopped, until it is started again. */
  get fault(): unknown {
    return this.#process?.fault
  }

  get isUp(): boolean {
    return this.process !== undefined
  }

  /** The running parts, once the replica has started. */
  get running(): Running | undefined {
    return this.isUp ? this.#running : undefined
  }

  /** Base URL of its API. */
  get address(): string {
    return addressOf(this.name)
  }

  start(): void {
    invariant(!this.isUp, 'Two processes would use one disk.', { replica: this.name })
    const { scheduler } = this.#world
    const process = new SimulatedProcess(`${this.name}.${++this.#starts}`, new Prng(this.#prng.uint32()))
    this.#process = process
    this.#running = undefined
    this.disk.failed = false
    scheduler.as(process, () => {
      this.#boot(process).catch((error: unknown) => this.#stopped(process, error))
    })
  }

  /** Starts after a delay, unless it is running by then. */
  startAfter(delayMs: number): void {
    this.#world.scheduler.after(delayMs, undefined, `start ${this.name}`, () => {
      if (this.isUp || this.lost) return
      this.#world.counts.add('restart')
      this.start()
    })
  }

  /** Ends the process as SIGKILL does. */
  kill(): void {
    this.process?.end()
    this.disk.processKilled()
  }

  /** Gives up the entries that it keeps for lagging peers, as a node does whose log has reached its limit. */
  compactLogs(): void {
    this.#world.scheduler.as(this.process, () => {
      for (const { ownSnapshots } of this.running?.groups.members ?? [])
        void ownSnapshots.compact({ keepsForPeers: false })
    })
  }

  /** Power fails; the disk is readable again at once. */
  losePower(): void {
    this.process?.end()
    this.disk.powerLost()
    this.disk.powerOn()
  }

  #stopped(process: SimulatedProcess, error: unknown): void {
    if (!process.alive) return
    process.fault = error
    // The kernel keeps the writes of a process that exits.
    process.end()
    this.disk.processKilled()
    this.#world.onStopped(this, error)
  }

  async #boot(process: SimulatedProcess): Promise<void> {
    const { scheduler, blueprint, tickMs, checkers, asInProduction = false, counts } = this.#world
    const { keys, disk, name, software } = this
    const identity = { cluster: blueprint.cluster, peerId: keys.peerId }
    const wallClock = scheduler.clockOf(process, () => this.clockErrorMs)
    const steadyOf = (each: Clock) => steadyTimeOf(each, () => scheduler.now)
    const steadyClock = { ...wallClock, steadyNow: steadyOf(wallClock) }
    const cluster = new ClusterTime(steadyClock, steadyOf)
    const clock = this.#world.wear === true ? { ...steadyClock, cluster } : wallClock
    const wal = this.#watched(createMemoryWal({ identity, segmentBytes, clock }, disk.files(process, 'wal')))
    const contents = await wal.open()
    checkers.opened(this.id, contents)
    const fatal = (error: unknown): void => {
      // The process finishes this tick of the event loop and then exits.
      scheduler.after(0, undefined, 'exit', () => this.#stopped(process, error))
    }
    const shared: Shared = {
      process,
      clock,
      wal,
      contents,
      claimedRules: new Map(),
      diskReserve: new DiskReserve(this.#pollSpace()),
      fatal,
    }
    const optionsOf = (group: Uint8Array, folder: SimulatedDisk, olderTrails?: MemberSource['olderTrails']) =>
      this.#optionsOf(shared, { group, folder, olderTrails })
    const node = await software.NodePipeline.open({
      root: await optionsOf(group0, disk),
      groupStores: (open) =>
        simulatedGroupStores({
          name,
          self: keys.peerId,
          process,
          disk,
          wal,
          contents,
          checkers,
          counts,
          optionsOf,
          open: async (group, folder, olderTrails) => {
            const member = await open(await optionsOf(group, folder, olderTrails))
            this.#watchApplied(member.replicator, group)
            return member
          },
        }),
      transport: {
        send: (to, header, bodies = []) => this.#sendFrame(to, header, bodies),
        connected: (peerId) => this.#isLinkedTo(peerId),
      },
      clock,
      logBytesMax: () => (asInProduction ? productionSettings.logBytesMax : logBytesMax),
      trails: {
        // Undamaged disks are left alone, which saves most events of a run.
        bytesPerSecond: this.#world.wear === true || this.damaged ? scrubBytesPerSecond : 0,
        marker: inMemoryMarker(),
        seed: this.#world.seed,
        onRepaired: (files) => counts.add('trail file repaired', files),
      },
    })
    const { root, groups, router } = node
    this.#watchApplied(root.replicator, group0)
    const placement = asInProduction ? this.#placementOf(groups, shared) : undefined
    const clocks = this.#clocksOf(root, clock, cluster)
    this.#running = {
      process,
      node,
      member: root,
      groups,
      router,
      placement,
      clocks,
      claimedRules: shared.claimedRules,
    }
    if (contents.group(group0).recovery !== undefined) this.#world.onRecovery(this)
    every(clock, tickMs, () => {
      groups.tick()
      placement?.tick()
      clocks?.tick()
    })
    void node.start()
    for (const other of this.#world.replicas().values()) {
      if (other === this || !other.isUp) continue
      router.peerStateChanged(other.id, true)
      other.running?.router.peerStateChanged(this.id, true)
      clocks?.greet(other.id)
      other.running?.clocks?.greet(this.id)
    }
  }

  #clocksOf(root: GroupMember, clock: Clock, time: ClusterTime): ClockQuestions | undefined {
    if (this.#world.wear !== true || this.#world.areClocksRight === true) return undefined
    return new ClockQuestions({
      selfId: this.id,
      configuration: () => root.replicator.status().configuration,
      connected: (peerId) => this.#isLinkedTo(peerId),
      clock,
      time,
      send: (to, header) => void this.#sendFrame(to, header, []),
    })
  }

  /** Measures the disk once a second, as a host does. */
  #pollSpace(): () => DiskSpace | undefined {
    const { scheduler } = this.#world
    let last = { at: scheduler.now, space: this.disk.space }
    return () => {
      if (scheduler.now >= last.at + 1000) last = { at: scheduler.now, space: this.disk.space }
      return last.space
    }
  }

  /** Work takes no virtual time and disks have no size, so the driver spreads groups and leaders by their number. */
  #placementOf(groups: NodeGroups, { clock, fatal }: Shared): NodePlacement {
    return new NodePlacement({
      selfId: this.id,
      groups,
      send: (to, header) => void this.#sendFrame(to, header, []),
      load: new NodeLoad({ clock, cpuMs: () => 0 }),
      disk: { freeBytes: 2 ** 40, ofGroup: () => 0 },
      clock,
      logger: silentLogger,
      observer: { planned: ignore, ordered: (kind) => this.#world.counts.add(`${kind} by the driver`) },
      onFatal: fatal,
    })
  }

  async #optionsOf(
    { process, clock, wal, contents, claimedRules, diskReserve, fatal }: Shared,
    { group, folder, olderTrails }: MemberSource,
  ): Promise<GroupMemberOptions> {
    const { blueprint, tickMs, leaseMs, asInProduction = false, doGroupsSleep = asInProduction, counts } = this.#world
    const quiesceTicks =
      doGroupsSleep && group !== group0 ? productionSettings.groupQuiesceTicks : this.#world.quiesceTicks
    const checkers = this.#world.checkers.of(group)
    const { keys, software } = this
    const rulesOf = (peerId: string): number | undefined =>
      peerId === this.id ? software.rulesVersionMax : claimedRules.get(peerId)
    const snapshots = await openMemorySnapshots(folder.files(process, 'snapshots'))
    const interimHead = folder.signedHead(process, 'interimHead')
    const trailDisk = folder.files(process, 'trail')
    return {
      keys,
      signedGenesis: blueprint.signedGenesis,
      ledgerOptions,
      stores: {
        wal,
        contents: contents.group(group),
        state: folder.stateStore(process),
        snapshots,
        trail: {
          open: (treeSize) => this.#openTrail(treeSize, trailDisk, folder),
          install: (manifest, pairs, isInPlace) => installMemoryTrail(trailDisk, manifest, pairs, isInPlace),
        },
        signedHead: folder.signedHead(process),
        interimHead,
        joinNotes: folder.joinNotes(process),
        baseStatements: {
          read: () => [],
          write: async (signed) => void (this.damaged || this.statements.push(...signed)),
        },
        olderTrails,
      },
      raft: { ...raftConfig, leaseMs, quiesceTicks, random: process.prng.float },
      tickMs,
      clock,
      logger: silentLogger,
      memberObserver: this.#memberObserver(),
      members: () =>
        [...this.#world.replicas().values()].map((replica) => ({
          peerId: replica.id,
          api: replica.address,
          peers: '',
          connected: replica.isUp,
          rulesVersionMax: rulesOf(replica.id),
        })),
      rulesVersionOf: rulesOf,
      send: (to, header, bodies) => {
        const message = toRaftMessage(header, this.id, to)
        if (message !== undefined) checkers.raft.sent(message)
        if (header.type === 'interimSignature') {
          const publishedSize = this.#running?.groups.find(toHex(group))?.replica.publishedSize ?? Infinity
          checkers.ledger.signedInterim(this.name, header, {
            durableSize: interimHead.read()?.size ?? 0,
            publishedSize,
          })
          counts.add('interim checkpoint signed')
        }
        if (header.type !== 'cosignatures') return this.#sendFrame(to, header, bodies)
        if (!this.signsWrongRoots || group !== group0) {
          checkers.ledger.signed(this.name, header.size, header.rootHash)
          return this.#sendFrame(to, header, bodies)
        }
        counts.add('wrong root signed')
        return this.#sendFrame(to, withWrongRoot(header, keys, blueprint, Math.floor(clock.now() / 1000)), bodies)
      },
      connected: (peerId) => this.#isLinkedTo(peerId),
      isUnreachable: (peerId) => !this.#isLinkedTo(peerId),
      diskReserve,
      snapshotBytesPerSecond,
      retention: { entriesMax: retainedEntriesMax, bytesMax: retainedBytesMax },
      verifier: this.#verifier(process),
      applyMarker: folder.applyMarker(process),
      observer,
      crossCheck: (closed) => {
        crossCheckTree(closed)
        checkers.ledger.closed(this.name, closed)
      },
      onMembersChanged: ignore,
      onFatal: fatal,
      idleMarkMs: 1000,
      pendingProposalsMax: 4096,
      unappliedCostMsMax: 2000,
      version: `simulation, rules ${software.rulesVersionMax}`,
    }
  }

  /** Reports a trail that is too short although no installation was in progress. */
  async #openTrail(treeSize: number, files: MemoryDisk, folder: SimulatedDisk): Promise<TrailStore> {
    try {
      const trail = await openMemoryTrail(treeSize, files)
      folder.awaitsTrail = false
      return trail
    } catch (error) {
      if (errorCode(error) === 'ERR_TRAIL_SHORT' && !folder.awaitsTrail) this.#world.onTrailShort(this)
      throw error
    }
  }

  #memberObserver(): MemberObserver {
    const { counts } = this.#world
    return {
      snapshotTaken: () => counts.add('snapshot taken'),
      snapshotInstalled: () => counts.add('snapshot installed'),
      snapshotProblem: (problem) => counts.add(`snapshot problem (${problem})`),
      snapshotChunk: () => counts.add('snapshot chunk fetched'),
      payloadRepaired: () => counts.add('payload repaired'),
      compacted: () => counts.add('log compacted'),
      trailFrom: ignore,
      configuration: ignore,
      appended: ignore,
    }
  }

  /** Reports every append to the checker, before and after. */
  #watched(wal: Wal): Wal {
    const { checkers } = this.#world
    return override(wal, {
      append: async (append: WalAppend) => {
        const { raft } = checkers.of(append.group)
        raft.appending(this.id, append)
        await wal.append(append)
        raft.acknowledged(this.id, append)
      },
      finishRecovery: async (group, recoveryEnd) => {
        const settled = await wal.finishRecovery(group, recoveryEnd)
        checkers.of(group).raft.settled(this.id, recoveryEnd.hardState)
        this.#world.counts.add('doubt settled')
        return settled
      },
    })
  }

  /** Reports the entries that are returned to be applied. */
  #watchApplied(replicator: RaftReplicator, group: Uint8Array): void {
    const { checkers, poison } = this.#world
    const { raft } = checkers.of(group)
    const committed = replicator.committed.bind(replicator)
    replicator.committed = async (from, bytesMax, signal) => {
      const entries = await committed(from, bytesMax, signal)
      raft.applying(this.id, entries)
      poison.handedOut(group, entries)
      // An installed snapshot brings a new ledger.
      const member = this.#running?.groups.find(toHex(group))
      if (member !== undefined) poison.infect(member.ledger)
      return entries
    }
    replicator.onConfigurationChange((configuration, index) => raft.configured(index, configuration))
  }

  #verifier(process: SimulatedProcess): ProofVerifier {
    const { scheduler } = this.#world
    const slow: ProofVerifier = {
      async verify(checks, options) {
        if (checks.length > 0) {
          await new Promise<void>((resolve) => scheduler.after(process.prng.float() * 10, process, 'proof', resolve))
        }
        return oracleVerifier.verify(checks, options)
      },
      close: () => Promise.resolve(),
    }
    return this.cached ? cachedVerifier(slow, 1024) : slow
  }

  // Reads

  /**
   * Answers as the API does while the replica runs. A linearizable read must include every entry that any replica had
   * applied when it began.
   */
  async read<T>(query: { readonly linearizable: boolean }, member: GroupMember, ask: () => Promise<T>): Promise<T> {
    const { checkers } = this.#world
    const { group, origin } = member.ledger
    const { raft } = checkers.of(group)
    const [least, hadEnded] = [raft.appliedIndex, checkers.hasEnded(origin)]
    const answer = await ask()
    if (query.linearizable) {
      raft.read(this.id, member.ledger.appliedIndex, least)
      checkers.answered(this.name, origin, hadEnded)
    }
    return answer
  }

  // Frames between replicas

  #sendFrame(to: string, header: PeerMessage | PlacementHeader | ClockHeader, bodies: readonly Uint8Array[]): boolean {
    const target = this.#world.replicas().get(to)
    if (target === undefined || !this.#isLinkedTo(to)) return false
    const isHeld = this.isBackfillHeld && header.type === 'trailRequest' && header.path.startsWith('tile/')
    if (isHeld && this.#running?.groups.trailHealth.missingLeaves !== 0) return true
    const body = concatBytes(...bodies)
    const frame = concatBytes(encodePeerFrameHead(header, body.length), body)
    this.#world.wire.see(frame, `${this.name} to ${target.name}`)
    const { rulesVersionMax } = this.software
    this.#world.network.send(
      this.name,
      target.name,
      header.type,
      () => target.process,
      () => target.receive(this, frame, rulesVersionMax),
    )
    return true
  }

  /** Whether the connection to a peer would be open: the peer runs, and one of the two considers the other a member. */
  #isLinkedTo(peerId: string): boolean {
    const peer = this.#world.replicas().get(peerId)
    return peer?.isUp === true && (this.#isMember(peerId) || peer.#isMember(this.id))
  }

  /** A joining replica does not know the members. */
  #isMember(peerId: string): boolean {
    // Such runs remove no node from the root log, and with a hundred nodes this check would take a fifth of their time.
    if (this.#world.asInProduction === true) return true
    const member = this.#running?.member
    if (member === undefined || member.membership === 'joining') return true
    const { voters, learners, votersOutgoing } = member.replicator.status().configuration
    return [voters, learners, votersOutgoing].some((ids) => ids.includes(peerId))
  }

  /** @param rulesVersionMax - from the hello of this frame's connection. */
  receive(from: SimulatedReplica, frame: Uint8Array, rulesVersionMax: number): void {
    const running = this.running
    if (running === undefined) return
    running.claimedRules.set(from.id, rulesVersionMax)
    if (!this.#isMember(from.id)) {
      // A removed replica is told so. A member that this replica does not know yet is ahead of it, and its message is
      // accepted.
      const { commitIndex } = running.member.replicator.status()
      const sender = from.running?.member
      if (sender === undefined || sender.replicator.status().commitIndex < commitIndex) {
        sender?.notMember(commitIndex)
        return
      }
    }
    for (const { header, bodies } of new PeerFrameReader().push(frame)) {
      if (this.ignoresBodyQuestions && header.type === 'bodyQuestion') continue
      if (header.type === 'nodeReport' || header.type === 'leadershipWish') running.placement?.receive(from.id, header)
      else if (header.type === 'clockQuestion' || header.type === 'clockAnswer')
        running.clocks?.receive(from.id, header)
      else if (header.type !== 'unknown') running.groups.receive(from.id, header as PeerMessage, bodies)
    }
  }
}

export function addressOf(name: string): string {
  return `https://${name}.simulation:7001`
}
