/**
 * Searches every state that the bare core can reach within bounds (raft-model.ts), and checks Raft's properties
 * (properties.ts) in each.
 *
 * A state has the nodes' states, a history, the crashes left and the messages sent. There are three reductions, all
 * exact:
 *
 * - States that differ only in the names of nodes count once.
 * - A state is not searched if another one covers it (covering.ts), because every failure that it can reach can be
 *   reached from the other too. For example, no node has to receive a message or to crash, so a state with more
 *   messages and crashes covers one with fewer. Only messages without a substitute among the others are kept.
 * - If a delivery leads to a state that covers the one before it, the search continues there and tries no other step
 *   before it. So the order in which nodes learn harmless facts does not matter.
 *
 * With an asynchronous disk a node has too many states to compute the covering relations. A state then covers only
 * those with equal nodes.
 */
import { numbersIn } from './bit-rows.ts'
import { type Covering, coverings, equality } from './covering.ts'
import { Interned } from './interned.ts'
import { NodeGraph } from './node-graph.ts'
import { checkProperties, type History, PropertyViolation } from './properties.ts'
import { broken, type Outcome, permutationsOf, type RaftBounds, type View } from './raft-model.ts'

export interface Exploration {
  readonly bounds: RaftBounds
  /** Number of searched states. No earlier state covers them. */
  readonly states: number
  /** Number of different combinations of node states and history among them. */
  readonly combinations: number
  /** Number of different states of a single node, and of different messages to it. */
  readonly nodeStates: number
  readonly messages: number
  /** Steps from one state to another. */
  readonly transitions: number
  /**
   * Number of states with a leader in the history, with a committed entry, and after a crash. A situation that never
   * occurred was not tested.
   */
  readonly led: number
  readonly committed: number
  readonly crashed: number
  /** Every state within the bounds was searched. */
  readonly complete: boolean
  readonly violation?: { readonly says: string; readonly trace: readonly string[] }
}

export interface ExploreOptions {
  /** The search stops at this number, incomplete. */
  readonly statesMax?: number
  /** Called for every searched state. */
  readonly visit?: (nodes: readonly View[], history: History) => void
}

/** With an asynchronous disk: messages that a node can receive. */
const messagesMax = 512

interface Step {
  readonly at: number
  /** The action of node `at`, or the number of the message that it received. */
  readonly how: string | number
  readonly crash: boolean
}

interface Situation {
  readonly nodes: readonly number[]
  readonly history: number
  readonly crashes: number
  /** By receiver, as bits. */
  readonly messages: Int32Array
}

interface State extends Situation {
  /** The messages, and all messages for which they are substitutes. */
  readonly covered: Int32Array
  /** A state that was found later covers this one. */
  superseded: boolean
  /** The way to this state: the steps from an earlier state, and the renaming of the nodes afterwards. */
  readonly from: State | undefined
  readonly steps: readonly Step[]
  readonly renaming: number
}

/** Results of deliveries to a node in one state, as bits by message. */
interface Deliveries {
  /** Messages whose result is known. */
  readonly known: Int32Array
  /** The state afterwards covers the one before, or it is the same and a message was sent. */
  readonly forward: Int32Array
  /** The delivery makes nothing new possible. */
  readonly idle: Int32Array
}

export function exploreRaft(bounds: RaftBounds, options: ExploreOptions = {}): Exploration {
  return new Search(bounds).run(options)
}

class Search {
  readonly #bounds: RaftBounds
  readonly #graph: NodeGraph
  /** By crashes left. */
  readonly #coverings: readonly Covering[]
  /** Words of a set of messages to one node. */
  readonly #width: number
  readonly #histories = new Interned<History>((history) => JSON.stringify(history))
  /** Every renaming: the new position of each node, and the renaming of the others from each node's view. */
  readonly #renamings: readonly { readonly to: readonly number[]; readonly others: readonly number[] }[]
  readonly #renamedHistories: number[][]
  /** By crashes left, then by nodes and history. */
  readonly #seen: readonly Map<string, State[]>[]
  /** By crashes left and state of a node. */
  readonly #deliveries: readonly Deliveries[][]
  readonly #open = new Open()
  #transitions = 0

