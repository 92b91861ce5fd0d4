/** How long the placement driver takes to plan: 100 nodes and 1,000 groups, as the simulator leaves them. */
import { Simulator } from '../../packages/placement/src/driver/simulator.fixture.ts'
import { plan } from '../../packages/placement/src/driver/plan.ts'
import type { ClusterView, NodeView } from '../../packages/placement/src/driver/view.ts'
import type { Bench } from '../bench.ts'
import { measured } from '../report.ts'

export const placement: Bench = {
  name: 'placement',
  about: 'one plan of the placement driver for 100 nodes and 1,000 groups',
  run: async ({ rounds, quick }) => {
    const simulator = new Simulator(1, { nodes: 100, groups: 1000, zones: 3 })
    // Lets the placement converge first.
    for (let i = 0; i < (quick ? 10 : 400); i++) simulator.step()
    const view = simulator.view()
    const [first] = view.nodes
    const change = (id: string, to: Partial<NodeView>): ClusterView => ({
      ...view,
      nodes: view.nodes.map((node) => (node.id === id ? { ...node, ...to } : node)),
    })
    const fresh = Array.from({ length: 10 }, (_, i): NodeView => ({ ...first!, id: `new ${i}` }))
    const situations: readonly [string, ClusterView][] = [
      ['all is well', view],
      ['a node is lost', change(first!.id, { seenMs: 0 })],
      ['a node is retired', change(first!.id, { retired: true })],
      ['ten nodes have come', { ...view, nodes: [...view.nodes, ...fresh] }],
    ]
    const times = situations.map((): number[] => [])
    for (let round = 0; round < rounds; round++) {
      for (const [i, [, each]] of situations.entries()) {
        const repeat = quick ? 1 : 20
        const began = performance.now()
        for (let j = 0; j < repeat; j++) plan(each)
        times[i]!.push((performance.now() - began) / repeat)
      }
    }
    return Promise.resolve([
      {
        title: `One plan for ${view.nodes.length} nodes and ${view.groups.length.toLocaleString('en-US')} groups`,
        columns: ['situation', 'ms', 'orders'],
        rows: situations.map(([name, each], i) => [name, measured(times[i]!), String(plan(each).orders.length)]),
        notes: [],
      },
    ])
  },
}
