/**
 * A cluster for the placement driver: nodes come, go and fail, load moves, orders take time, and reports are late. After
 * every plan it checks what has to hold at any time, and after a quiet time that the driver has converged.
 */
import { Prng } from '@cipherlog/testkit'
import { plan } from './plan.ts'
import { placementDefaults, type PlacementSettings } from './settings.ts'
import type { ClusterView, GroupView, Memory, NodeView, Order, Plan } from './view.ts'

export interface SimulatorOptions {
  readonly nodes: number
  readonly groups: number
  readonly zones: number
  readonly settings?: Partial<PlacementSettings>
  /** The weights from which each node gets one at random. */
  readonly weights?: readonly number[]
  /** The chance of each disturbed step that an operator cancels a move. Default: 0. */
  readonly cancelChance?: number
  /** The chance of each disturbed step that a disk is nearly filled. Default: 0. */
  readonly fillChance?: number
}

interface SimulatedNode {
  readonly id: string
  readonly zone: string
  readonly weight: number
  up: boolean
  retired: boolean
  seenMs: number
  /** The room for groups on its disk. Default: plenty, whatever it stores. */
  capacityBytes?: number
  /** The files of groups that have left, which it keeps until their new members have the history. */
  leftovers?: readonly { readonly bytes: number; readonly untilMs: number }[]
}

interface SimulatedGroup {
  readonly id: string
  from: number
  to: number
  /** As the driver sees them: `from`, `to`, and the middle. */
  readonly places: readonly [string, string, string]
  members: string[]
  leader: string | undefined
  /** The load on its leader; `measured` follows it within a minute. */
  load: number
  measured: number
  stateBytes: number
  order?: Plan['orders'][number]
  answerMs: number
  cancelledMs?: number
}

const second = 1000
const minute = 60 * second
const gibibyte = 2 ** 30
const stepMs = 10 * second
const fetchBytesPerMs = 40_000
/** The load on each follower, as a share of the leader's. */
const followerShare = 0.4

const hex = (place: number): string => Math.round(place).toString(16).padStart(12, '0')

export class Simulator {
  readonly random: Prng
  readonly nodes = new Map<string, SimulatedNode>()
  readonly groups = new Map<string, SimulatedGroup>()
  readonly counts: Record<string, number> = {}
  readonly settings: PlacementSettings
  readonly zones: number
  readonly #weights: readonly number[]
  nowMs = 0
  /** How much measurements of a steady load vary. */
  noise = 0.04
  /** How often a node got a group, as `group node`, while all was quiet. */
  readonly #came = new Map<string, number>()
  /** How often a node got the lead of a group in that time. */
  readonly #led = new Map<string, number>()
  #quiet = false
  #memory: Memory | undefined
  #number = 0
  last: Plan | undefined

