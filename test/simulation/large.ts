/**
 * A large cluster that loses a zone, on virtual time: `npm run test:large -- [--nodes 100] [--groups N] [--seed 1]`.
 * By default there are three groups for each node. It prints the busiest node's share of the work.
 */
import { parseArgs } from 'node:util'
import { runLargeCluster } from '@cipherlog/testkit/simulation'

const { values } = parseArgs({
  options: {
    nodes: { type: 'string', default: '100' },
    groups: { type: 'string' },
    seed: { type: 'string', default: '1' },
  },
})
const [seed, nodes] = [Number(values.seed), Number(values.nodes)]
const groups = Number(values.groups ?? 3 * nodes)
console.log(`seed ${seed}: ${nodes} nodes, ${groups} groups`)
const { counts } = await runLargeCluster({
  seed,
  nodes,
  groups,
  onStep(step, virtualMs) {
    const { user, system } = process.cpuUsage()
    console.log(
      `${step}: done after ${Math.round(virtualMs / 1000)} s of virtual time, ${Math.round((user + system) / 1e6)} s of CPU`,
    )
  },
  onWork(work) {
    for (const kind of ['requests', 'entries', 'messages'] as const) {
      const { busiest, total } = work[kind]
      console.log(`  the busiest node has ${busiest} of ${total} ${kind}: ${((100 * busiest) / total).toFixed(1)}%`)
    }
  },
})
console.table(counts)
