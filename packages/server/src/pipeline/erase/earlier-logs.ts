/**
 * Removes erased bodies from the predecessors of a group. The trail of a predecessor is on every node that runs one of
 * its successors, and that of the root log is on every node. So the group's members name these bodies to the other
 * nodes, until each has confirmed that they are gone.
 *
 * Invariant: a node that is not a member of a group overwrites only the bodies that a quorum of the group's members
 * names.
 */
import { equalBytes, errorCode, toHex } from '@cipherlog/core'
import { group0, type GroupEntry } from '@cipherlog/format'
import type { PeerHeader } from '@cipherlog/format/peer-frame'
import type { ErasedBodies } from '@cipherlog/storage'
import type { GroupMember } from '../group-member.ts'
import { readLeaf, readZeroed } from '../trail-leaves.ts'
import { packLeaves } from './erased-leaves.ts'
import type { ErasableTrail } from './erasable-trail.ts'

/** The number of packs that are named to a node at a time. */
const packsAtOnce = 64
/** Transient errors: the trail is being replaced, lacks a part, or waits for a repair. */
export const transientCodes = ['ERR_STORAGE_CLOSED', 'ERR_TRAIL_NOT_HERE', 'ERR_UNAVAILABLE', 'ERR_NOT_LEADER']

export type ErasureFrame = Extract<PeerHeader, { readonly type: 'erasedBodies' | 'bodiesGone' }>
type Named = Extract<ErasureFrame, { readonly type: 'erasedBodies' }>

/** Erased bodies in a pack of an earlier log. */
export interface ErasedPack {
  readonly generation: number
  /** At least one leaf. */
  readonly bodies: readonly ErasedBodies[]
}

/** The erasures of a group that concern earlier logs. */
export interface EarlierErasures {
  readonly by: Uint8Array
  /** The leaf of the newest erasure in the group's log. */
  readonly erasure: number
  /** The packs with erased bodies. They are already overwritten on this node. */
  readonly packs: readonly ErasedPack[]
}

export interface EarlierLogsOptions {
  /** The directory. */
  readonly entries: () => readonly GroupEntry[]
  /** The other nodes of the cluster. */
  readonly nodes: () => readonly string[]
  /** The trail of the log with this generation, if it is here. */
  readonly trailOf: (generation: number) => ErasableTrail | undefined
  /** Whether this node needs that trail, which may not have arrived yet, or has files of it that cannot be opened. */
  readonly needsTrail: (generation: number) => boolean
  /** The replica of that log, if it runs here. */
  readonly replicaOf: (generation: number) => Pick<GroupMember, 'ledger' | 'forget'> | undefined
  /**
   * Removes the entries of groups that this node has left from its write-ahead log. Returns false if it has to be
   * called again.
   */
  readonly purgeLeft: () => Promise<boolean>
  /** Called with bodies that a group has had overwritten on this node. */
  readonly onErased: (by: Uint8Array, pack: ErasedPack) => Promise<void>
  /** @returns false if the frame was dropped. */
  readonly send: (to: string, header: ErasureFrame) => boolean
  readonly onFatal: (error: unknown) => void
}

/** The bodies of one pack that members of a group have named, by member. */
interface Order {
  readonly named: Map<string, readonly ErasedBodies[]>
  isBusy: boolean
}

export class EarlierLogs {
  readonly #options: EarlierLogsOptions
  readonly #orders = new Map<string, Order>()
  /** For each pack, the nodes that have confirmed its erasure. */
  readonly #gone = new Map<string, Set<string>>()
  /** By group: the nodes whose confirmation its erasure waits for. */
  readonly #unconfirmed = new Map<string, readonly string[]>()
  /** Generations of the logs whose replicas here have erased bodies. */
  readonly #awaited = new Set<number>()
  readonly #reported = new WeakSet<EarlierErasures>()

  constructor(options: EarlierLogsOptions) {
    this.#options = options
  }

