/** Clusters with many logs whose nodes have their data in memory. */
import { concatBytes, fromHex, silentLogger, systemClock, toHex, utf8ToString } from '@cipherlog/core'
import { walSegmentHeaderBytes } from '@cipherlog/format/wal-record'
import { group0, type Applied, type KeyOperation } from '@cipherlog/format'
import { type Proposal } from '@cipherlog/machine'
import { parseCheckpoint, parseNote } from '@cipherlog/merkle/verify'
import {
  beginTrail,
  createMemoryDisk,
  createMemoryStateStore,
  createMemoryWal,
  openMemoryTrail,
  type MemoryDisk,
  type WalContents,
  type WalDamagePolicy,
  type WalGroupContents,
  type Wal,
} from '@cipherlog/storage'
import { type ProposalAnswer } from '../node-api.ts'
import { ArrivingMember } from './arriving-member.ts'
import { beginGroup } from './begin-log.ts'
import { appliedOf, createdAt, idOf, ledgerOptions, opaque, TestCluster, Writer } from './cluster.fixture.ts'
import { type GroupMember } from './group-member.ts'
import { type GroupPlaces } from './group-places.ts'
import { GroupRouter } from './group-router.ts'
import { emptyLog } from './left-log.ts'
import {
  createMemberDisk,
  memoryMemberOptions,
  openMemoryMember,
  type MemberDisk,
  type MemoryMemberOptions,
} from './member.fixture.ts'
import { NodeGroups } from './node-groups.ts'
import { until } from './replica.fixture.ts'
import { rootLogOf } from './root-log.ts'

export const manyLogs: KeyOperation = { type: 'groups', membersMin: 1, zonesMin: 1, registryAgeMsMax: 60_000 }

type Network = Map<string, MemoryNode>
type PeerMessage = Parameters<NodeGroups['receive']>[1]

/** A node with its data in memory. Its frames reach the others at a later turn of the event loop. */
export class MemoryNode {
  readonly faults: unknown[] = []
  readonly begun: string[] = []
  /** Groups that it has left, with the newest order that it knew then. */
  readonly left = new Map<string, number>()
  /** Groups whose trail it has deleted. */
  readonly removedTrails: string[] = []
  /** How often it lacked the data of a group. */
  arrivals = 0
  /** Added to the time of its clock. */
  laterMs = 0
  /** Added to the time by which the root log's leader records groups. */
  recordsLaterMs = 0
  /** Ends the process right after a group's state was written, and before its folder has its name. */
  crashesInBegin = false
  /** Limit of its log, whose segments have a sixteenth of it. Default: entries are kept for nobody. */
  logBytesMax: number | undefined
  readonly #cluster: TestCluster
  readonly #name: string
  readonly #network: Network
  readonly #log = createMemoryDisk()
  readonly #disks = new Map([[toHex(group0), createMemberDisk()]])
  #running:
    | { readonly groups: NodeGroups; readonly wal: Wal; readonly contents: WalContents; stop(): Promise<void> }
    | undefined

  constructor(cluster: TestCluster, name: string, network: Network) {
    this.#cluster = cluster
    this.#name = name
    this.#network = network
    network.set(this.id, this)
  }

