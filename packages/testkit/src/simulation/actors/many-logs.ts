/**
 * A cluster gets many logs, before or during faults: the operator lets the root log hand its data over. Then groups are split,
 * merged and moved between nodes, by orders that any leader of the root log is given. Clients do not change.
 *
 * Invariant: each group has a majority of members whose disks stay whole, as the cluster has. So all runs can be
 * survived.
 */
import { equalBytes, errorCode, invariant, RefusedError, toHex } from '@cipherlog/core'
import type { GroupEntry, KeyOperation } from '@cipherlog/format'
import { Operator } from '@cipherlog/operator'
import { routingKeyOf, rangeContains } from '@cipherlog/registry'
import type { NodeGroups } from '@cipherlog/server/pipeline'
import { nameIn } from '../checkers/service-check.ts'
import { idleNamespace, namespaces, permanentLog } from '../world/blueprint.ts'
import type { SimulatedClient, OperatorWorld } from './workload.ts'

const pauseMs = 300
const pollMs = 100
/** Mean time before each step. */
const stepMs = 500
const registryAgeMsMax = 60_000
const membersMin = 3
/** Groups that serve at once. Each costs time in every run. */
const groupsMax = 4
/** Orders that are open at once, for different groups. */
const ordersMax = 2
/** Blinded names begin with this byte, the version of their key. A hash follows. */
const nameKeyVersion = 1

interface Order {
  readonly what: string
  /** The groups' entries before the order: two if they are to be merged. */
  readonly entries: readonly [GroupEntry, GroupEntry?]
  /** Peer id of the node that is to join the group. */
  readonly comes?: Uint8Array | undefined
  readonly give: (groups: NodeGroups) => Promise<number>
}

export class ManyLogs {
  readonly #world: OperatorWorld
  readonly #client: SimulatedClient
  /** Numbers of the groups that get an order, or have one. */
  readonly #ordered = new Set<number>()
  #isMarking = false
  /** The number of the group that gets no orders. While there is one, all groups keep three members. */
  #idle: number | undefined

  constructor(world: OperatorWorld, client: SimulatedClient) {
    this.#world = world
    this.#client = client
  }

  /** Switches groups on and splits the first one at once, so that the faults of a run hit transactions across groups. */
  async prepare(): Promise<void> {
    await this.begin()
    await this.splitFirst()
  }

