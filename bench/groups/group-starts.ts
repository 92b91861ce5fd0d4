/** How long a new client and a restarted node take to start, in a cluster with many logs and in one with one log. */
import { join } from 'node:path'
import { systemRandom } from '@cipherlog/core'
import type { BenchContext } from '../bench.ts'
import { ownCpuSeconds } from '../cpu.ts'
import { haveGroups } from './group-cluster.ts'
import { valueBytes } from '../load.ts'
import { measured, ratio, type Cell, type Table } from '../report.ts'
import { namespace, SealedCluster } from '../sealed.ts'

/** Enough for every group to get one. */
const puts = 128

interface Starts {
  readonly firstMs: number[]
  readonly allMs: number[]
  readonly cpuMs: number[]
  readonly nodeMs: number[]
}

export async function measureStarts(context: BenchContext): Promise<Table> {
  const { quick, rounds, choices, folder, say } = context
  const { groups = quick ? 2 : 16 } = choices
  say('starts: starting two clusters')
  const one = await SealedCluster.create(join(folder, 'starts-one'), context, { replicas: 3 })
  const many = await SealedCluster.create(join(folder, 'starts-many'), context, { replicas: 3 })
  say(`starts: splitting into ${groups}`)
  await haveGroups(many, groups)
  const sides = [one, many].map((cluster) => ({
    cluster,
    starts: { firstMs: [], allMs: [], cpuMs: [], nodeMs: [] } as Starts,
  }))
  for (let round = 1; round <= rounds; round++) {
    say(`starts: round ${round} of ${rounds}`)
    for (const { cluster, starts } of sides) {
      await startClient(cluster, starts)
      // Rotates, so that it is not always the leader.
      const node = round % cluster.nodes.length
      await cluster.stopNode(node)
      const from = performance.now()
      await cluster.restart(node)
      starts.nodeMs.push(performance.now() - from)
    }
  }
  const row = (title: string, key: keyof Starts): Cell[] => {
    const [without, withThem] = sides.map(({ starts }) => measured(starts[key]))
    return [title, without!, withThem!, ratio(withThem!, without!)]
  }
  return {
    title: `Starts in a cluster with ${groups} groups`,
    columns: ['ms', 'one log', `${groups} groups`, 'to one log'],
    rows: [
      row('a new client: until its first put is answered', 'firstMs'),
      row(`until ${puts} puts to all groups are answered`, 'allMs'),
      row('CPU of the client until then', 'cpuMs'),
      row('a node: until it serves', 'nodeMs'),
    ],
    notes: ['The client has its keys, and remembers nothing of the cluster. All puts begin at once.'],
  }
}

async function startClient(cluster: SealedCluster, { firstMs, allMs, cpuMs }: Starts): Promise<void> {
  const value = systemRandom.bytes(valueBytes)
  const [from, cpu] = [performance.now(), ownCpuSeconds()]
  const log = await cluster.connect()
  try {
    const kv = log.kv(namespace)
    const all = Array.from({ length: puts }, (_, i) => kv.put(`start-${i}`, value))
    await Promise.race(all)
    firstMs.push(performance.now() - from)
    await Promise.all(all)
    allMs.push(performance.now() - from)
    cpuMs.push((ownCpuSeconds() - cpu) * 1000)
  } finally {
    await log.close()
  }
}