  constructor(seed: number, { nodes, groups, zones, settings, weights = [1, 1, 1, 2] }: SimulatorOptions) {
    this.#weights = weights
    this.random = new Prng(seed)
    this.zones = zones
    this.settings = { ...placementDefaults, ...settings }
    for (let i = 0; i < nodes; i++) this.addNode()
    const width = 2 ** 47 / groups
    const ids = [...this.nodes.keys()]
    for (let i = 0; i < groups; i++) {
      const first = this.random.between(0, nodes - 1)
      // Neighbouring nodes, so that they are in different zones.
      const members = Array.from({ length: this.settings.membersMin }, (_, at) => ids[(first + at) % nodes]!)
      const load = (this.random.float() ** 2 * 0.9 * nodes) / groups
      this.#addGroup({
        from: i * width,
        to: (i + 1) * width,
        members,
        load,
        stateBytes: this.random.float() * gibibyte,
      })
    }
  }

  addNode(): void {
    const number = this.#number++
    const zone = `zone ${number % this.zones}`
    const weight = this.#weights[this.random.between(0, this.#weights.length - 1)]!
    const node = { id: `node ${number}`, zone, weight, up: true, retired: false }
    this.nodes.set(node.id, { ...node, seenMs: this.nowMs })
  }

  /** Something happens to a node or to the load. */
  disturb(): void {
    const { random } = this
    const nodes = [...this.nodes.values()].filter(({ retired }) => !retired)
    const node = nodes[random.between(0, nodes.length - 1)]!
    const down = nodes.filter(({ up }) => !up)
    const kind = random.between(0, 9)
    if (kind < 3 && down.length === 0) {
      this.#count('node stopped')
      node.up = false
    } else if (kind < 6 && down.length > 0) {
      this.#count('node back')
      down[0]!.up = true
    } else if (kind === 6) {
      this.#count('node added')
      this.addNode()
    } else if (kind === 7 && nodes.length > this.settings.membersMin + this.zones + 1) {
      this.#count('node retired')
      node.retired = true
    } else {
      this.#count('load moved')
      const groups = [...this.groups.values()]
      const group = groups[random.between(0, groups.length - 1)]!
      group.load = Math.min(1, random.chance(0.3) ? 0 : (group.load + 0.05) * 4 * random.float())
      if (random.chance(0.2)) group.stateBytes += 2 * gibibyte
    }
  }

  /** Leaves a node less than 2 GiB. Most nodes keep their room. */
  fill(): void {
    const roomy = [...this.nodes.values()].filter(({ capacityBytes }) => capacityBytes === undefined)
    if (roomy.length < this.nodes.size * 0.8) return
    const node = this.random.pick(roomy)
    this.#count('disk filled')
    node.capacityBytes = this.#usedBytes(node) + 2 * gibibyte * this.random.float()
  }

  #usedBytes({ id, leftovers = [] }: SimulatedNode): number {
    const kept = leftovers.reduce((sum, { bytes, untilMs }) => sum + (this.nowMs < untilMs ? bytes : 0), 0)
    return [...this.groups.values()].reduce(
      (sum, { members, stateBytes }) => sum + (members.includes(id) ? 2 * stateBytes : 0),
      kept,
    )
  }

  #freeBytes(id: string): number {
    const node = this.nodes.get(id)!
    return node.capacityBytes === undefined ? 500 * gibibyte : Math.max(1, node.capacityBytes - this.#usedBytes(node))
  }

  /** An operator cancels the first move that brings a node in. */
  cancel(): void {
    for (const group of this.groups.values()) {
      if (group.order?.kind !== 'move' || group.order.comes === undefined) continue
      this.#count('move cancelled')
      group.cancelledMs = this.nowMs
      delete group.order
      return
    }
  }

  /** From now on nothing happens but what the driver orders. Nodes that are down stay down. */
  rest(): void {
    this.#quiet = true
  }

  /** Ten seconds: reports, answers, a plan. */
  step(): Plan {
    this.nowMs += stepMs
    for (const node of this.nodes.values()) if (node.up) node.seenMs = this.nowMs
    for (const group of [...this.groups.values()]) {
      group.measured += (group.load - group.measured) / 3
      this.#elect(group)
      if (group.order !== undefined && this.nowMs >= group.answerMs) this.#answer(group, group.order)
    }
    const view = this.view()
    const result = plan(view, this.settings)
    this.#memory = result.memory
    this.#check(view, result)
    for (const order of result.orders) this.#accept(order)
    for (const { group, to } of result.transfers) {
      this.#count('leadership transferred')
      // Sometimes the leader cannot transfer leadership.
      if (!this.nodes.get(to)!.up || this.random.chance(0.1)) continue
      this.groups.get(group)!.leader = to
      if (this.#quiet) this.#led.set(`${group} ${to}`, (this.#led.get(`${group} ${to}`) ?? 0) + 1)
    }
    this.last = result
    return result
  }

  view(): ClusterView {
    const nodes = [...this.nodes.values()].map(({ id, zone, weight, retired, seenMs }): NodeView => ({
      id,
      zone,
      weight,
      retired,
      seenMs,
      freeBytes: this.#freeBytes(id),
    }))
    const groups = [...this.groups.values()].map((group): GroupView => {
      const { id, places, members, leader, measured, stateBytes, order } = group
      const [from, to, splitAt] = places
      const leaderLoad = measured * (1 + this.noise * (this.random.float() - 0.5))
      return {
        id,
        members,
        leaderLoad,
        stateBytes,
        from,
        to,
        splitAt,
        followerLoad: leaderLoad * followerShare,
        diskBytes: 2 * stateBytes,
        ...(leader === undefined ? {} : { leader }),
        ...(order === undefined ? {} : { order }),
      }
    })
    const memory = this.#memory === undefined ? {} : { memory: this.#memory }
    return { nowMs: this.nowMs, nodes, groups, ...memory }
  }

  /** Checks the properties that must hold once the driver has converged. */
  checkRest(): void {
    const groups = [...this.groups.values()]
    for (const { id, members, stateBytes } of groups) {
      const filling = members.filter((member) => this.#freeBytes(member) < 2 * gibibyte)
      this.#demand(
        filling.length === 0 || stateBytes < gibibyte / 100,
        `${id} stays on the filling ${filling.join(', ')}`,
      )
      const gone = members.filter((member) => !this.nodes.get(member)!.up || this.nodes.get(member)!.retired)
      this.#demand(gone.length === 0, `${id} still has ${gone.join(', ')}: ${this.#reasonsOf(id)}`)
      this.#demand(members.length >= this.settings.membersMin, `${id} has ${members.length} members`)
    }
    const { spreadBegin } = this.settings
    const shares = [...this.nodes.values()]
      .filter(({ up, retired }) => up && !retired)
      .map(({ id, weight }) => ({ id, weight, share: this.loadOf(id) / weight }))
    const sum = (of: (one: (typeof shares)[number]) => number): number => shares.reduce((all, one) => all + of(one), 0)
    const average = sum(({ share, weight }) => share * weight) / sum(({ weight }) => weight)
    for (const { id, share } of shares) {
      const isFar = Math.abs(share - average) > Math.max((spreadBegin + 0.1) * average, 0.05)
      const says = `${id} does ${share.toFixed(2)}, the average is ${average.toFixed(2)}, and the driver does not say why`
      this.#demand(!isFar || this.#reasonsOf(id) !== '', says)
      if (isFar) this.#count('node left uneven')
    }
  }

  loadOf(id: string): number {
    return [...this.groups.values()]
      .filter(({ members }) => members.includes(id))
      .reduce((sum, { leader, load }) => {
        const { groupLoad } = this.settings
        return sum + (leader === id ? Math.max(load, groupLoad) : Math.max(load * followerShare, groupLoad / 2))
      }, 0)
  }

  #reasonsOf(id: string): string {
    const own = this.last?.reasons.filter(({ group, node }) => group === id || node === id) ?? []
    return own.map(({ says }) => says).join(' ')
  }

  #check(view: ClusterView, { orders, transfers }: Plan): void {
    const { membersMin, zonesMin, ordersMax, arrivalsMax } = this.settings
    const busy = new Set(view.groups.flatMap(({ order }) => (order === undefined ? [] : groupsOf(order))))
    const open = view.groups.filter(({ order }) => order !== undefined).length + orders.length
    this.#demand(open <= ordersMax || orders.length === 0, `${open} orders are open`)
    for (const order of orders) {
      for (const group of groupsOf(order)) {
        this.#demand(!busy.has(group), `${group} gets a second order: ${JSON.stringify(order)}`)
        busy.add(group)
      }
      if (order.kind !== 'move') continue
      const { members, cancelledMs = -Infinity } = this.groups.get(order.group)!
      if (this.nowMs - cancelledMs < this.settings.moveAgainMs) {
        this.#demand(
          !order.why.includes('has a load of'),
          `${order.group} is moved for load right after a cancellation`,
        )
      }
      if (order.why.includes('the disk of')) {
        this.#count('move off a filling disk')
        const node = this.nodes.get(order.goes!)!
        const finalBytes = node.capacityBytes! - this.#usedBytes({ ...node, leftovers: [] })
        this.#demand(finalBytes < 2 * gibibyte, `${node.id} gives up more groups than it must`)
      }
      const after = afterMove(members, order)
      const zones = (ids: readonly string[]): number => new Set(ids.map((id) => this.nodes.get(id)!.zone)).size
      const least = Math.min(membersMin, members.length)
      this.#demand(after.length >= least, `${order.group} would have ${after.length} members`)
      this.#demand(zones(after) >= Math.min(zonesMin, zones(members)), `${order.group} would lose a zone`)
      if (order.comes === undefined) continue
      const { up, retired, seenMs } = this.nodes.get(order.comes)!
      const usable = !retired && (up || this.nowMs - seenMs <= this.settings.awayMs)
      this.#demand(usable && !members.includes(order.comes), `${order.comes} cannot join ${order.group}`)
    }
    const moves = [...view.groups.flatMap(({ order }) => (order === undefined ? [] : [order])), ...orders]
    const arrivals = new Map<string, number>()
    for (const order of moves) {
      if (order.kind !== 'move' || order.comes === undefined) continue
      const count = (arrivals.get(order.comes) ?? 0) + 1
      arrivals.set(order.comes, count)
      this.#demand(count <= arrivalsMax, `${order.comes} fetches ${count} groups`)
    }
    for (const { group, to } of transfers) {
      this.#demand(!busy.has(group), `${group} has an order, and is asked to transfer leadership`)
      this.#demand(this.groups.get(group)!.members.includes(to), `${to} is no member of ${group}`)
      this.#demand((this.#led.get(`${group} ${to}`) ?? 0) < 2, `${to} is to lead ${group} again and again`)
    }
  }

  #accept(order: Plan['orders'][number]): void {
    this.#count(`${order.kind} ordered`)
    const group = this.groups.get(order.group)!
    group.order = order
    const takesMs = order.kind === 'move' ? 5 * second + (2 * group.stateBytes) / fetchBytesPerMs : 5 * second
    group.answerMs = this.nowMs + takesMs
    if (!this.#quiet || order.kind !== 'move') return
    const pair = `${group.id} ${order.comes}`
    this.#came.set(pair, (this.#came.get(pair) ?? 0) + 1)
    this.#demand(this.#came.get(pair)! < 3, `${group.id} wanders back to ${order.comes} again: ${order.why}`)
  }

  #answer(group: SimulatedGroup, order: Order): void {
    if (order.kind === 'move') {
      const comes = order.comes === undefined ? undefined : this.nodes.get(order.comes)!
      if (comes?.up === false) {
        // The group waits for the new node, and refuses the order after ten minutes without progress.
        if (this.nowMs < group.answerMs + 10 * minute) return
        this.#count('move refused')
      } else {
        if (group.order!.why.includes('the disk of')) {
          const node = this.nodes.get(order.goes!)!
          node.leftovers = [
            ...(node.leftovers ?? []),
            { bytes: 2 * group.stateBytes, untilMs: this.nowMs + 5 * minute },
          ]
        }
        group.members = afterMove(group.members, order)
        if (group.leader === order.goes) group.leader = order.comes
      }
      delete group.order
      return
    }
    if (!this.#hasQuorum(group)) return
    this.groups.delete(group.id)
    const { members, leader } = group
    if (order.kind === 'split') {
      const middle = (group.from + group.to) / 2
      const part = 0.4 + 0.2 * this.random.float()
      for (const [from, to, share] of [
        [group.from, middle, part],
        [middle, group.to, 1 - part],
      ] as const) {
        const [load, stateBytes] = [group.load * share, group.stateBytes * share]
        this.#addGroup({ from, to, members: [...members], leader, load, stateBytes })
      }
      return
    }
    const right = this.groups.get(order.with)!
    this.groups.delete(right.id)
    const [load, stateBytes] = [group.load + right.load, group.stateBytes + right.stateBytes]
    this.#addGroup({ from: group.from, to: right.to, members, leader, load, stateBytes })
  }

  #addGroup(
    group: Pick<SimulatedGroup, 'from' | 'to' | 'members' | 'load' | 'stateBytes'> & { leader?: string | undefined },
  ): void {
    const id = `group ${this.#number++}`
    const { from, to } = group
    const places = [hex(from), hex(to), hex((from + to) / 2)] as const
    this.groups.set(id, { leader: group.members[0], ...group, id, places, measured: group.load, answerMs: 0 })
  }

  #elect(group: SimulatedGroup): void {
    if (group.leader !== undefined && this.nodes.get(group.leader)!.up) return
    const alive = group.members.filter((id) => this.nodes.get(id)!.up)
    group.leader = this.#hasQuorum(group) ? alive[this.random.between(0, alive.length - 1)] : undefined
  }

  #hasQuorum({ members }: SimulatedGroup): boolean {
    return members.filter((id) => this.nodes.get(id)!.up).length > members.length / 2
  }

  #count(what: string): void {
    this.counts[what] = (this.counts[what] ?? 0) + 1
  }

  #demand(holds: boolean, says: string): void {
    if (!holds) throw new Error(`after ${this.nowMs / minute} min: ${says}`)
  }
}

