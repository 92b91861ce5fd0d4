/** The time until a new value is proven: by a get of another client from each replica, and by the writer's receipt. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { alone, inTurns, type Bench, type BenchContext } from '../bench.ts'
import { closedLoop } from '../closed-loop.ts'
import { cpuSecondsOf } from '../cpu.ts'
import { haveGroups } from '../groups/group-cluster.ts'
import { measured, median, ratio, type Cell } from '../report.ts'
import { namespace, SealedCluster } from '../sealed.ts'
import { loadSoftware, type Software } from './software.ts'

/** The calls of each kind in one round. */
const calls = 10
const [idleWindows, idleMs] = [9, 10_000]
const kinds = ['get from the leader', 'get from the slower follower', 'put with receipt']

export const newValues: Bench = {
  name: 'new-values',
  about: 'gets of a value that was just written, from the leader and from followers, and puts with receipts',
  takes: ['release'],
  rounds: 3,
  async run(context) {
    const versions = await loadSoftware(context)
    const rows: Cell[][] = []
    for (const groups of [0, 4]) rows.push(...(await alone(context, (own) => compare(own, versions, groups))))
    const columns = ['cluster', 'call', ...versions.flatMap(({ name }, i) => (i === 0 ? [name] : [name, `to ${name}`]))]
    const notes = [`A round is the median of ${calls} calls. Busy groups share about 100 puts a second.`]
    return [{ title: 'Milliseconds until a new value is proven', columns, rows, notes }]
  },
}

async function compare(context: BenchContext, versions: readonly Software[], groups: number): Promise<Cell[][]> {
  const title = groups === 0 ? 'one log' : `${groups} busy groups`
  context.say(title)
  const clusters: SealedCluster[] = []
  for (const software of versions) {
    const folder = join(context.folder, `${software.name}-${groups}`)
    clusters.push(await SealedCluster.create(folder, context, { replicas: 3, software }))
    if (groups > 0) await haveGroups(clusters.at(-1)!, groups)
    // The rounds have too few calls for the nodes to compile their code.
    const kv = clusters.at(-1)!.log.kv(namespace)
    const warmUp = { callers: 1, ms: context.quick ? 100 : 12_000, callsMax: Infinity }
    await closedLoop(warmUp, async (i) => void (await (await kv.put('new', i)).receipt()))
  }
  const times = clusters.map((): number[][] => [])
  for (let round = context.quick ? 1 : 0; round <= context.rounds; round++) {
    const turns = clusters.map((cluster, i) => async () => {
      const own = await measureRound(cluster, groups > 0)
      if (round > 0) times[i]!.push(own)
    })
    await inTurns(round, turns)
  }
  const rowOf = (kind: string, sides: number[][]): Cell[] => {
    const [own, ...others] = sides.map((each) => measured(each))
    return [title, kind, own!, ...others.flatMap((other) => [other, ratio(own!, other)])]
  }
  const rows = kinds.map((kind, k) =>
    rowOf(
      kind,
      times.map((rounds) => rounds.map((each) => each[k]!)),
    ),
  )
  if (groups > 0 || context.quick) return rows
  return [...rows, rowOf('none: CPU of the idle nodes in a second', await Promise.all(clusters.map(idleCpuMs)))]
}

async function idleCpuMs({ pids }: SealedCluster): Promise<number[]> {
  // In the first windows the nodes still index their leaves and collect their garbage.
  const windows: number[] = []
  while (windows.length < idleWindows) {
    const before = await cpuSecondsOf(pids)
    await sleep(idleMs)
    windows.push((((await cpuSecondsOf(pids)) - before) * 1e6) / idleMs)
  }
  return windows
}

/** @returns a time for each of {@link kinds}. */
async function measureRound(cluster: SealedCluster, isBusy: boolean): Promise<number[]> {
  const kv = cluster.log.kv(namespace)
  const ended = new AbortController()
  const keepBusy = async (): Promise<void> => {
    for (let i = 0; !ended.signal.aborted; i++) await Promise.all([kv.put(`other-${i}`, i), sleep(10)])
  }
  const measure = async (): Promise<number[]> => {
    const nodes = []
    for (const endpoint of cluster.endpoints) nodes.push(await timeGets(cluster, endpoint))
    const [leader, follower] = nodes.toSorted((a, b) => Number(b.leads) - Number(a.leads) || b.ms - a.ms)
    return [leader!.ms, follower!.ms, await medianMs(async (i) => (await kv.put('new', i)).receipt())]
  }
  return (await Promise.all([measure().finally(() => ended.abort()), isBusy ? keepBusy() : undefined]))[0]
}

async function timeGets(cluster: SealedCluster, endpoint: string) {
  const reader = await cluster.connect()
  try {
    const [origin] = (await cluster.log.kv(namespace).put('new', null)).position.split('#')
    await reader.kv(namespace).get('new')
    const { replicas } = await reader.view.logs.of(reader.view.logs.named(origin!)!)
    while (replicas.preferred !== endpoint) replicas.next(replicas.preferred)
    const ms = await medianMs(
      async (i) => assert.equal((await reader.kv(namespace).get('new'))?.value, i),
      (i) => cluster.log.kv(namespace).put('new', i),
    )
    return { leads: (await replicas.connection(endpoint).status()).role === 'leader', ms }
  } finally {
    await reader.close()
  }
}

type Step = (i: number) => Promise<unknown>

async function medianMs(call: Step, before?: Step): Promise<number> {
  const times: number[] = []
  for (let i = 0; i < calls; i++) {
    await before?.(i)
    const start = performance.now()
    await call(i)
    times.push(performance.now() - start)
  }
  return median(measured(times))
}