  /**
   * Makes as much progress as is possible now.
   * @returns whether the bodies are gone from every node. If not, call it again.
   */
  async forget(erasures: EarlierErasures): Promise<boolean> {
    if (!this.#reported.has(erasures))
      for (const pack of erasures.packs) await this.#options.onErased(erasures.by, pack)
    this.#reported.add(erasures)
    const last = new Map(erasures.packs.map(({ generation, bodies }) => [generation, lastLeafOf(bodies)]))
    let isDone = this.#areGoneElsewhere(erasures)
    for (const [generation, leaf] of last) if (!(await this.isForgotten(erasures.by, generation, leaf))) isDone = false
    if (isDone) for (const pack of erasures.packs) this.#gone.delete(nameOf(erasures, pack))
    return isDone
  }

  /** The nodes that have yet to confirm the erasure of a group. */
  unconfirmed(by: Uint8Array): readonly string[] {
    return this.#unconfirmed.get(toHex(by)) ?? []
  }

  /** Whether an erasure waits for the replica of an ended group to leave this node. */
  awaits(generation: number): boolean {
    return this.#awaited.has(generation)
  }

  /**
   * Whether the bodies up to a leaf, and their keys, are gone from every state, snapshot and write-ahead log here. The
   * root log keeps running, and clears its own files. The replica of an ended group has them until it leaves, and its
   * entries outlast it in the shared write-ahead log. Each log that began later has inherited the keys, even if it
   * has no erased body of its own.
   * @param by - the group that has erased them.
   */
  async isForgotten(by: Uint8Array, generation: number, leaf: number): Promise<boolean> {
    const { entries, replicaOf, purgeLeft } = this.#options
    const eraser = entries().find(({ group }) => equalBytes(group, by))?.generation ?? Infinity
    const ended = entries()
      .filter(({ successors }) => successors !== undefined)
      .map((entry) => entry.generation)
      .filter((each) => each > generation && each < eraser)
    const holders = [generation, ...ended].filter((each) => replicaOf(each) !== undefined)
    const root = holders.map(replicaOf).find((replica) => equalBytes(replica!.ledger.group, group0))
    const leaving = holders.filter((each) => replicaOf(each) !== root)
    for (const each of leaving) this.#awaited.add(each)
    // A root log that began with a restore has only the keys. The bodies are in the trail of an earlier generation.
    const lastInRoot = root === replicaOf(generation) ? leaf : 0
    return ((await root?.forget(lastInRoot)) ?? true) && leaving.length === 0 && (await purgeLeft())
  }

  #areGoneElsewhere(erasures: EarlierErasures): boolean {
    const { entries, nodes, send } = this.#options
    const { by, erasure, packs } = erasures
    if (packs.length === 0) return true
    const entry = entries().find(({ group }) => equalBytes(group, by))
    // A group enters the directory right after it has begun.
    if (entry === undefined) return false
    const unconfirmed: string[] = []
    this.#unconfirmed.set(toHex(by), unconfirmed)
    // Members are asked too, because one that is down may lose the group, and then never applies the erasure.
    for (const node of nodes()) {
      const left = packs.filter((pack) => this.#gone.get(nameOf(erasures, pack))?.has(node) !== true)
      if (left.length > 0) unconfirmed.push(node)
      for (const pack of left.slice(0, packsAtOnce)) {
        const name = nameOf(erasures, pack)
        if (!this.#gone.has(name)) this.#gone.set(name, new Set())
        const bodies = pack.bodies.map(({ leaf, commands }) => ({ leaf, commands: [...commands] }))
        send(node, { type: 'erasedBodies', by, erasure, generation: pack.generation, bodies })
      }
    }
    return unconfirmed.length === 0
  }

  receive(from: string, frame: ErasureFrame): void {
    if (frame.type === 'bodiesGone') {
      // An answer to a question that was not asked is dropped.
      this.#gone.get(nameOf(frame, { generation: frame.generation, bodies: [frame] }))?.add(from)
      return
    }
    this.#follow(from, frame).catch((error: unknown) => {
      if (!transientCodes.includes(errorCode(error) ?? '')) this.#options.onFatal(error)
    })
  }