const groupsOf = (order: Order): readonly string[] =>
  order.kind === 'merge' ? [order.group, order.with] : [order.group]

const afterMove = (members: readonly string[], { comes, goes }: { comes?: string; goes?: string }): string[] => [
  ...members.filter((id) => id !== goes),
  ...(comes === undefined ? [] : [comes]),
]

/** Two hours of disturbances; four without, in the last of which nothing may be ordered. */
const hours = { disturbed: 2, settling: 3, resting: 1 }

/**
 * @returns how often each kind of event has happened
 * @throws Error if the driver breaks a guarantee, keeps moving groups or does not converge
 */
export function runPlacementSeed(
  seed: number,
  options: SimulatorOptions = clusterOf(seed),
  { disturbed, settling, resting } = hours,
): Readonly<Record<string, number>> {
  const random = new Prng(seed + 1_000_000)
  const simulator = new Simulator(seed, options)
  const steps = (hours: number): number => (hours * 60 * minute) / stepMs
  for (let i = 0; i < steps(disturbed); i++) {
    if (random.chance(0.05)) simulator.disturb()
    if (options.cancelChance !== undefined && random.chance(options.cancelChance)) simulator.cancel()
    if (options.fillChance !== undefined && random.chance(options.fillChance)) simulator.fill()
    simulator.step()
  }
  simulator.rest()
  for (let i = 0; i < steps(settling); i++) {
    // Noise can lift a node over the limit at any time. Only the changes that the driver causes by itself must come to an
    // end.
    if (i > steps(settling) * 0.7) simulator.noise = 0
    simulator.step()
  }
  for (let i = 0; i < steps(resting); i++) {
    const { orders, transfers } = simulator.step()
    const [late] = [...orders, ...transfers]
    if (late !== undefined) throw new Error(`the driver does not come to rest: ${JSON.stringify(late)}`)
  }
  simulator.checkRest()
  return simulator.counts
}

function clusterOf(seed: number): SimulatorOptions {
  const random = new Prng(seed + 2_000_000)
  const zones = random.between(1, 4)
  const nodes = random.between(zones + 5, 24)
  const settings = { coldMs: 30 * minute, zonesMin: random.between(1, Math.min(3, zones)) }
  return { nodes, groups: random.between(1, 80), zones, settings }
}
