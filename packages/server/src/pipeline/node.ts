/**
 * Assembles the pipeline of a node: the member of the root log, the members of its groups, and the parts that they share. The
 * host supplies stores, transport and clock, so the product, the simulator and the tests run the same assembly.
 */
import { toHex, type TimedClock } from '@cipherlog/core'
import type { NodeApi } from '../node-api.ts'
import { SweepProgress, type StoredSweeps } from './retention/sweep-progress.ts'
import { GroupMember } from './group-member.ts'
import { endedGroupApi, findSuccessor } from './groups/ended-group.ts'
import { GroupRouter } from './groups/group-router.ts'
import type { GroupStores } from './groups/group-stores.ts'
import { NodeGroups, type NodeGroupsOptions } from './groups/node-groups.ts'
import { inMemoryMarker, type Marker } from './marker.ts'
import type { GroupMemberOptions } from './member-options.ts'
import { groupRole, rootRole, type MemberRole } from './member-role.ts'
import { memberApi } from './node-facade.ts'
import { rootLogOf } from './root/root-log.ts'
import { SnapshotPacer } from './snapshots/snapshot-pacer.ts'
import { DiskReserve } from './space/disk-reserve.ts'
import { SpaceAdmission } from './space/space-admission.ts'
import { otherMembers } from './membership/members.ts'
import { PeerDisks } from './space/peer-disks.ts'

/** Opens this node's member of a log. Does not start it. @throws as {@link GroupMember.open} */
export type OpenMember = (options: GroupMemberOptions) => Promise<GroupMember>

export interface NodePipelineOptions {
  /** The options of the root log's member. Its keys, write-ahead log, logger and `onFatal` are those of the whole node. */
  readonly root: GroupMemberOptions
  /** Creates the stores of the groups. They open each member with `open`. */
  readonly groupStores: (open: OpenMember) => GroupStores
  readonly transport: Pick<NodeGroupsOptions, 'send' | 'connected' | 'isReceiving'>
  readonly clock: TimedClock
  /** The size limit of the write-ahead log. It can change while the node runs. */
  readonly logBytesMax: () => number
  readonly pauseRetention?: NodeGroupsOptions['pauseRetention']
  /** Stores the progress of retention. Default: in memory only. */
  readonly sweepMarker?: Marker<StoredSweeps>
  readonly trails?: NodeGroupsOptions['trails']
  /** Whether this node collects signatures of outside witnesses. Default: it does not. */
  readonly hasWitnesses?: () => boolean
  /** Called when a peer sends a frame for a group that does not run here. */
  readonly onStrayFrame?: (from: string) => void
}

/** The parts that the root log needs before the node exists. */
type SharedParts = Pick<NodeGroupsOptions, 'sweepProgress' | 'reserve' | 'peerDisks' | 'spaceAdmission'>

export class NodePipeline {
  /** The member of the root log. */
  readonly root: GroupMember
  readonly groups: NodeGroups
  readonly router: GroupRouter
  readonly #hasWitnesses: (() => boolean) | undefined
  readonly #apis = new WeakMap<GroupMember, NodeApi>()
  /** The APIs of ended groups, by the successor that answers and by generation. */
  readonly #endedApis = new WeakMap<GroupMember, Map<number, NodeApi>>()

  private constructor(
    options: NodePipelineOptions,
    root: GroupMember,
    openAs: (role: MemberRole) => OpenMember,
    { sweepProgress, reserve, peerDisks, spaceAdmission }: SharedParts,
  ) {
    const { keys, stores, logger, onFatal } = options.root
    const { transport, clock, logBytesMax, onStrayFrame = () => {} } = options
    const rootLog = rootLogOf(root, {
      find: (group) => this.groups.find(group),
      recordSoon: (group) => this.groups.recordSoon(group),
    })
    this.root = root
    this.router = new GroupRouter(onStrayFrame)
    this.#hasWitnesses = options.hasWitnesses
    this.groups = new NodeGroups({
      selfId: toHex(keys.peerId),
      root,
      stores: options.groupStores(openAs(groupRole(rootLog))),
      wal: stores.wal,
      bytesMax: logBytesMax,
      reserve,
      peerDisks,
      spaceAdmission,
      sweepProgress,
      pauseRetention: options.pauseRetention,
      trails: options.trails,
      index: options.root.trailIndex,
      router: this.router,
      send: transport.send,
      connected: transport.connected,
      isReceiving: transport.isReceiving,
      clock,
      logger,
      onFatal,
    })
  }