  async #follow(from: string, frame: Named): Promise<void> {
    const { entries, trailOf, needsTrail, send } = this.#options
    const { by, erasure, generation, bodies } = frame
    const members = entries().find(({ group }) => equalBytes(group, by))?.members
    if (members?.members.some(({ peerId }) => toHex(peerId) === from) !== true) return
    const { leaf } = bodies[0]!
    const trail = trailOf(generation)
    if (trail === undefined && needsTrail(generation)) return
    if (trail !== undefined) {
      if (bodies.some((each) => each.leaf >= trail.size)) return
      // Members of different releases list the leaves of a pack in different orders.
      const name = `${toHex(by)} ${generation} ${Math.floor(leaf / packLeaves)}`
      const order = this.#orders.get(name) ?? { named: new Map(), isBusy: false }
      this.#orders.set(name, order)
      order.named.set(from, bodies)
      if (order.isBusy) return
      order.isBusy = true
      try {
        // A repair that has its verdicts from before the erasure could refill zeros after they were confirmed.
        await trail.erase([])
        const left = await notZeroed(trail, bodies)
        const agreed = left.flatMap((each) => agreedOf(each, [...order.named.values()], members.quorum))
        if (agreed.length > 0) {
          await trail.erase(agreed)
          await this.#options.onErased(by, { generation, bodies: agreed })
        }
        // A pack in the gap of a trail may be fetched again.
        if (countOf(agreed) < countOf(left) || trail.trailFrom > 0) return
        if (!(await this.isForgotten(by, generation, lastLeafOf(bodies)))) return
        this.#orders.delete(name)
      } finally {
        order.isBusy = false
      }
    } else if (!(await this.isForgotten(by, generation, lastLeafOf(bodies)))) return
    send(from, { type: 'bodiesGone', by, erasure, generation, leaf })
  }
}

const nameOf = ({ by, erasure }: Pick<EarlierErasures, 'by' | 'erasure'>, pack: NamedPack): string =>
  `${toHex(by)} ${erasure} ${pack.generation} ${pack.bodies[0]!.leaf}`

interface NamedPack {
  readonly generation: number
  readonly bodies: readonly { readonly leaf: number }[]
}

/** The bodies of a pack are in the order in which they were found, not in that of their leaves. */
const lastLeafOf = (bodies: readonly ErasedBodies[]): number => Math.max(...bodies.map(({ leaf }) => leaf))

const countOf = (bodies: readonly ErasedBodies[]): number =>
  bodies.reduce((sum, { commands }) => sum + commands.length, 0)

/** The bodies in the list that are not overwritten yet. */
async function notZeroed(trail: ErasableTrail, bodies: readonly ErasedBodies[]): Promise<ErasedBodies[]> {
  const left: ErasedBodies[] = []
  for (const { leaf, commands } of bodies) {
    const { bundle } = await readLeaf(trail, leaf)
    if (bundle === undefined) continue
    const zeroed = await readZeroed(trail, leaf, bundle)
    const rest = commands.filter(
      (command) => bundle.heads[command]?.ciphertext !== undefined && !zeroed.includes(command),
    )
    if (rest.length > 0) left.push({ leaf, commands: rest })
  }
  return left
}

/** The commands of a leaf that at least `quorum` members name. */
function agreedOf(
  { leaf, commands }: ErasedBodies,
  named: readonly (readonly ErasedBodies[])[],
  quorum: number,
): ErasedBodies[] {
  const ofLeaf = named.map((bodies) => bodies.find((each) => each.leaf === leaf)?.commands ?? [])
  const agreed = commands.filter((command) => ofLeaf.filter((each) => each.includes(command)).length >= quorum)
  return agreed.length > 0 ? [{ leaf, commands: agreed }] : []
}
