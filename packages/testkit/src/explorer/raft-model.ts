/**
 * The bare core as a finite model: nodes with their disks, and a network of messages. Anything may happen at any time
 * within bounds.
 *
 * A sent message stays in the network forever. It can be delivered never, once or often, before or after any other.
 * That covers loss, duplication and reordering, and needs fewer states than a network that forgets. Time is abstract:
 * an election timeout may come at any moment, and no timer is part of a state. A disk finishes its writes in order, at
 * any moment. A crash leaves any first part of the writes under way.
 *
 * A node's steps depend only on its own state and the messages that it receives, and all nodes are equal. So the model
 * is one node, whose states and messages have numbers. Every node of a cluster is seen as this one, and the others are
 * counted from it in a circle.
 */
import { toHex } from '@cipherlog/core'
import {
  confStateOf,
  type EntryRef,
  type HardState,
  type Input,
  type Message,
  type PeerId,
  Raft,
  type RaftDump,
} from '@cipherlog/raft'
import { raftNetworkConfig } from '../raft/options.ts'
import { canonical, permuted } from './canonical.ts'
import { Interned } from './interned.ts'
import { partsOf, type RaftWrite, type WritePart } from '../raft/disk.ts'

export interface RaftBounds {
  readonly nodes: number
  /** The highest term in which a node campaigns. */
  readonly terms: number
  /** The longest log. A leader proposes only if the no-ops of later terms still fit. */
  readonly entries: number
  /** Crashes, of all nodes together. */
  readonly crashes: number
  /**
   * `async`: writes finish in order, at any later moment. `sync`: a step's write is done before the next step begins,
   * unless the node crashes in the middle of it. This has far fewer states.
   */
  readonly disk: 'async' | 'sync'
}

/** Actions of a node besides crashing. */
export type Action = 'campaign' | 'propose' | 'finishWrite'

/** The result of a step. */
export interface Outcome {
  /** The node's state after it, or {@link broken}. */
  readonly next: number
  /** Ascending; see {@link RaftModel.receiverOf}. */
  readonly sent: readonly number[]
  /** The failure, if there is one. */
  readonly says?: string
  /** For a crash: the interrupted action. */
  readonly during?: Action
}

/** The `next` of a step in which the core stopped, or promised something that its disk does not hold. */
export const broken = -1

export interface Steps {
  readonly then: Outcome
  /** Results of crashes in the middle of the step's write, with a synchronous disk. */
  readonly caught: readonly Outcome[]
}

/** One node: the core, its disk, and the writes between them. */
interface Local {
  readonly id: PeerId
  readonly dump: RaftDump
  readonly disk: { readonly hardState: HardState; readonly refs: readonly EntryRef[] }
  readonly writes: readonly RaftWrite[]
}

/** The part of a node's state that checkers read. */
export interface View {
  readonly role: string
  readonly term: number
  readonly commit: number
  /** Terms of the entries in the core and on its disk, from index 1. */
  readonly log: readonly number[]
  readonly disk: readonly number[]
  readonly writes: number
}

const digest = new Uint8Array(32)
const clockMs = raftNetworkConfig.initialTimeMs
const inputs = {
  campaign: { type: 'campaign' },
  propose: { type: 'propose', proposals: [{ proposalId: 0, kind: 3, bytes: 1, digest }], clockMs },
} as const satisfies Readonly<Record<string, Input>>

export class RaftModel {
  readonly bounds: RaftBounds
  /** The node itself, then the others in a circle. */
  readonly ids: readonly PeerId[]
  /** Every renaming of the other nodes: the new position of each. The first one changes nothing. */
  readonly renamings: readonly (readonly number[])[]
  readonly #locals = new Interned<Local>(canonical)
  readonly #messages = new Interned<Message>(canonical)
  readonly #views: View[] = []

  constructor(bounds: RaftBounds) {
    this.bounds = bounds
    this.ids = Array.from({ length: bounds.nodes }, (_, at) => toHex(new Uint8Array(16).fill(at + 1)))
    this.renamings = permutationsOf(this.ids.map((_, at) => at)).filter(([first]) => first === 0)
  }

