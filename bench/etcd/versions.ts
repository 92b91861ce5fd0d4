/** The loads of the bench `etcd`, in turns with another checkout, to show whether a change has made one of them slower. */
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { inTurns, type Bench, type BenchContext } from '../bench.ts'
import { cpuSecondsOf } from '../cpu.ts'
import { measured, pairedRatio, type Cell } from '../report.ts'
import type * as generatorModule from '../sealed-generator.ts'
import type * as clusterModule from '../sealed.ts'
import { rows, stored } from './etcd.ts'

type Load = Pick<generatorModule.SealedWindow, 'identities' | 'proposers' | 'receipts' | 'reads'> & {
  readonly name: string
}
type System = (load: Load, windowMs: number) => Promise<{ readonly rate: number; readonly cpu: number }>

const loadList = rows.flatMap(({ name, atOnce, reads, how }): Load[] =>
  how.system === 'sealed'
    ? [{ name, proposers: atOnce, reads, identities: how.identities, receipts: how.receipts }]
    : [],
)

export const versions: Bench = {
  name: 'versions',
  about: 'the loads of the bench `etcd`, against another checkout',
  takes: ['checkout', 'only'],
  rows: loadList.map(({ name }) => name),
  rounds: 20,
  async run(context) {
    const { choices, quick, rounds, say } = context
    const own = join(import.meta.dirname, '../..')
    const loads = loadList
      .filter(({ name }) => choices.only?.includes(name) ?? true)
      .toSorted((a, b) => a.identities - b.identities)
    // Both start together, because the one that started first would serve up to a fifth fewer gets.
    const starting = [start(context, own, 'own'), start(context, choices.checkout ?? own, 'other')]
    // If one fails, the other must still hand its processes to the scope.
    await Promise.allSettled(starting)
    const systems = await Promise.all(starting)
    const table: Cell[][] = []
    for (const load of loads) {
      say(load.name)
      await Promise.all(systems.map((system) => system(load, quick ? 100 : 4_000)))
      const sides = systems.map((system) => ({ system, rates: [] as number[], cpus: [] as number[] }))
      // The speed of a shared machine drifts, so turns are short. Each still holds several calls of every caller.
      const windowMs = 300 + load.identities
      const turns = sides.map(({ system, rates, cpus }) => async () => {
        const { rate, cpu } = await system(load, windowMs)
        rates.push(rate)
        cpus.push(cpu)
      })
      for (let round = 0; round < rounds; round++) await inTurns(round, turns)
      const [a, b] = [sides[0]!, sides[1]!]
      table.push([
        load.name,
        measured(a.rates),
        measured(b.rates),
        pairedRatio(a.rates, b.rates),
        pairedRatio(a.cpus, b.cpus),
      ])
    }
    return [
      {
        title: 'This checkout against another one',
        columns: ['load', 'calls/s', 'calls/s of the other', 'rate', 'CPU of the nodes per call'],
        rows: table,
        notes: ["A ratio is the geometric mean of the rounds' ratios, with two standard errors."],
      },
    ]
  },
}

/** Starts the nodes and the load of a checkout, with that checkout's own code. */
async function start(context: BenchContext, checkout: string, name: string): Promise<System> {
  const moduleOf = (file: string): Promise<unknown> => import(pathToFileURL(resolve(checkout, 'bench', file)).href)
  const { SealedCluster } = (await moduleOf('sealed.ts')) as typeof clusterModule
  const { SealedGenerator } = (await moduleOf('sealed-generator.ts')) as typeof generatorModule
  const cluster = await SealedCluster.create(join(context.folder, name), context)
  const generator = await SealedGenerator.create(cluster, context.scope)
  await generator.store(context.quick ? 300 : stored)
  let windows = 0
  return async (load, windowMs) => {
    await generator.prepare(load.identities)
    const before = await cpuSecondsOf(cluster.pids)
    const { calls, callsPerSecond } = await generator.run({
      ...load,
      prefix: `window-${windows++}`,
      warmUpMs: 0,
      windowMs,
    })
    return { rate: callsPerSecond, cpu: ((await cpuSecondsOf(cluster.pids)) - before) / calls }
  }
}
