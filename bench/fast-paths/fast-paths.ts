/**
 * The CPU that each fast path saves. Two systems take turns: one as it is, and one without that path. Both are new for
 * each path, because an older process has better compiled code and a larger log.
 */
import { join } from 'node:path'
import { alone, inTurns, type Bench, type BenchContext } from '../bench.ts'
import { cpuSecondsOf, settled } from '../cpu.ts'
import { measured, type Cell } from '../report.ts'
import { SealedGenerator, type SealedWindow } from '../sealed-generator.ts'
import { SealedCluster } from '../sealed.ts'
import { fastPathList, importFlag, type FastPath } from './switches.ts'

type Load = Pick<SealedWindow, 'identities' | 'proposers' | 'reads'> & { readonly name: string }

/** The busiest puts come first, because they warm up the code for the other loads. */
const loadList: readonly Load[] = [
  { name: '1/256', identities: 1, proposers: 256 },
  { name: '64/64', identities: 64, proposers: 64 },
  { name: '1/1', identities: 1, proposers: 1 },
  { name: 'get-16', identities: 1, proposers: 16, reads: 'get' },
]

/** Microseconds of CPU for one call. */
interface Cost {
  readonly client: number
  readonly nodes: number
}

type System = (load: Load, windowMs: number) => Promise<Cost>

export const fastPaths: Bench = {
  name: 'fast-paths',
  about: 'CPU per call that each fast path saves, when it alone is switched off',
  takes: ['only'],
  rows: [...fastPathList, ...loadList].map(({ name }) => name),
  rounds: 4,
  async run(context) {
    const { only = [] } = context.choices
    const [paths, loads] = [chosen(fastPathList, only), chosen(loadList, only)]
    const rows: Cell[][] = []
    // A quick run only shows that the twins work, so one pair of systems is enough.
    for (const off of context.quick ? [paths] : paths.map((path) => [path])) {
      const own = loads.filter(({ reads }) => reads === undefined || off.some((path) => path.isForPutsOnly !== true))
      if (own.length > 0) rows.push(...(await alone(context, (part) => compare(part, off, own))))
    }
    return [
      {
        title: 'CPU per call that a fast path saves',
        columns: ['fast path', 'load', 'with it, µs', 'saved in the client, µs', 'saved in the nodes, µs', 'saved'],
        rows,
        notes: [
          'A load of puts is named identities/proposers. Each saving is the median of the differences within a round. The last ' +
            'column is a share of the CPU that the client and all nodes use without the path. A range that includes 0 shows no gain.',
        ],
      },
    ]
  },
}

/** All items, unless `only` names some of them. */
function chosen<T extends { readonly name: string }>(items: readonly T[], only: readonly string[]): readonly T[] {
  const named = items.filter(({ name }) => only.includes(name))
  return named.length > 0 ? named : items
}

async function compare(context: BenchContext, off: readonly FastPath[], loads: readonly Load[]): Promise<Cell[][]> {
  const { quick, rounds, say } = context
  const name = off.map((path) => path.name).join(', ')
  say(`${name}: starting both systems`)
  const folder = join(context.folder, off[0]!.name)
  const starting = [start(context, `${folder}-on`, [], loads), start(context, `${folder}-off`, off, loads)]
  // If one fails, the other must still hand its processes to the scope.
  await Promise.allSettled(starting)
  const systems = await Promise.all(starting)
  const [warmUpMs, windowMs] = quick ? [100, 200] : [1_500, 500]
  const rows: Cell[][] = []
  for (const load of loads) {
    say(`${name}: ${load.name}`)
    await Promise.all(systems.map((system) => system(load, warmUpMs)))
    const costs: Cost[][] = [[], []]
    for (let round = 0; round < rounds; round++) {
      await inTurns(
        round,
        systems.map((system, i) => async () => void costs[i]!.push(await system(load, windowMs))),
      )
    }
    const each = (of: (fast: Cost, plain: Cost) => number) =>
      measured(costs[0]!.map((fast, round) => of(fast, costs[1]![round]!)))
    rows.push([
      name,
      load.name,
      each(total),
      each((fast, plain) => plain.client - fast.client),
      each((fast, plain) => plain.nodes - fast.nodes),
      { ...each((fast, plain) => 100 * (1 - total(fast) / total(plain))), suffix: ' %' },
    ])
  }
  return rows
}

const total = ({ client, nodes }: Cost): number => client + nodes

/** Starts a cluster and its load. They preload the hook even if nothing is off, so that both systems start alike. */
async function start(
  context: BenchContext,
  folder: string,
  off: readonly FastPath[],
  loads: readonly Load[],
): Promise<System> {
  const flagFor = (side: 'inClient' | 'inNodes'): string =>
    importFlag(off.map((path) => path[side]).filter((each) => each !== undefined))
  const settings = off.flatMap(({ setting }) => setting ?? [])
  const startWith = () => ['env', `NODE_OPTIONS=${flagFor('inNodes')}`, ...settings]
  const cluster = await SealedCluster.create(folder, context, { startWith })
  const generator = await SealedGenerator.create(cluster, context.scope, [flagFor('inClient')])
  await generator.prepare(Math.max(...loads.map(({ identities }) => identities)))
  if (loads.some(({ reads }) => reads !== undefined)) await generator.store(context.quick ? 300 : 2_000)
  const used = () => Promise.all([cpuSecondsOf([generator.pid]), cpuSecondsOf(cluster.pids)])
  let windows = 0
  return async ({ identities, proposers, reads }, windowMs) => {
    const before = await used()
    const prefix = `window-${windows++}`
    const { calls } = await generator.run({
      identities,
      proposers,
      reads,
      receipts: false,
      prefix,
      warmUpMs: 0,
      windowMs,
    })
    // Work that follows the last answer counts here, and must not disturb the other system.
    await settled(cluster.pids)
    const after = await used()
    return { client: ((after[0] - before[0]) * 1e6) / calls, nodes: ((after[1] - before[1]) * 1e6) / calls }
  }
}