  get id(): string {
    return toHex(idOf(this.#name))
  }

  get groups(): NodeGroups {
    return this.#running!.groups
  }

  /** Size of its log on the disk. */
  get logBytes(): number {
    return this.#running!.wal.bytes
  }

  get isUp(): boolean {
    return this.#running !== undefined
  }

  #send(to: string, header: PeerMessage, bodies: readonly Uint8Array[]): boolean {
    const target = this.#network.get(to)
    setImmediate(() => {
      if (target?.isUp === true) target.groups.receive(this.id, header, concatBytes(...bodies))
    })
    return target?.isUp === true
  }

  /** Damages the end of the log on its disk. To be called while it is stopped. */
  loseLastRecords(): void {
    const newest = this.#log.paths().findLast((path) => path.endsWith('.wal'))!
    for (const path of [newest, newest.replace(/wal$/, 'refs')]) {
      this.#log.damage(path, (bytes) => {
        const end = bytes.findLastIndex((byte) => byte !== 0) + 1
        return bytes.fill(0xee, Math.max(walSegmentHeaderBytes, end - 512), end)
      })
    }
  }

  /** The places on its disks that hold these bytes. */
  async holding(wanted: Uint8Array): Promise<string[]> {
    const bytes = Buffer.from(wanted)
    const found: string[] = []
    const search = async (name: string, disk: MemoryDisk): Promise<void> => {
      for (const path of disk.paths()) {
        const file = await disk.readFile(path)
        if (file !== undefined && Buffer.from(file).includes(bytes)) found.push(`${name} ${path}`)
      }
    }
    await search('log', this.#log)
    for (const [group, { trail, snapshots, state }] of this.#disks) {
      await search(`trail of ${group}:`, trail)
      await search(`snapshots of ${group}:`, snapshots)
      if ([...state.values()].some((value) => Buffer.from(value).includes(bytes))) found.push(`state of ${group}`)
    }
    return found
  }

  /** Its log of a group, as a restart would find it. */
  logOf(group: Uint8Array): WalGroupContents {
    return this.#running!.contents.group(group)
  }

  /** The largest tree of a group that it has signed. */
  signedSizeOf(group: Uint8Array): number {
    return this.#disks.get(toHex(group))?.signedHead.read()?.size ?? 0
  }

  /** Its only group beside the root log. */
  get group(): GroupMember | undefined {
    return this.#running?.groups.members[1]
  }

  async start(onDamage: WalDamagePolicy = 'truncateToLastGood'): Promise<void> {
    const wal = createMemoryWal(
      {
        segmentBytes: (this.logBytesMax ?? 65_536) / 16,
        identity: { cluster: this.#cluster.id, peerId: idOf(this.#name) },
        onDamage,
      },
      this.#log,
    )
    const contents = await wal.open()
    const router = new GroupRouter(() => {})
    const root = await openMemoryMember(this.#options(group0, wal, contents))
    router.add(group0, root)
    const groups = new NodeGroups({
      selfId: this.id,
      clock: {
        now: () => createdAt + Math.floor(performance.now()) + this.laterMs,
        monotonic: () => performance.now() + this.recordsLaterMs,
      },
      logger: silentLogger,
      root,
      wal,
      bytesMax: () => this.logBytesMax ?? Infinity,
      places: this.#places(root, wal, contents),
      router,
      send: (to, header, bodies = []) => this.#send(to, header, bodies),
      connected: (peer) => this.#network.get(peer)?.isUp === true,
      onFatal: (error) => this.#fail(error),
    })
    const ticks = setInterval(() => groups.tick(), 5)
    this.#running = {
      groups,
      wal,
      contents,
      async stop() {
        clearInterval(ticks)
        await groups.stop()
        await root.stop()
        await wal.close()
      },
    }
    root.start()
    await groups.openAll()
  }

  #fail(error: unknown): void {
    this.faults.push(error)
    this.#running?.groups.halt()
  }

  async stop(): Promise<void> {
    const running = this.#running
    this.#running = undefined
    await running?.stop()
  }

  #options(
    group: Uint8Array,
    wal: Wal,
    contents: WalContents,
    more: Pick<MemoryMemberOptions, 'root' | 'olderTrails'> = {},
  ): MemoryMemberOptions {
    return {
      cluster: this.#cluster,
      name: this.#name,
      group,
      wal,
      contents,
      readOnly: contents.readOnly,
      disk: this.#disks.get(toHex(group))!,
      send: (to, header, bodies) => this.#send(to, header, bodies),
      connected: (peer) => this.#network.get(peer)?.isUp === true,
      onFatal: (error) => this.#fail(error),
      retention: { entriesMax: this.logBytesMax === undefined ? 0 : 100_000, bytesMax: this.logBytesMax ?? 0 },
      clock: {
        ...systemClock,
        now: () => createdAt + Math.floor(performance.now()) + this.laterMs,
        monotonic: () => performance.now() + this.laterMs,
      },
      ...more,
    }
  }

  #places(root: GroupMember, wal: Wal, contents: WalContents): GroupPlaces {
    const diskOf = (group: Uint8Array): MemberDisk | undefined => this.#disks.get(toHex(group))
    const places: GroupPlaces = {
      readOnly: contents.readOnly,
      known: async () => {
        const groups = [...this.#disks.keys()].slice(1).filter((group) => !this.left.has(group))
        const isWhole = (group: string): boolean => this.#disks.get(group)!.state.size > 0
        for (const group of contents.readOnly ? [] : this.left.keys()) await places.clear(fromHex(group))
        return {
          whole: groups.filter(isWhole).map(fromHex),
          lacking: groups.filter((group) => !isWhole(group)).map(fromHex),
          left: [...this.left].map(([group, order]) => ({ group: fromHex(group), order })),
        }
      },
      begin: async (successor, [from, right]) => {
        const { group } = successor
        const disk: MemberDisk = createMemberDisk()
        await from!.copyStateTo(disk.state)
        const state = createMemoryStateStore(disk.state)
        const trail = await openMemoryTrail(0, disk.trail)
        const self = idOf(this.#name)
        await beginGroup({ state, trail, wal, contents: contents.group(group), self }, successor, ledgerOptions, right)
        await trail.close()
        this.begun.push(toHex(group))
        if (this.crashesInBegin) throw new Error('the process ends here')
        this.#disks.set(toHex(group), disk)
      },
      arrive: async (coming) => {
        const { group } = coming
        this.arrivals++
        this.left.delete(toHex(group))
        if (diskOf(group) === undefined) this.#disks.set(toHex(group), createMemberDisk())
        return ArrivingMember.open(await memoryMemberOptions(this.#options(group, wal, contents)), coming)
      },
      open: (group, olderTrails) =>
        openMemoryMember(this.#options(group, wal, contents, { root: rootLogOf(root), olderTrails })),
      leave: (group, order) => {
        this.left.set(toHex(group), order)
        return Promise.resolve()
      },
      clear: async (group) => {
        const { trail, signedHead } = diskOf(group)!
        this.#disks.set(toHex(group), { ...createMemberDisk(), trail, signedHead })
        await emptyLog(wal, group, contents.group(group))
      },
      trails: {
        open: async (group) => {
          const files = diskOf(group)?.trail
          const note = await files?.readFile('checkpoint')
          if (files === undefined || note === undefined) return undefined
          return openMemoryTrail(parseCheckpoint(parseNote(utf8ToString(note)).text).size, files)
        },
        begin: (group, tree, source) => {
          if (diskOf(group) === undefined) this.#disks.set(toHex(group), createMemberDisk())
          return beginTrail(diskOf(group)!.trail, tree, source)
        },
        remove: (group) => {
          diskOf(group)!.trail = createMemoryDisk()
          this.removedTrails.push(toHex(group))
          return Promise.resolve()
        },
      },
    }
    return places
  }
}

export async function leaderOf(
  nodes: readonly MemoryNode[],
  of: (node: MemoryNode) => GroupMember | undefined,
): Promise<GroupMember> {
  const leads = (): GroupMember | undefined =>
    nodes.map(of).find((member) => member !== undefined && member.replicator.leadingSince() !== undefined)
  await until(() => leads() !== undefined, 'one of them leads')
  return leads()!
}

export const keyOf = (name: string): Uint8Array => opaque(`key ${name}`, 33)
export const has = (node: MemoryNode, name: string): boolean =>
  node.group?.ledger.value('orders', keyOf(name)) !== undefined

/** Keys of other groups' data in the states of a node. */
export async function strayKeysOf({ groups }: MemoryNode): Promise<number> {
  let count = 0
  for (const { ledger } of groups.members) for await (const _ of ledger.strayKeys()) count++
  return count
}

/** A cluster whose root log has handed its data over. */
export class ManyLogs {
  readonly nodes: readonly MemoryNode[]
  readonly cluster: TestCluster
  readonly alice: Writer

  private constructor(cluster: TestCluster, names: readonly string[]) {
    const network: Network = new Map()
    this.cluster = cluster
    this.nodes = names.map((name) => new MemoryNode(cluster, name, network))
    this.alice = new Writer(cluster)
  }

  static async start(
    names = ['r1', 'r2', 'r3'],
    without: readonly number[] = [],
    snapshotEveryLeaves?: number,
    logBytesMax?: number,
  ): Promise<ManyLogs> {
    const many = new ManyLogs(await TestCluster.build(names, 'values', 3, snapshotEveryLeaves), names)
    const { cluster, alice, nodes } = many
    for (const node of nodes) node.logBytesMax = logBytesMax
    for (const [i, node] of nodes.entries()) if (!without.includes(i)) await node.start()
    for (const event of cluster.setup) await many.toRoot(event)
    await many.toRoot(alice.open())
    await many.toRoot(alice.bundle(alice.envelope(), alice.put('before')))
    await many.toRoot(cluster.event(manyLogs))
    return many
  }

  get up(): readonly MemoryNode[] {
    return this.nodes.filter(({ isUp }) => isUp)
  }

  async toRoot(proposal: Proposal): Promise<ProposalAnswer> {
    const root = await leaderOf(this.up, (node) => node.groups.root)
    return root.replica.propose({ ...proposal, receipt: false })
  }

  /** The leader of the group, once its first checkpoint is published. */
  async group(): Promise<GroupMember> {
    const leader = await leaderOf(this.up, (node) => node.group)
    await until(() => leader.replica.status().publishedSize >= 2, 'the group publishes')
    return leader
  }

  /** A client with a session in the group. */
  async writer(name = 'alice'): Promise<Writer> {
    return this.writerIn(await this.group(), name)
  }

  /** @param leader - of the group, which has published a checkpoint. */
  async writerIn(leader: GroupMember, name: string): Promise<Writer> {
    const { checkpoint } = await leader.replica.checkpoint()
    const { size: treeSize, rootHash } = parseCheckpoint(parseNote(checkpoint).text)
    const writer = new Writer(this.cluster, name, leader.ledger)
    await leader.replica.propose({ ...writer.open({ seen: { treeSize, rootHash } }), receipt: false })
    // The group has this envelope already. Its commands go on with it.
    await leader.replica.propose({ ...writer.bundle(writer.envelope()), receipt: false })
    return writer
  }

  async write(writer: Writer, name: string): Promise<Applied> {
    const { replica } = await this.group()
    return appliedOf(await replica.propose({ ...writer.bundle(writer.put(name)), receipt: false }))
  }

  get faults(): unknown[] {
    return this.nodes.flatMap(({ faults }) => faults)
  }

  async stop(): Promise<void> {
    for (const node of this.nodes) await node.stop()
  }
}