  /** Opens the root log. The groups are opened by {@link start}. @throws as {@link GroupMember.open} */
  static async open(options: NodePipelineOptions): Promise<NodePipeline> {
    // The root log may begin a snapshot while it is opened, before the node exists.
    let groups: NodePipeline['groups'] | undefined = undefined
    const ledgersOfNode = () => groups?.members.map(({ ledger }) => ledger) ?? []
    const appliedEntries = (): number => ledgersOfNode().reduce((sum, { appliedIndex }) => sum + appliedIndex, 0)
    const snapshotPacer = new SnapshotPacer(options.clock, appliedEntries)
    const { keys, diskReserve: reserve = new DiskReserve(), logger } = options.root
    const marker = options.sweepMarker ?? inMemoryMarker()
    const sweepProgress = new SweepProgress({ marker, clock: options.clock, logger })
    const selfId = toHex(keys.peerId)
    const peerDisks: PeerDisks = new PeerDisks({
      reserve,
      peers: () => otherMembers(groups!.root.replicator.status().configuration, selfId),
      logs: () => groups!.members.map(({ space }) => space),
      send: options.transport.send,
      clock: options.clock,
    })
    const spaceAdmission = new SpaceAdmission({ selfId, reserve, peerDisks, connected: options.transport.connected })
    const canRewriteLog = (): boolean => groups?.canRewriteLog() ?? true
    const seed = (origin: string) => options.trails?.seed?.(origin)
    const oldestFirst = options.trails?.oldestFirst
    const openAs =
      (role: MemberRole): OpenMember =>
      (member) =>
        GroupMember.open(member, {
          role,
          snapshotPacer,
          spaceAdmission,
          peerDisks,
          canRewriteLog,
          sweepProgress,
          judge: () => groups!.successors.judge,
          seed,
          isQuorum: (generation, peers) => groups!.successors.isQuorum(generation, peers),
          oldestFirst,
        })
    const shared = { sweepProgress, reserve, peerDisks, spaceAdmission }
    const node = new NodePipeline(options, await openAs(rootRole)(options.root), openAs, shared)
    groups = node.groups
    return node
  }

  /** Starts the root log, then opens and starts the groups. A fault goes to `onFatal`. */
  start(): Promise<void> {
    this.root.start()
    return this.groups.openAll()
  }

  /** The API of the root log. */
  get api(): NodeApi {
    return this.#apiOf(this.root)
  }

  /**
   * The API of a group that runs here, or of an ended group whose successor runs here. Undefined for any other group.
   * @param group - its id in hex.
   */
  groupApi(group: string): NodeApi | undefined {
    const member = this.groups.find(group)
    return member === undefined ? this.#endedApiOf(group) : this.#apiOf(member)
  }

  #apiOf(member: GroupMember): NodeApi {
    let api = this.#apis.get(member)
    if (api === undefined) this.#apis.set(member, (api = memberApi(member, this.#hasWitnesses)))
    return api
  }

  #endedApiOf(group: string): NodeApi | undefined {
    const found = findSuccessor(this.groups.members, group)
    if (found === undefined) return undefined
    const { successor, generation } = found
    const apis = this.#endedApis.get(successor) ?? new Map<number, NodeApi>()
    if (!apis.has(generation))
      this.#endedApis.set(successor, apis.set(generation, endedGroupApi(successor, generation)))
    return apis.get(generation)
  }
}
