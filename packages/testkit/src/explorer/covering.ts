/**
 * Finds states of a node, and messages, that need not be searched because others cover them. It computes these
 * reductions from the node's graph and assumes nothing about Raft.
 *
 * One situation of a cluster *covers* another if every failure that the other can reach can be reached from it too. The
 * other then need not be searched. With the same number of crashes left, or more, it does so if every node's state
 * covers the other's and each of the other's messages has a substitute. For each number of crashes left, the two
 * relations are the greatest ones for which these rules hold:
 *
 * 1. State b covers state a only if they have the same role, term, log and disk, b's commit index is not lower, and
 * every result of a step from a is covered: by the result of a step of the same kind from b, or by b itself. Messages
 * that a's step sent have substitutes among those of b's step, or change nothing.
 * 2. Message y is a substitute for x only if in every state the result of x is covered by the result of y, or by the
 * state itself. x changes nothing if it is always the latter.
 * 3. A failure covers everything.
 * 4. A crash counts as a step into the relations with one crash fewer left. These contain the present ones, because the
 * crash may happen elsewhere.
 *
 * The relations are simulations, so they hold along whole runs. At most one step of the covering situation answers each
 * step of the covered one, and the result covers it again. Covering is transitive. The checked properties depend on
 * role, term, log and disk, and claim more the higher a commit index is. So a covered situation breaks no property that
 * the covering one keeps (properties.ts).
 *
 * If the state in which a message arrives is known, rule 2 need hold only there and in all states that can follow. Old
 * messages then change nothing, and a longer append is a substitute for a shorter one that it overtook.
 */
import { BitRows } from './bit-rows.ts'
import type { NodeGraph } from './node-graph.ts'
import { broken, type Outcome, type Steps } from './raft-model.ts'

export interface Covering {
  /** Whether state `better` covers state `node`. */
  covers: (better: number, node: number) => boolean
  /** A state that covers `node` and is covered by it. */
  representative: (node: number) => number
  /**
   * Substitutes of messages to a node in state `node`. Row by row, the messages for which each message is a substitute,
   * itself included. The last row has the messages that change nothing.
   */
  substitutes: (node: number) => BitRows
}

/** Relations in which a state covers only itself. @param messages - largest number of messages. */
export function equality(messages: number): Covering {
  const itself = new BitRows(messages + 1, messages)
  for (let message = 0; message < messages; message++) itself.add(message, message)
  return { covers: (better, node) => better === node, representative: (node) => node, substitutes: () => itself }
}

/** For a closed graph: the relations by crashes left, from 0. */
export function coverings(graph: NodeGraph): readonly Covering[] {
  const fewest = graph.fewestCrashes()
  const found: Simulation[] = []
  for (let left = 0; left <= graph.bounds.crashes; left++) {
    // A state that needs more crashes of one node than all nodes may have cannot occur yet.
    const nodes = [...fewest.keys()].filter((node) => fewest[node]! <= graph.bounds.crashes - left)
    found.push(new Simulation(graph, nodes, found.at(-1)))
  }
  return found
}

const standing: readonly Outcome[] = []

class Simulation implements Covering {
  readonly #graph: NodeGraph
  readonly #nodes: readonly number[]
  /** The relations with one crash fewer left. */
  readonly #afterCrash: Simulation | undefined
  /** By state, the states that cover it. */
  readonly #coveredBy: BitRows
  /** By message, its substitutes. The last row has the messages that change nothing. */
  readonly #replacedBy: BitRows
  readonly #idle: BitRows
  readonly #representatives: readonly number[]
  readonly #substitutes: readonly BitRows[]

  constructor(graph: NodeGraph, nodes: readonly number[], afterCrash: Simulation | undefined) {
    const { nodeStates, messages } = graph.sizes
    this.#graph = graph
    this.#nodes = nodes
    this.#afterCrash = afterCrash
    this.#coveredBy = new BitRows(nodeStates, nodeStates)
    this.#replacedBy = new BitRows(messages, messages)
    this.#idle = new BitRows(1, messages)
    this.#shrink(this.#candidates())
    const representatives = [...Array(nodeStates).keys()]
    for (const node of nodes) {
      representatives[node] = nodes.find((other) => this.covers(other, node) && this.covers(node, other))!
    }
    this.#representatives = representatives
    this.#substitutes = this.#substitutesByNode()
  }

  covers(better: number, node: number): boolean {
    return this.#coveredBy.has(node, better)
  }

  representative(node: number): number {
    return this.#representatives[node]!
  }

  substitutes(node: number): BitRows {
    return this.#substitutes[node]!
  }

