/** Field indexes: the cost of a lookup at two sizes, and of an insert beside a put. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { Cipherlog } from '@cipherlog/client'
import { routingKeyOf } from '@cipherlog/registry'
import { alone, inTurns, type Bench, type BenchContext } from '../bench.ts'
import { closedLoop } from '../closed-loop.ts'
import { haveGroups, splitAt, spreadLeaders } from '../groups/group-cluster.ts'
import { measured, ratio, short, type Cell, type Measured, type Table } from '../report.ts'
import { createKv, SealedCluster } from '../sealed.ts'
import { Meter } from './meter.ts'
import { Deployment, loadSoftware, type Software } from './software.ts'

const sections = {
  find: lookups,
  insert: (context: BenchContext, versions: readonly Software[]) => inserts(context, versions, 'one log'),
  across: (context: BenchContext, versions: readonly Software[]) => inserts(context, versions, 'two groups'),
}

export const indexes: Bench = {
  name: 'indexes',
  about: 'lookups at two sizes, and inserts with two indexes beside puts',
  takes: ['callers', 'only', 'release'],
  rows: Object.keys(sections),
  async run(context) {
    const { only = Object.keys(sections), callers, release } = context.choices
    if ((callers ?? release) !== undefined && !only.includes('insert') && !only.includes('across'))
      throw new RangeError('--callers and --release apply only to insert and across')
    const versions = await loadSoftware(context)
    if (!versions.every(({ operator }) => 'createIndex' in operator.Operator.prototype))
      throw new RangeError(`${release} has no indexes; name a later release`)
    const tables: Table[] = []
    for (const name of only)
      tables.push(await alone(context, (own) => sections[name as keyof typeof sections](own, versions)))
    return tables
  },
}

const carOf = (n: number) => ({ plate: `P-${n}`, owner: `owner-${n}`, notes: 'x'.repeat(200) })

async function lookups(context: BenchContext, [software]: readonly Software[]): Promise<Table> {
  const { folder, quick, scope } = context
  const meter = scope.use(new Meter())
  const deployment = await Deployment.create(software!, join(folder, 'find'), 1, scope)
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

async function inserts(
  context: BenchContext,
  versions: readonly Software[],
  where: 'one log' | 'two groups',
): Promise<Table> {
  const { quick, folder, choices } = context
  const logs: Cipherlog[] = []
  for (const software of versions) {
    const cluster = await SealedCluster.create(join(folder, `${software.name}-${where.replace(' ', '-')}`), context, {
      software,
    })
    const operator = new software.operator.Operator(cluster.log)
    for (const name of ['cars', 'plain']) await createKv(cluster.log, name, software)
    await operator.createIndex('cars', 'plate', { fields: ['plate'], unique: true })
    await operator.createIndex('cars', 'owner', { fields: ['owner'] })
    if (where === 'two groups') {
      await haveGroups(cluster, 1)
      await splitAt(cluster, [routingKeyOf('cars.indexes')])
      await spreadLeaders(cluster)
    }
    logs.push(cluster.log)
  }
  let count = 0
  const rows: Cell[][] = []
  for (const callers of choices.callers === undefined ? [1, 16, 256] : [choices.callers]) {
    // Many callers can take a second for one insert each.
    const load = { callers, ms: quick ? 100 : callers > 16 ? 3000 : 1000, callsMax: Infinity }
    const sideOf = (log: Cipherlog, namespace: string) => async () =>
      (await closedLoop(load, () => log.kv(namespace).put(`car-${++count}`, carOf(count)))).callsPerSecond
    const [plain, indexed, ...released] = await paired(context, `${where}, ${callers} at a time`, [
      sideOf(logs[0]!, 'plain'),
      ...logs.map((log) => sideOf(log, 'cars')),
    ])
    const toRelease = released.flatMap((rate) => [rate, ratio(indexed!, rate)])
    rows.push([where, String(callers), plain, indexed, ratio(plain!, indexed!), ...toRelease])
  }
  for (const log of logs) {
    await log.kv('cars').put('last', carOf(0))
    assert.equal((await log.kv('cars').findOne('plate', 'P-0'))?.name, 'last')
  }
  const ofRelease = versions
    .slice(1)
    .flatMap(({ name }) => [`${name}, inserts per second`, `rate over that of ${name}`])
  return {
    title: `An insert with a unique and a plain index, in ${where}`,
    columns: ['in', 'callers', 'puts per second', 'inserts per second', 'cost', ...ofRelease],
    rows,
    notes: ['`cost` is the time of an insert over that of a put. The target in one log is at most 3×.'],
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