  /** Divides five nodes into two groups of three, which share one node or two. One of them has only {@link idleNamespace}. */
  async spread(): Promise<void> {
    const { fleet, prng, counts } = this.#world
    await this.#awaitFirstGroup()
    await this.#carryOut(splitAt(this.#serving[0]!, routingKeyOf(idleNamespace)))
    const ids = prng.shuffle(fleet.replicas).map(({ keys }) => keys.peerId)
    const going = [ids.slice(0, 2), prng.chance(0.7) ? ids.slice(2, 4) : ids.slice(1, 3)]
    await Promise.all(
      this.#serving.map(async ({ number, group }, at) => {
        for (const goes of going[at]!) {
          const entries = [fleet.directory.entries[number]!] as const
          await this.#carryOut({ what: moveName({ goes }), entries, give: (groups) => groups.move(group, { goes }) })
        }
      }),
    )
    const sizes = this.#serving.map(({ members }) => members.members.length).join()
    invariant(sizes === '3,3', 'The cluster has not got two groups of three.', { sizes })
    this.#idle = this.#serving.find(({ to }) => to === undefined)!.number
    counts.add('groups of three on five nodes')
  }

  async #awaitFirstGroup(): Promise<void> {
    await this.#switchOn()
    while (this.#world.fleet.directory.entries.length === 0) await this.#client.sleep(pollMs)
  }

  async begin(): Promise<void> {
    await this.#awaitFirstGroup()
    // A group that lacks a node can exchange members, and costs less.
    await this.#moveOnce(this.#serving[0]!)
  }

  splitFirst(): Promise<void> {
    return this.#carryOut(this.#split(this.#serving[0]!)!)
  }

  /** Changes the members of a group that holds names, if there are enough nodes. No other order may be open. */
  startMove(): void {
    const entry = this.#serving.find((each) => nameIn(each, this.#world.blueprint) !== undefined)
    if (entry !== undefined) this.#client.start(() => this.#moveOnce(entry))
  }

  async #moveOnce(entry: GroupEntry): Promise<void> {
    const move = this.#move(entry)
    if (move !== undefined) await this.#carryOut(move)
  }

  /**
   * Works until the workload ends and several groups serve. A step that has begun is finished, if needed after the faults have
   * ended.
   */
  start(): void {
    this.#client.start(() => this.#work())
  }

  async #work(): Promise<void> {
    const isOn = this.#world.fleet.directory.entries.length > 0
    if (!isOn) await this.#pause()
    const orders = Array.from({ length: ordersMax }, () => this.#giveOrders())
    await Promise.all([isOn || this.#switchOn(), this.#markBackups(), ...orders])
  }

  async #giveOrders(): Promise<void> {
    // The event may be on the log long before its operator has the answer.
    while (this.#world.fleet.directory.entries.length === 0) await this.#client.sleep(pauseMs)
    do {
      await this.#pause()
      await this.#client.awaitLocks()
      const order = this.#drawOrder()
      if (order === undefined) continue
      const numbers = order.entries.map((entry) => entry!.number)
      for (const number of numbers) this.#ordered.add(number)
      if (this.#world.hasLocks()) this.#world.counts.add(`${order.what} (ordered during locks)`)
      await this.#carryOut(order)
      for (const number of numbers) this.#ordered.delete(number)
    } while (this.#world.busy() || this.#hasWorkLeft)
  }

  get #hasWorkLeft(): boolean {
    const { fleet } = this.#world
    return !fleet.isSplit || this.#serving.some((entry) => fleet.replacedIn(entry) !== undefined)
  }

  get #serving(): readonly GroupEntry[] {
    return this.#world.fleet.directory.entries.filter(({ successors }) => successors === undefined)
  }

  #pause(): Promise<void> {
    return this.#client.sleep(this.#world.prng.float() * 2 * stepMs)
  }

  /** Another such event changes nothing. */
  async #switchOn(): Promise<void> {
    for (;;) {
      try {
        // Only the orders of this file are given.
        const placement = { paused: true }
        await this.#submit({ type: 'groups', membersMin, zonesMin: 1, registryAgeMsMax, placement })
        break
      } catch (error) {
        if (errorCode(error)?.startsWith('ERR_REGISTRY_') !== true) this.#client.expected(error)
        await this.#client.sleep(pauseMs)
      }
    }
    this.#world.counts.add('groups switched on')
  }

  /**
   * Creates backup points for all logs. No orders are given meanwhile, because a backup is refused while an order is
   * open.
   */
  async #markBackups(): Promise<void> {
    const { busy, prng, counts, fleet } = this.#world
    for (;;) {
      await this.#client.sleep(prng.float() * 12 * stepMs)
      if (!busy()) return
      if (fleet.directory.entries.length === 0) continue
      this.#isMarking = true
      while (this.#ordered.size > 0 && busy()) await this.#client.sleep(pauseMs)
      try {
        if (prng.chance(0.5)) {
          await this.#submit({ type: 'announceBackup' })
          counts.add('backup announced')
          await this.#pause()
        }
        await this.#client.awaitLocks()
        if (this.#world.hasLocks()) counts.add('backup asked for during locks')
        await this.#submit({ type: 'backup' })
        counts.add('backup marked')
      } catch (error) {
        // Other operators may be faster, and this client may not know the groups yet.
        if (!/^ERR_(GROUP_ORDER|REGISTRY_)/.test(errorCode(error) ?? '')) this.#client.expected(error)
      }
      this.#isMarking = false
    }
  }

  async #submit(operation: KeyOperation): Promise<void> {
    const operator = new Operator(await this.#client.log(), { signers: [this.#world.blueprint.operator] })
    await operator.submit(operation)
  }

  #drawOrder(): Order | undefined {
    const { prng, fleet, busy } = this.#world
    if (this.#isMarking) return undefined
    const serving = this.#serving
    const free = serving.filter(
      ({ number, order }) => order === undefined && !this.#ordered.has(number) && number !== this.#idle,
    )
    if (free.length === 0) return undefined
    const short = free.find((entry) => fleet.replacedIn(entry) !== undefined)
    // Some groups are split or merged before they have all members again.
    if (short !== undefined && (prng.chance(0.7) || !busy())) return this.#move(short)
    if (!fleet.isSplit && (prng.chance(0.7) || !busy())) return this.#split(free[0]!)
    if (!busy()) return undefined
    if (prng.chance(0.2 + serving.length / (groupsMax + 2))) {
      const merge = this.#merge(free)
      if (merge !== undefined) return merge
    }
    const entry = prng.pick(free)
    const mayMove = fleet.living.length > membersMin && prng.chance(0.6)
    return (mayMove ? this.#move(entry) : undefined) ?? (serving.length < groupsMax ? this.#split(entry) : undefined)
  }

  #merge(free: readonly GroupEntry[]): Order | undefined {
    const pairs = free.flatMap((left) => {
      const right = free.find(({ from }) => left.to !== undefined && equalBytes(from, left.to))
      return right !== undefined && idsOf(left.members) === idsOf(right.members) ? [[left, right] as const] : []
    })
    if (pairs.length === 0) return undefined
    const entries = this.#world.prng.pick(pairs)
    const [left, right] = entries
    return { what: 'groups merged', entries, give: (groups) => groups.merge(left.group, right.group) }
  }

  #split(entry: GroupEntry): Order | undefined {
    const { prng } = this.#world
    const inside = [
      ...Object.values(namespaces).map((name) => routingKeyOf(name)),
      ...[0x55, 0xaa].map((first) => routingKeyOf(permanentLog.name, Uint8Array.of(first))),
      ...[0x40, 0x80, 0xc0].map((first) => routingKeyOf(namespaces.kv, Uint8Array.of(nameKeyVersion, first))),
    ].filter((key) => rangeContains(entry, key) && toHex(key) !== toHex(entry.from))
    return inside.length === 0 ? undefined : splitAt(entry, prng.pick(inside))
  }

  #move(entry: GroupEntry): Order | undefined {
    const { prng, fleet, faults } = this.#world
    const present = fleet.membersOf(entry)
    const others = fleet.living.filter((replica) => !present.includes(replica))
    const replaced = fleet.replacedIn(entry)
    const going = replaced === undefined ? [undefined, ...present.map(({ keys }) => keys.peerId)] : [replaced]
    const exchanges = [undefined, ...others].flatMap((comes) =>
      going.map((goes) => ({
        ...(comes && { comes: comes.keys.peerId }),
        ...(goes && { goes }),
        after: [...present.filter(({ keys }) => keys.peerId !== goes), ...(comes === undefined ? [] : [comes])],
      })),
    )
    const membersMax = this.#idle === undefined ? Infinity : membersMin
    const possible = exchanges.filter(
      ({ comes, goes, after }) =>
        (comes ?? goes) !== undefined &&
        after.length >= membersMin &&
        after.length <= membersMax &&
        faults.suffice(after),
    )
    if (possible.length === 0) return undefined
    const { after: _, ...change } = prng.pick(possible)
    const what = replaced === undefined ? moveName(change) : 'group left a wiped node'
    return { what, entries: [entry], comes: change.comes, give: (groups) => groups.move(entry.group, change) }
  }

  /** Gives the order until the directory has it, and waits until the groups have answered. */
  async #carryOut({ what, entries, comes, give }: Order): Promise<void> {
    const { counts, fleet, busy } = this.#world
    const [entry] = entries
    const present = (): GroupEntry => fleet.directory.entries[entry.number]!
    const isDone = ({ successors, members }: GroupEntry): boolean =>
      successors !== undefined || idsOf(members) !== idsOf(entry.members)
    while (present().order === undefined && !isDone(present())) {
      if (fleet.isReplaced(comes) || (!busy() && entries.some((each) => this.#awaitsWipedNode(each!)))) return
      this.#give(give)
      await this.#client.sleep(pauseMs)
    }
    // An ended group keeps its order.
    while (present().order !== undefined && !isDone(present())) await this.#client.sleep(pauseMs)
    counts.add(isDone(present()) ? what : 'order declined')
  }

  /** A group refuses such a move only after ten minutes, and takes no other order until then. */
  #awaitsWipedNode({ number }: GroupEntry): boolean {
    const { fleet } = this.#world
    const change = fleet.directory.entries[number]!.order?.change
    return change?.type === 'move' && fleet.isReplaced(change.comes)
  }

  #give(give: Order['give']): void {
    const { scheduler, counts, fleet } = this.#world
    for (const { running } of fleet.living) {
      if (running === undefined || running.process.paused) continue
      if (running.member.replicator.status().role !== 'leader') continue
      scheduler.as(running.process, () => {
        give(running.groups).then(
          () => counts.add('order given'),
          (error: unknown) => counts.add(error instanceof RefusedError ? 'order refused' : 'order without an answer'),
        )
      })
    }
  }
}

function splitAt(entry: GroupEntry, at: Uint8Array): Order {
  return { what: 'group split', entries: [entry], give: (groups) => groups.split(entry.group, at) }
}

function moveName({ comes, goes }: { readonly comes?: Uint8Array; readonly goes?: Uint8Array }): string {
  if (comes === undefined) return 'node left a group'
  return goes === undefined ? 'node came to a group' : 'group moved'
}

function idsOf({ members }: GroupEntry['members']): string {
  return members
    .map(({ peerId }) => toHex(peerId))
    .sort()
    .join()
}