  constructor(bounds: RaftBounds) {
    this.#bounds = bounds
    this.#graph = new NodeGraph(bounds)
    const byCrashes = Array.from({ length: bounds.crashes + 1 })
    if (bounds.disk === 'sync') {
      this.#graph.close()
      this.#coverings = coverings(this.#graph)
    } else {
      const same = equality(messagesMax)
      this.#coverings = byCrashes.map(() => same)
    }
    this.#width = this.#coverings[0]!.substitutes(this.#graph.initial).width
    this.#seen = byCrashes.map(() => new Map<string, State[]>())
    this.#deliveries = byCrashes.map(() => [])
    const positions = Array.from({ length: bounds.nodes }, (_, at) => at)
    const known = this.#graph.model.renamings.map((to) => to.join())
    this.#renamings = permutationsOf(positions).map((to) => {
      const seenFrom = (at: number): number[] =>
        positions.map((distance) => (to[(at + distance) % bounds.nodes]! - to[at]! + bounds.nodes) % bounds.nodes)
      return { to, others: positions.map((at) => known.indexOf(seenFrom(at).join())) }
    })
    this.#renamedHistories = this.#renamings.map(() => [])
  }

  run({ statesMax = Infinity, visit }: ExploreOptions): Exploration {
    const { nodes, crashes } = this.#bounds
    const initial = Array<number>(nodes).fill(this.#graph.initial)
    const history = this.#histories.number({ leaders: [], committed: [] })
    this.#add({ nodes: initial, history, crashes, messages: new Int32Array(nodes * this.#width) }, undefined, [])
    const counts = { states: 0, led: 0, committed: 0, crashed: 0 }
    let violation: Exploration['violation']
    while (counts.states < statesMax && violation === undefined) {
      const state = this.#open.pop()
      if (state === undefined) break
      if (state.superseded) continue
      counts.states++
      const { leaders, committed } = this.#histories.value(state.history)
      if (leaders.length > 0) counts.led++
      if (committed.length > 0) counts.committed++
      if (state.crashes < crashes) counts.crashed++
      visit?.(this.#views(state.nodes), { leaders, committed })
      violation = this.#expand(state)
    }
    const found = {
      bounds: this.#bounds,
      ...counts,
      combinations: this.#seen.reduce((sum, { size }) => sum + size, 0),
      ...this.#graph.sizes,
      transitions: this.#transitions,
      complete: this.#open.size === 0 && violation === undefined,
    }
    return violation === undefined ? found : { ...found, violation }
  }

  /** Tries every step from `state`. Returns the failure, if there is one. */
  #expand(state: State): Exploration['violation'] {
    for (const { step, outcome } of this.#stepsFrom(state)) {
      const taken = [step]
      try {
        const next = this.#take(state, step, outcome)
        if (next === undefined) continue
        this.#transitions++
        this.#add(this.#advance(next, taken), state, taken)
      } catch (error) {
        if (!(error instanceof PropertyViolation)) throw error
        return { says: error.message, trace: this.#traceTo(state, taken) }
      }
    }
    return undefined
  }

  *#stepsFrom({ nodes, crashes, messages }: Situation): Generator<{ step: Step; outcome: Outcome }> {
    for (const [at, node] of nodes.entries()) {
      const { actions, crashes: crashed } = this.#graph.state(node)
      for (const { action, then } of actions) yield { step: { at, how: action, crash: false }, outcome: then }
      if (crashes > 0) {
        for (const outcome of crashed) yield { step: { at, how: outcome.during ?? '', crash: true }, outcome }
      }
      const { idle } = this.#deliveriesTo(node, crashes, messages, at)
      const waiting = messages.subarray(at * this.#width, (at + 1) * this.#width).map((word, i) => word & ~idle[i]!)
      for (const how of numbersIn(waiting, 0, this.#width)) {
        const { then, caught } = this.#graph.deliver(node, how)
        yield { step: { at, how, crash: false }, outcome: then }
        if (crashes > 0) for (const outcome of caught) yield { step: { at, how, crash: true }, outcome }
      }
    }
  }

  /** The messages of `messages` that go to node `at`, which is in state `node`. */
  #deliveriesTo(node: number, crashes: number, messages: Int32Array, at: number): Deliveries {
    const width = this.#width
    const empty = (): Int32Array => new Int32Array(width)
    const found = (this.#deliveries[crashes]![node] ??= { known: empty(), forward: empty(), idle: empty() })
    const covering = this.#coverings[crashes]!
    for (let i = 0; i < width; i++) {
      const news = messages[at * width + i]! & ~found.known[i]!
      if (news === 0) continue
      found.known[i]! |= news
      for (const bit of numbersIn(Int32Array.of(news), 0, 1)) {
        const { then, caught } = this.#graph.deliver(node, i * 32 + bit)
        if (then.next === broken) continue
        const goesBack = covering.covers(node, then.next) && then.sent.length === 0
        if (goesBack && (crashes === 0 || caught.length === 0)) found.idle[i]! |= 1 << bit
        if (!goesBack && covering.covers(then.next, node)) found.forward[i]! |= 1 << bit
      }
    }
    return found
  }

  /** The situation after a step; undefined if `state` covers it. */
  #take(state: State, { at, crash }: Step, { next, sent, says }: Outcome): Situation | undefined {
    if (next === broken) throw new PropertyViolation(says)
    const node = state.nodes[at]!
    const covering = this.#coverings[state.crashes]!
    if (!crash && covering.covers(node, next) && this.#areSent(state.covered, at, sent)) return undefined
    const messages = this.#send(state.messages, at, sent)
    return this.#move({ ...state, crashes: state.crashes - Number(crash), messages }, at, next)
  }

  /** Node `at` is in state `next` now. */
  #move({ nodes: before, history, crashes, messages }: Situation, at: number, next: number): Situation {
    if (before[at] === next) return { nodes: before, history, crashes, messages }
    const nodes = before.with(at, next)
    const known = this.#histories.value(history)
    const after = checkProperties(known, this.#views(nodes), at)
    return { nodes, history: after === known ? history : this.#histories.number(after), crashes, messages }
  }

  /** Takes every delivery that leads to a covering situation, and adds it to `taken`. */
  #advance(from: Situation, taken: Step[]): Situation {
    let situation = from
    for (let next = this.#forward(situation, taken); next !== undefined; next = this.#forward(situation, taken)) {
      situation = next
    }
    return situation
  }

  #forward(situation: Situation, taken: Step[]): Situation | undefined {
    const { nodes, crashes, messages } = situation
    const covering = this.#coverings[crashes]!
    const width = this.#width
    let covered: Int32Array | undefined
    for (const [at, node] of nodes.entries()) {
      const { forward } = this.#deliveriesTo(node, crashes, messages, at)
      for (let i = 0; i < width; i++) {
        const word = messages[at * width + i]! & forward[i]!
        if (word === 0) continue
        for (const bit of numbersIn(Int32Array.of(word), 0, 1)) {
          const how = i * 32 + bit
          const { next, sent } = this.#graph.deliver(node, how).then
          // Something must be new. Otherwise the search could move back and forth between states that cover each other.
          covered ??= this.#coveredBy(situation)
          if (covering.covers(node, next) && this.#areSent(covered, at, sent)) continue
          taken.push({ at, how, crash: false })
          return this.#move({ ...situation, messages: this.#send(messages, at, sent) }, at, next)
        }
      }
    }
    return undefined
  }

  /** Adds the situation to the search, unless a known state covers it. */
  #add(situation: Situation, from: State | undefined, steps: readonly Step[]): void {
    const { renaming, ...renamed } = this.#canonical(situation)
    const { nodes, history, crashes } = renamed
    const messages = this.#withoutCovered(renamed)
    for (let left = crashes; left <= this.#bounds.crashes; left++) {
      const rivals = this.#seen[left]!.get(this.#keyOf(nodes, history, left))
      if (rivals?.some(({ covered }) => isPart(messages, covered)) === true) return
    }
    const covered = this.#coveredBy(renamed)
    const state: State = { nodes, history, crashes, messages, covered, superseded: false, from, steps, renaming }
    const key = this.#keyOf(nodes, history, crashes)
    const left = [state]
    for (const rival of this.#seen[crashes]!.get(key) ?? []) {
      rival.superseded = isPart(rival.covered, covered)
      if (!rival.superseded) left.push(rival)
    }
    this.#seen[crashes]!.set(key, left)
    this.#open.push(state)
  }

  /** States that cover each other without regard to messages have the same key. */
  #keyOf(nodes: readonly number[], history: number, crashes: number): string {
    const covering = this.#coverings[crashes]!
    return `${nodes.map((node) => covering.representative(node)).join()},${history}`
  }

  #views(nodes: readonly number[]): View[] {
    return nodes.map((node) => this.#graph.state(node).view)
  }

  // Sets of messages

  #send(before: Int32Array, from: number, sent: readonly number[]): Int32Array {
    if (sent.length === 0) return before
    const messages = before.slice()
    for (const one of sent) {
      const { word, bit } = this.#bitOf(from, one)
      messages[word]! |= bit
    }
    return messages
  }

  #areSent(messages: Int32Array, from: number, sent: readonly number[]): boolean {
    return sent.every((one) => {
      const { word, bit } = this.#bitOf(from, one)
      return (messages[word]! & bit) !== 0
    })
  }

  #bitOf(from: number, sent: number): { readonly word: number; readonly bit: number } {
    const { model } = this.#graph
    const message = model.messageOf(sent)
    if (message >= this.#width * 32) throw new RangeError('More messages than there is room for')
    const to = (from + model.receiverOf(sent)) % this.#bounds.nodes
    return { word: to * this.#width + (message >>> 5), bit: 1 << (message & 31) }
  }

  #coveredBy({ nodes, crashes, messages }: Situation): Int32Array {
    const covered = messages.slice()
    const width = this.#width
    for (const [at, node] of nodes.entries()) {
      const { data } = this.#coverings[crashes]!.substitutes(node)
      const start = at * width
      const idle = data.length - width
      for (let i = 0; i < width; i++) covered[start + i]! |= data[idle + i]!
      for (const message of numbersIn(messages, start, width)) {
        for (let i = 0; i < width; i++) covered[start + i]! |= data[message * width + i]!
      }
    }
    return covered
  }

  /** Removes messages that change nothing or have a substitute among the others. */
  #withoutCovered({ nodes, crashes, messages }: Situation): Int32Array {
    const kept = messages.slice()
    const width = this.#width
    for (const [at, node] of nodes.entries()) {
      const { data } = this.#coverings[crashes]!.substitutes(node)
      const start = at * width
      const idle = data.length - width
      for (let i = 0; i < width; i++) kept[start + i]! &= ~data[idle + i]!
      for (const message of numbersIn(kept, start, width)) {
        const word = start + (message >>> 5)
        const bit = 1 << (message & 31)
        // If two messages are substitutes for each other, the first one stays.
        if ((kept[word]! & bit) === 0) continue
        for (let i = 0; i < width; i++) kept[start + i]! &= ~data[message * width + i]!
        kept[word]! |= bit
      }
    }
    return kept
  }

  // Names

  /** The smallest of the situation's renamings. */
  #canonical(situation: Situation): Situation & { readonly renaming: number } {
    const { crashes } = situation
    const covering = this.#coverings[crashes]!
    let best: { nodes: number[]; key: number[]; history: number; messages: Int32Array; renaming: number } | undefined
    for (const [renaming, { to, others }] of this.#renamings.entries()) {
      const nodes = Array<number>(to.length)
      for (const [at, node] of situation.nodes.entries()) {
        nodes[to[at]!] = this.#graph.renameState(node, others[at]!)
      }
      const key = nodes.map((node) => covering.representative(node))
      const order = best === undefined ? -1 : compare(key, best.key)
      if (order > 0) continue
      const history = this.#renameHistory(situation.history, renaming)
      if (order === 0 && history > best!.history) continue
      const messages = this.#renameMessages(situation.messages, renaming)
      if (order === 0 && history === best!.history && compare(messages, best!.messages) >= 0) continue
      best = { nodes, key, history, messages, renaming }
    }
    const { nodes, history, messages, renaming } = best!
    return { nodes, history, crashes, messages, renaming }
  }

  #renameMessages(messages: Int32Array, renaming: number): Int32Array {
    const { to, others } = this.#renamings[renaming]!
    const width = this.#width
    const renamed = new Int32Array(messages.length)
    for (const [at, other] of others.entries()) {
      const start = to[at]! * width
      if (other === 0) {
        renamed.set(messages.subarray(at * width, (at + 1) * width), start)
        continue
      }
      for (const message of numbersIn(messages, at * width, width)) {
        const after = this.#graph.renameMessage(message, other)
        renamed[start + (after >>> 5)]! |= 1 << (after & 31)
      }
    }
    return renamed
  }

  #renameHistory(history: number, renaming: number): number {
    const renamed = this.#renamedHistories[renaming]!
    const { to } = this.#renamings[renaming]!
    return (renamed[history] ??= this.#histories.number({
      ...this.#histories.value(history),
      leaders: this.#histories.value(history).leaders.map((at) => (at === -1 ? at : to[at]!)),
    }))
  }

  /** The steps to `last` and then `steps`, with the first names of the nodes. */
  #traceTo(last: State, steps: readonly Step[]): string[] {
    const states: State[] = []
    for (let state: State | undefined = last; state !== undefined; state = state.from) states.unshift(state)
    let names = this.#renamings[0]!.to
    const trace: string[] = []
    const add = ({ at, how, crash }: Step): void => {
      const what = typeof how === 'string' ? how : this.#receipt(names, at, how)
      trace.push([`${names[at]}`, what, crash ? 'crashes' : ''].filter((word) => word !== '').join(' '))
    }
    for (const { steps, renaming } of states) {
      steps.forEach(add)
      const before = names
      const { to } = this.#renamings[renaming]!
      names = before.map((_, at) => before[to.indexOf(at)]!)
    }
    steps.forEach(add)
    return trace
  }

  #receipt(names: readonly number[], at: number, message: number): string {
    const { from, says } = this.#graph.model.describe(message)
    return `receives from ${names[(at + from) % names.length]}: ${says}`
  }
}

/** States to search. Those that cover the most messages come first, because they cover other states. */
class Open {
  readonly #byMessages: State[][] = []
  size = 0

  push(state: State): void {
    const count = numbersIn(state.covered, 0, state.covered.length).length
    while (this.#byMessages.length <= count) this.#byMessages.push([])
    this.#byMessages[count]!.push(state)
    this.size++
  }

  pop(): State | undefined {
    const states = this.#byMessages.findLast((states) => states.length > 0)
    if (states !== undefined) this.size--
    return states?.pop()
  }
}

function compare(a: ArrayLike<number>, b: ArrayLike<number>): number {
  for (let i = 0; i < a.length; i++) if (a[i] !== b[i]) return a[i]! - b[i]!
  return 0
}

function isPart(part: Int32Array, all: Int32Array): boolean {
  for (let i = 0; i < part.length; i++) if ((part[i]! & ~all[i]!) !== 0) return false
  return true
}
