/** Compares the search with a slow, plain one, which has no reductions and takes every step in every state. */
import { byForm } from '@cipherlog/testkit/long-form'
import { describe, expect, it } from 'vitest'
import { exploreRaft } from '../../../../packages/testkit/src/explorer/explore-raft.ts'
import { NodeGraph } from '../../../../packages/testkit/src/explorer/node-graph.ts'
import { checkProperties, type History } from '../../../../packages/testkit/src/explorer/properties.ts'
import {
  broken,
  type Outcome,
  permutationsOf,
  type RaftBounds,
  type View,
} from '../../../../packages/testkit/src/explorer/raft-model.ts'

interface Plain {
  readonly nodes: readonly number[]
  readonly history: History
  readonly crashes: number
  /** Receiver and message. */
  readonly messages: ReadonlySet<string>
}

/** Calls `visit` for every state that can be reached; returns how many there are. */
function searchPlainly(bounds: RaftBounds, visit: (nodes: readonly View[], history: History) => void): number {
  const graph = new NodeGraph(bounds)
  const nodes = Array.from({ length: bounds.nodes }, () => graph.initial)
  const seen = new Set<string>()
  const open: Plain[] = []
  add({ nodes, history: { leaders: [], committed: [] }, crashes: bounds.crashes, messages: new Set() })
  for (let state = open.pop(); state !== undefined; state = open.pop()) {
    visit(viewsOf(state.nodes), state.history)
    for (const [at, node] of state.nodes.entries()) {
      const { actions, crashes } = graph.state(node)
      const received = [...state.messages].map((key) => key.split(' ').map(Number)).filter(([to]) => to === at)
      const steps = received.map(([, message]) => graph.deliver(node, message!))
      for (const { then } of [...actions, ...steps]) take(state, at, then, 0)
      if (state.crashes === 0) continue
      for (const outcome of [...crashes, ...steps.flatMap(({ caught }) => caught)]) take(state, at, outcome, 1)
    }
  }
  return seen.size

  function viewsOf(nodes: readonly number[]): View[] {
    return nodes.map((node) => graph.state(node).view)
  }

  function take(state: Plain, at: number, { next, sent, says }: Outcome, crashes: number): void {
    if (next === broken) throw new Error(says)
    const nodes = state.nodes.with(at, next)
    const history = checkProperties(state.history, viewsOf(nodes), at)
    const messages = new Set(state.messages)
    for (const one of sent) {
      messages.add(`${(at + graph.model.receiverOf(one)) % nodes.length} ${graph.model.messageOf(one)}`)
    }
    add({ nodes, history, crashes: state.crashes - crashes, messages })
  }

  function add(state: Plain): void {
    const { nodes, history, crashes, messages } = state
    const key = JSON.stringify([nodes, history, crashes, [...messages].sort()])
    if (seen.has(key)) return
    seen.add(key)
    open.push(state)
  }
}

/** The parts of a state that must be equal for one state to cover another, and those that may be greater. */
function claimsOf(nodes: readonly View[], { leaders, committed }: History) {
  const same = JSON.stringify([leaders, nodes.map(({ role, term, log, disk }) => [role, term, log, disk])])
  return { same, commits: nodes.map(({ commit }) => commit), committed }
}

type Claims = ReturnType<typeof claimsOf>

function claimsAtLeast(more: Claims, less: Claims): boolean {
  return (
    less.commits.every((commit, at) => commit <= more.commits[at]!) &&
    less.committed.every(({ term, by }, i) => more.committed[i]?.term === term && more.committed[i].by <= by)
  )
}

describe('exploreRaft()', () => {
  it.each<RaftBounds>([
    { nodes: 3, terms: 1, entries: 1, crashes: 0, disk: 'sync' },
    { nodes: 2, terms: 2, entries: byForm(1, 2), crashes: 1, disk: 'sync' },
    { nodes: 2, terms: 1, entries: 2, crashes: 1, disk: 'async' },
  ])(
    'finds every state that a plain search finds: $nodes nodes, $terms terms, $entries entries, $crashes crashes, $disk disk',
    (bounds) => {
      const searched = new Map<string, Claims[]>()
      const renamings = permutationsOf(Array.from({ length: bounds.nodes }, (_, at) => at))
      const { violation, states } = exploreRaft(bounds, {
        visit: (nodes, { leaders, committed }) => {
          for (const to of renamings) {
            const renamed = nodes.map((_, at) => nodes[to.indexOf(at)]!)
            const claims = claimsOf(renamed, { leaders: leaders.map((at) => (at < 0 ? at : to[at]!)), committed })
            const others = searched.get(claims.same)
            if (others === undefined) searched.set(claims.same, [claims])
            else if (!others.some((other) => claimsAtLeast(other, claims))) others.push(claims)
          }
        },
      })
      expect(violation).toBeUndefined()
      const missing = new Set<string>()
      const reachable = searchPlainly(bounds, (nodes, history) => {
        const claims = claimsOf(nodes, history)
        const covered = searched.get(claims.same)?.some((other) => claimsAtLeast(other, claims))
        if (covered !== true) missing.add(JSON.stringify(claims))
      })
      expect([...missing]).toEqual([])
      // Otherwise the comparison would show nothing.
      expect(states).toBeLessThan(reachable / 10)
    },
  )
})