  /** Number of known states of the node and of known messages to it. */
  get sizes(): { readonly nodeStates: number; readonly messages: number } {
    return { nodeStates: this.#locals.size, messages: this.#messages.size }
  }

  /** The node at the beginning. */
  initial(): number {
    const disk = { hardState: { term: 0, votedFor: undefined, commit: 0 }, refs: [] }
    const id = this.ids[0]!
    return this.#number({ id, dump: this.#restart(id, disk).dump(), disk, writes: [] })
  }

  view(node: number): View {
    const known = this.#views[node]
    if (known !== undefined) return known
    const { id, dump, disk, writes } = this.#locals.value(node)
    const raft = Raft.fromDump(this.#configOf(id), dump)
    const { role, term, commit, lastIndex } = raft.status
    const log = raft.log.slice(1, lastIndex + 1).map((ref) => ref.term)
    const view = { role, term, commit, log, disk: disk.refs.map((ref) => ref.term), writes: writes.length }
    this.#views[node] = view
    return view
  }

  /** Distance in the circle from the sender of a message to its receiver. */
  receiverOf(sent: number): number {
    return sent % this.ids.length
  }

  /** The receiver's number for a sent message. */
  messageOf(sent: number): number {
    return Math.floor(sent / this.ids.length)
  }

  /** For people: the text of message `number`, and the distance in the circle from its receiver to its sender. */
  describe(number: number): { readonly from: number; readonly says: string } {
    const { from, to: _, ...rest } = this.#messages.value(number)
    const says = JSON.stringify(rest, (key, value: unknown) => (key === 'digest' || key === 'time' ? undefined : value))
    return { from: this.ids.indexOf(from), says }
  }

  /** Possible actions of a node. */
  actions(node: number): readonly Action[] {
    const { role, term, log, writes } = this.view(node)
    const { terms, entries } = this.bounds
    const actions: Action[] = []
    if (role !== 'leader' && term < terms) actions.push('campaign')
    if (role === 'leader' && log.length + terms - term < entries) actions.push('propose')
    if (writes > 0) actions.push('finishWrite')
    return actions
  }

  act(node: number, action: Action): Steps {
    const local = this.#locals.value(node)
    return stepsOf(() => (action === 'finishWrite' ? this.#finishWrite(local) : this.#step(local, inputs[action])))
  }

  deliver(node: number, message: number): Steps {
    const input = { type: 'message', message: this.#messages.value(message), clockMs } as const
    return stepsOf(() => this.#step(this.#locals.value(node), input))
  }

  /** A crash between two steps, after each part of the writes under way. */
  crash(node: number): readonly Outcome[] {
    return this.#crashes(this.#locals.value(node), [])
  }

  /** The node's state after the others were renamed by `renamings[renaming]`. */
  renameNode(node: number, renaming: number): number {
    return this.#number(permuted(this.#locals.value(node), this.#renamed(this.renamings[renaming]!)))
  }

  renameMessage(message: number, renaming: number): number {
    return this.#messages.number(permuted(this.#messages.value(message), this.#renamed(this.renamings[renaming]!)))
  }

  #renamed(to: readonly number[]): ReadonlyMap<PeerId, PeerId> {
    return new Map(this.ids.map((id, at) => [id, this.ids[to[at]!]!]))
  }

  /** Takes one input. With a synchronous disk, also everything that follows before the next one. */
  #step(local: Local, input: Input): Steps {
    const { after, sent } = this.#stepOnce(local, input)
    if (this.bounds.disk === 'async' || after.writes.length === 0) {
      return { then: { next: this.#number(after), sent: ascending(sent) }, caught: [] }
    }
    const { then, caught } = stepsOf(() => this.#finishWrite(after))
    const withSent = (outcome: Outcome): Outcome => ({ ...outcome, sent: ascending([...sent, ...outcome.sent]) })
    return { then: withSent(then), caught: [...this.#crashes(after, sent), ...caught.map(withSent)] }
  }

  #finishWrite(local: Local): Steps {
    const [write, ...writes] = local.writes
    const disk = partsOf(write!).reduce(writePart, local.disk)
    return this.#step({ ...local, disk, writes }, { type: 'appended', ioId: write!.ioId })
  }

  /** Starts again from the disk, after each part of the writes under way. */
  #crashes(local: Local, sent: readonly number[]): readonly Outcome[] {
    if (this.bounds.crashes === 0) return []
    const parts = local.writes.flatMap(partsOf)
    return Array.from({ length: parts.length + 1 }, (_, done) => {
      const disk = parts.slice(0, done).reduce(writePart, local.disk)
      return outcomeOf(() => {
        const dump = this.#restart(local.id, disk).dump()
        return { next: this.#number({ ...local, dump, disk, writes: [] }), sent: ascending(sent) }
      })
    })
  }

  #stepOnce(local: Local, input: Input): { readonly after: Local; readonly sent: readonly number[] } {
    const raft = Raft.fromDump(this.#configOf(local.id), local.dump)
    const writes = [...local.writes]
    const sent: number[] = []
    for (const effect of raft.step(input)) {
      if (effect.type === 'append') {
        writes.push(effect)
      } else if (effect.type === 'send') {
        checkPromise(local.id, local.disk, effect.message)
        sent.push(this.#sentNumber(effect.message))
      } else if (effect.type === 'committed') {
        raft.step({ type: 'applied', index: effect.index })
      }
    }
    return { after: { ...local, dump: raft.dump(), writes }, sent }
  }

  /** The message as its receiver sees it, and how far the receiver is. */
  #sentNumber(message: Message): number {
    const { length } = this.ids
    const to = this.ids.indexOf(message.to)
    const renamed = this.#renamed(this.ids.map((_, at) => (at - to + length) % length))
    return this.#messages.number(permuted(message, renamed)) * length + to
  }

  #number(local: Local): number {
    return this.#locals.number(withoutCounters(local))
  }

  #restart(id: PeerId, disk: Local['disk']): Raft {
    return new Raft(this.#configOf(id), { ...disk, confState: confStateOf(this.ids) })
  }

  #configOf(id: PeerId) {
    return {
      ...raftNetworkConfig,
      id,
      preVote: false,
      checkQuorum: false,
      diskStallTicks: 0,
      maxAppendBytes: 1,
      random: () => 0,
    }
  }
}

function writePart(disk: Local['disk'], { hardState, truncateFrom, entries }: WritePart): Local['disk'] {
  const kept = truncateFrom === undefined ? disk.refs : disk.refs.slice(0, truncateFrom - 1)
  return { hardState: hardState ?? disk.hardState, refs: [...kept, ...entries.map(({ ref }) => ref)] }
}

/** Removes values that do not affect the future: counters of earlier writes, clocks, ids of proposals. */
function withoutCounters(local: Local): Local {
  const { core } = local.dump
  const { writes, election, replication } = core
  const before = writes.lastIoId - writes.writes.length
  const peers = replication.peers.map(
    ([id, progress]) =>
      [id, { ...progress, heardAt: -1, recentActive: true, activeBefore: true, offeredAt: 0 }] as const,
  )
  return {
    ...local,
    dump: {
      ...local.dump,
      core: {
        ...core,
        ticks: 0,
        clocks: [],
        proposals: { ...core.proposals, waiting: [] },
        election: { ...election, elapsed: 0, timeout: 0 },
        replication: { peers, heartbeatElapsed: 0 },
        writes: {
          ...writes,
          lastIoId: writes.writes.length,
          writes: writes.writes.map((write) => ({ ...write, ioId: write.ioId - before, held: once(write.held) })),
        },
      },
    },
    writes: local.writes.map((write) => ({ ...write, ioId: write.ioId - before })),
  }
}

/** Removes repeated messages. */
function once<T>(messages: readonly T[]): T[] {
  return [...new Map(messages.map((message) => [canonical(message), message])).values()]
}

/** A message must not leave before its sender's disk holds everything that it promises. */
function checkPromise(id: PeerId, { hardState, refs }: Local['disk'], message: Message): void {
  if (message.type === 'voteResp' && message.granted) {
    if (hardState.term === message.term && hardState.votedFor === message.to) return
    throw new Error(`${id} gave a vote that is not on its disk`)
  }
  if (message.type === 'appendResp' && message.accepted && message.index > refs.length) {
    throw new Error(`${id} acknowledged entries that are not on its disk`)
  }
}

function ascending(numbers: readonly number[]): readonly number[] {
  return [...new Set(numbers)].sort((a, b) => a - b)
}

/** The core stops by throwing. The search finds out whether it can get into that situation. */
function outcomeOf(step: () => Outcome): Outcome {
  try {
    return step()
  } catch (error) {
    return { next: broken, sent: [], says: String(error) }
  }
}

function stepsOf(steps: () => Steps): Steps {
  try {
    return steps()
  } catch (error) {
    return { then: { next: broken, sent: [], says: String(error) }, caught: [] }
  }
}

export function permutationsOf(items: readonly number[]): number[][] {
  if (items.length === 0) return [[]]
  return items.flatMap((item) => permutationsOf(items.filter((other) => other !== item)).map((rest) => [item, ...rest]))
}
