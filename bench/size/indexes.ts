/** Field indexes: the cost of a lookup at two sizes, of an insert beside a put, and of a plain put under rules 5. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { routingKeyOf } from '@cipherlog/registry'
import { alone, inTurns, type Bench, type BenchContext } from '../bench.ts'
import { closedLoop } from '../closed-loop.ts'
import { cpuSecondsOf, ownCpuSeconds } from '../cpu.ts'
import { haveGroups, splitAt } from '../groups/group-cluster.ts'
import { measured, ratio, short, type Cell, type Measured, type Table } from '../report.ts'
import { createKv, SealedCluster } from '../sealed.ts'
import { Operator } from '@cipherlog/client/operator'
import { Meter } from './meter.ts'
import { Deployment, loadSoftware } from './software.ts'

const sections = { find: lookups, insert: inserts, put: plainPuts }

export const indexes: Bench = {
  name: 'indexes',
  about: 'lookups at two sizes, inserts with two indexes beside puts, and puts with and without key commitments',
  takes: ['only'],
  rows: Object.keys(sections),
  async run(context) {
    const tables: Table[] = []
    for (const name of context.choices.only ?? Object.keys(sections))
      tables.push(await alone(context, sections[name as keyof typeof sections]))
    return tables
  },
}

const carOf = (n: number) => ({ plate: `P-${n}`, owner: `owner-${n}`, notes: 'x'.repeat(200) })

async function lookups(context: BenchContext): Promise<Table> {
  const { folder, quick, scope } = context
  const meter = scope.use(new Meter())
  const deployment = await Deployment.create((await loadSoftware(context))[0]!, join(folder, 'find'), 1, scope)
  const sizes = quick ? [40, 400] : [20_000, 200_000]
  const counts = quick ? [5, 10] : [20, 200]
  const costNames = ['requests', 'KB that the node reads', 'KB received'] as const
  const bySize: Measured[][] = []
  for (const size of sizes) {
    const namespace = `cars-${size}`
    context.say(`indexing ${short(size)} records`)
    await deployment.createKv(namespace)
    await closedLoop(
      { callers: 512, ms: Infinity, callsMax: size },
      async (n) => void (await deployment.owner.kv(namespace).put(`car-${n}`, carOf(n))),
    )
    const began = performance.now()
    await deployment.operator.createIndex(namespace, 'owner', { fields: ['owner'] })
    const built = size / ((performance.now() - began) / 1000)
    const figures: number[] = []
    for (const count of counts) {
      await deployment.restart()
      const cars = (await deployment.connect()).kv(namespace)
      const find = async (n: number) => {
        const { entries } = await cars.findPage('owner', `owner-${n}`)
        assert.deepEqual(
          entries.map(({ name }) => name),
          [`car-${n}`],
        )
      }
      // Evenly spread, so that the lookups share as few bundles as the size allows.
      const findEach = async () => {
        for (let i = 0; i < count; i++) await find(Math.floor((i * size) / count))
      }
      await find(size - 1)
      const costs = await meter.measure(deployment.pids[0]!, count, findEach)
      figures.push(...costNames.map((name) => costs[name]))
    }
    bySize.push([...figures, built].map((value) => measured([value])))
  }
  const titles = [
    ...counts.flatMap((count) => costNames.map((name) => `${name}, mean of ${count} lookups`)),
    'records indexed per second by `indexes create`',
  ]
  return {
    title: 'A lookup of one record',
    columns: ['cost', ...sizes.map((size) => `${short(size)} records`), 'growth'],
    rows: titles.map((title, i) => [title, bySize[0]![i], bySize[1]![i], ratio(bySize[1]![i]!, bySize[0]![i]!)]),
    notes: [
      'One node, after a restart, and a new client with warm keys. The targets are at most 3 requests, and at most 2× for the node.',
      'The longer series has more lookups than the smaller namespace has bundles, so most of them are served from caches there.',
    ],
  }
}

async function inserts(context: BenchContext): Promise<Table> {
  const cluster = await SealedCluster.create(join(context.folder, 'insert'), context)
  const { log } = cluster
  for (const name of ['cars', 'plain']) await createKv(log, name)
  await new Operator(log).createIndex('cars', 'plate', { fields: ['plate'], unique: true })
  await new Operator(log).createIndex('cars', 'owner', { fields: ['owner'] })
  let count = 0
  const rows: Cell[][] = []
  for (const where of ['one log', 'two groups']) {
    if (where === 'two groups') {
      await haveGroups(cluster, 1)
      await splitAt(cluster, [routingKeyOf('cars.indexes')])
    }
    for (const callers of [1, 16, 256]) {
      const load = { callers, ms: context.quick ? 100 : 1000, callsMax: Infinity }
      const sideOf = (namespace: string) => async () =>
        (await closedLoop(load, () => log.kv(namespace).put(`car-${++count}`, carOf(count)))).callsPerSecond
      const [plain, indexed] = await paired(context, `${where}, ${callers} at a time`, [
        sideOf('plain'),
        sideOf('cars'),
      ])
      rows.push([where, String(callers), plain, indexed, ratio(plain!, indexed!)])
    }
  }
  await log.kv('cars').put('last', carOf(0))
  assert.equal((await log.kv('cars').findOne('plate', 'P-0'))?.name, 'last')
  return {
    title: 'An insert with a unique and a plain index',
    columns: ['in', 'callers', 'puts per second', 'inserts per second', 'cost'],
    rows,
    notes: ['`cost` is the time of an insert over that of a put. The target in one log is at most 3×.'],
  }
}

/** Under rules 4 the same software seals values without a key commitment. */
async function plainPuts(context: BenchContext): Promise<Table> {
  const { folder, quick, scope } = context
  const [software] = await loadSoftware(context)
  const deployments: Deployment[] = []
  for (const rulesVersion of [4, 5]) {
    const directory = join(folder, `rules-${rulesVersion}`)
    deployments.push(await Deployment.create(software!, directory, quick ? 1 : 3, scope, { rulesVersion }))
    await deployments.at(-1)!.createKv('records')
  }
  const value = new Uint8Array(256)
  const rows: Cell[][] = []
  for (const callers of [1, 256]) {
    const sideOf =
      ({ owner, pids }: Deployment) =>
      async () => {
        const cpu = async () => ownCpuSeconds() + (await cpuSecondsOf(pids))
        const before = await cpu()
        const load = { callers, ms: quick ? 100 : 500, callsMax: Infinity }
        const { calls } = await closedLoop(
          load,
          async (n) => void (await owner.kv('records').put(`record-${n}`, value)),
        )
        return (((await cpu()) - before) * 1e6) / calls
      }
    // The speed of a shared machine drifts, so many short windows say more than a few long ones.
    const [before, now] = await paired(
      { ...context, rounds: quick ? 1 : 8 * context.rounds },
      `${callers} at a time`,
      deployments.map(sideOf),
    )
    rows.push([String(callers), before, now, ratio(now!, before!)])
  }
  return {
    title: 'CPU of a put without indexes, in the client and all nodes',
    columns: ['callers', 'rules 4, µs', 'rules 5, µs', 'ratio'],
    rows,
    notes: ['The target is at most 1.05×.'],
  }
}

/** Measures sides in turns, after a round that warms them up. */
async function paired(
  { quick, rounds, say }: BenchContext,
  what: string,
  sides: readonly (() => Promise<number>)[],
): Promise<Measured[]> {
  say(what)
  const values = sides.map((): number[] => [])
  for (let round = quick ? 1 : 0; round <= rounds; round++) {
    const turns = sides.map((side, i) => async () => {
      const value = await side()
      if (round > 0) values[i]!.push(value)
    })
    await inTurns(round, turns)
  }
  return values.map(measured)
}