  /**
   * Pairs of different states that may cover each other by rule 1 without its steps. Marks these pairs and all
   * messages.
   */
  #candidates(): (readonly [node: number, better: number])[] {
    const groups = Map.groupBy(this.#nodes, (node) => {
      const { role, term, log, disk } = this.#graph.state(node).view
      return `${role} ${term} ${log.join()} ${disk.join()}`
    })
    const pairs: (readonly [number, number])[] = []
    for (const group of groups.values()) {
      for (const node of group) {
        for (const better of group) {
          if (this.#graph.state(better).view.commit < this.#graph.state(node).view.commit) continue
          if (this.#afterCrash?.covers(better, node) === false) continue
          this.#coveredBy.add(node, better)
          if (better !== node) pairs.push([node, better])
        }
      }
    }
    const after = this.#afterCrash
    const { messages } = this.#graph.sizes
    for (let message = 0; message < messages; message++) {
      if (after === undefined || after.#idle.has(0, message)) this.#idle.add(0, message)
      for (let other = 0; other < messages; other++) {
        if (after === undefined || after.#replacedBy.has(message, other)) this.#replacedBy.add(message, other)
      }
    }
    return pairs
  }

  /** Drops pairs that do not hold until all remaining ones do. The result is the greatest relation. */
  #shrink(pairs: (readonly [node: number, better: number])[]): void {
    const { messages } = this.#graph.sizes
    const everywhere = (message: number, other?: number): boolean =>
      this.#nodes.every((node) => this.#isReplaced(node, message, other))
    for (let changed = true; changed;) {
      const left = pairs.filter(([node, better]) => {
        const holds = this.#isCovered(node, better)
        if (!holds) this.#coveredBy.delete(node, better)
        return holds
      })
      changed = left.length < pairs.length
      pairs = left
      for (let message = 0; message < messages; message++) {
        if (this.#idle.has(0, message) && !everywhere(message)) {
          this.#idle.delete(0, message)
          changed = true
        }
        for (let other = 0; other < messages; other++) {
          if (other === message || !this.#replacedBy.has(message, other) || everywhere(message, other)) continue
          this.#replacedBy.delete(message, other)
          changed = true
        }
      }
    }
  }

  /** Rule 1 for the next step. */
  #isCovered(node: number, better: number): boolean {
    const graph = this.#graph
    const of = graph.state(node)
    const by = graph.state(better)
    for (const { action, then } of of.actions) {
      const same = by.actions.filter((other) => other.action === action).map((other) => other.then)
      if (!this.#isMatched(then, same, better)) return false
    }
    const after = this.#afterCrash
    if (after !== undefined && !of.crashes.every((crash) => after.#isMatched(crash, by.crashes, better))) return false
    for (let message = 0; message < graph.sizes.messages; message++) {
      if (!this.#areMatched(graph.deliver(node, message), graph.deliver(better, message), better)) return false
    }
    return true
  }

  /** Rule 2 in one state. Without `other`: whether `message` changes nothing there. */
  #isReplaced(node: number, message: number, other?: number): boolean {
    const by = other === undefined ? undefined : this.#graph.deliver(node, other)
    return this.#areMatched(this.#graph.deliver(node, message), by, node)
  }

  /** Whether the result of a delivery is covered by the result of another one to a node in state `at`, or by `at`. */
  #areMatched(steps: Steps, by: Steps | undefined, at: number): boolean {
    if (steps === by || by?.then.next === broken) return true
    if (!this.#isMatched(steps.then, by === undefined ? standing : [by.then], at)) return false
    const after = this.#afterCrash
    if (after === undefined || steps.caught.length === 0) return true
    const crashes = [...(by?.caught ?? []), ...this.#graph.state(at).crashes]
    return steps.caught.every((crash) => after.#isMatched(crash, crashes, at))
  }

  #isMatched({ next, sent }: Outcome, by: readonly Outcome[], at: number): boolean {
    for (const other of by) {
      if (other.next === broken) return true
      if (next !== broken && this.covers(other.next, next) && this.#areSubstituted(sent, other.sent)) return true
    }
    return next !== broken && this.covers(at, next) && this.#areSubstituted(sent, [])
  }

  #areSubstituted(sent: readonly number[], by: readonly number[]): boolean {
    const { model } = this.#graph
    return sent.every((one) => {
      const message = model.messageOf(one)
      if (this.#idle.has(0, message)) return true
      const to = model.receiverOf(one)
      return by.some((other) => model.receiverOf(other) === to && this.#replacedBy.has(message, model.messageOf(other)))
    })
  }

  /** Rule 2 for each state, kept only where it holds in all states that can follow. */
  #substitutesByNode(): BitRows[] {
    const { messages } = this.#graph.sizes
    const found: BitRows[] = []
    for (const node of this.#nodes) {
      const rows = new BitRows(messages + 1, messages)
      for (let message = 0; message < messages; message++) {
        if (this.#isReplaced(node, message)) rows.add(messages, message)
        for (let other = 0; other < messages; other++) {
          if (this.#isReplaced(node, message, other)) rows.add(other, message)
        }
      }
      for (const next of this.#crashed(node)) rows.intersect(this.#afterCrash!.substitutes(next))
      found[node] = rows
    }
    const successors = this.#nodes.map((node) => this.#successors(node))
    for (let changed = true; changed;) {
      changed = false
      for (const [i, node] of this.#nodes.entries()) {
        for (const next of successors[i]!) if (found[node]!.intersect(found[next]!)) changed = true
      }
    }
    return found
  }

  /** States of a node in state `node` after a crash of its own or of another node; none if no crash is left. */
  #crashed(node: number): Set<number> {
    const crashed = new Set<number>()
    if (this.#afterCrash === undefined) return crashed
    const { sizes } = this.#graph
    const caught = Array.from({ length: sizes.messages }, (_, message) => this.#graph.deliver(node, message).caught)
    for (const { next } of [...this.#graph.state(node).crashes, ...caught.flat()])
      if (next !== broken) crashed.add(next)
    return crashed.add(node)
  }

  #successors(node: number): number[] {
    const graph = this.#graph
    const steps = graph.state(node).actions.map(({ then }) => then.next)
    for (let message = 0; message < graph.sizes.messages; message++) steps.push(graph.deliver(node, message).then.next)
    return [...new Set(steps)].filter((next) => next !== broken && next !== node)
  }
}
