/**
 * The CPU that each fast path saves. One system runs as it is, and one without that path. They run at the same time,
 * because the speed of a shared machine drifts by more than a path saves. Both are new for each path, because an older
 * process has better compiled code and a larger log.
 *
 * `--only node-tables,64/64` chooses paths, loads or both. The loads are puts (identities/proposers), 16 concurrent gets, and pages.
 * A cell is the CPU per call of the client and three nodes with the path, as a ratio to that without it, with two standard errors.
 * The row `none` compares two equal systems. Processes differ by chance, which the standard errors do not include, so the load `1/1`
 * needs many rounds.
 *
 * Other benches show the gain of `compiled-records` (`audit`), of `cached-reads` (`million`), of the native check of public keys
 * (`starts`), and of the shortcuts for pages of values (`million --only pages`) and of appends (`tenants --only warm`).
 * `transient-map` shows no clear gain, and stays because `TransientMap` is a released export.
 */
import { join } from 'node:path'
import { alone, type Bench, type BenchContext } from '../bench.ts'
import { cpuSecondsOf } from '../cpu.ts'
import { measured, pairedRatio, type Cell } from '../report.ts'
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
  { name: 'list', identities: 1, proposers: 1, reads: 'list' },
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
  rounds: 12,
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
        title: 'CPU per call with a fast path, as a ratio to that without it',
        columns: ['fast path', 'load', 'with it, µs', 'client', 'nodes', 'together'],
        rows,
        notes: [
          "A load of puts is named identities/proposers. A ratio is the geometric mean of the rounds' ratios, with two standard errors. " +
            'The rows `none` compare two equal systems, and show how much processes differ by chance.',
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
  const [warmUpMs, windowMs] = quick ? [100, 200] : [4_000, 1_000]
  const rows: Cell[][] = []
  for (const load of loads) {
    say(`${name}: ${load.name}`)
    await Promise.all(systems.map((system) => system(load, warmUpMs)))
    const pairs: Cost[][] = []
    for (let round = 0; round < rounds; round++)
      pairs.push(await Promise.all(systems.map((system) => system(load, windowMs))))
    const [fast, plain] = [pairs.map((pair) => pair[0]!), pairs.map((pair) => pair[1]!)]
    const ratioOf = (part: (cost: Cost) => number) => pairedRatio(fast.map(part), plain.map(part))
    rows.push([
      name,
      load.name,
      measured(fast.map(total)),
      ratioOf(({ client }) => client),
      ratioOf(({ nodes }) => nodes),
      ratioOf(total),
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
    const after = await used()
    return { client: ((after[0] - before[0]) * 1e6) / calls, nodes: ((after[1] - before[1]) * 1e6) / calls }
  }
}
