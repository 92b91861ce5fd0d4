/** Reads and writes on more records than the caches hold: the checkout, a release and etcd, in paired rounds. */
import { join } from 'node:path'
import { inTurns, type Bench, type BenchContext } from '../bench.ts'
import { cpuSecondsOf, settled } from '../cpu.ts'
import { buildEtcdLoad, EtcdServers } from '../etcd/etcd-servers.ts'
import { measured, ratio, type Cell, type Measured } from '../report.ts'
import { largeNote } from './records.ts'
import { Deployment, loadSoftware } from './software.ts'
import { fill, namespaceOf, prepareWindow, type Window, type WindowFigures, type Workload } from './ycsb-load.ts'

const gets = { writes: 0, keys: 'zipfian', scans: false, callers: 16, raw: false } as const
const puts = { ...gets, writes: 1, keys: 'uniform' } as const
/**
 * Those that overwrite follow the gets, which so find the same log on every side. The scans come last, because their own set of records
 * slows etcd's other rows.
 */
const workloads: Readonly<Record<string, Workload>> = {
  cached: { ...gets, title: 'cached gets', keys: 'cached' },
  uniform: { ...gets, title: 'uniform gets', keys: 'uniform' },
  new: { ...gets, title: 'uniform gets, new process', keys: 'uniform', isCold: true },
  C: { ...gets, title: 'C, Zipfian gets' },
  B: { ...gets, title: 'B, 5 % writes', writes: 0.05 },
  A: { ...gets, title: 'A, 50 % writes', writes: 0.5 },
  'put-1': { ...puts, title: 'puts, 1 caller', callers: 1 },
  'put-16': { ...puts, title: 'puts, 16 callers' },
  'put-256': { ...puts, title: 'puts, 256 callers', callers: 256 },
  'bytes-256': { ...puts, title: 'puts of bytes, 256 callers', callers: 256, raw: true },
  'subject-get': { ...gets, title: 'uniform gets, a subject for each record', keys: 'uniform', subjects: 'known' },
  'subject-put': { ...puts, title: 'puts, a subject for each record, 256 callers', callers: 256, subjects: 'known' },
  'subject-new': { ...puts, title: 'first puts for a subject, 256 callers', callers: 256, subjects: 'new' },
  E: { ...gets, title: 'E, short scans', writes: 0.05, scans: true },
}

/** V8 needs some seconds of a load to optimize its code, in the client and in the nodes. */
const warmUpMs = 6000

type Run = () => Promise<WindowFigures>

interface Side {
  readonly name: string
  readonly pids: readonly number[]
  /** Does what is not measured, and returns the rest. */
  readonly prepare: (window: Window) => Promise<Run>
}

type Figures = WindowFigures & { readonly serverUs: number }

export const ycsb: Bench = {
  name: 'ycsb',
  about: 'workloads of YCSB on 100,000 objects of 1 KB, against etcd and a release',
  takes: ['entries', 'only', 'release'],
  rows: Object.keys(workloads),
  rounds: 3,
  async run(context) {
    const { choices, quick, say } = context
    const entries = choices.entries ?? (quick ? 1000 : 100_000)
    const chosen = Object.entries(workloads).flatMap(([name, each]) =>
      choices.only?.includes(name) === false ? [] : [each],
    )
    const { plain, early, others, deployments, fillAll } = await startSides(context)
    const pids = [plain, ...others].flatMap((side) => side.pids)
    const [rates, costs]: [Cell[][], Cell[][]] = [[], []]
    for (const [row, workload] of chosen.entries()) {
      const records = workload.subjects === undefined ? entries : entries / 10
      if (row === 0 || namespaceOf(workload) !== namespaceOf(chosen[row - 1]!)) await fillAll(workload, records)
      // A host's speed drifts by more than two versions differ, so the sides alternate often.
      const [slices, ms] = quick ? [1, 300] : workload.isCold === true ? [1, 3000] : [3, 1000]
      const rounds = context.rounds * slices
      // Only a get of a new value waits for a checkpoint.
      const own = workload.writes % 1 > 0 && !workload.scans ? [plain, early] : [plain]
      const results = new Map([...own, ...others].map((side) => [side, [] as Figures[]]))
      say(`${workload.title}: warming up`)
      const runs = new Map<Side, Run>()
      for (const side of results.keys()) {
        runs.set(side, await side.prepare({ ...workload, records, ms }))
        const warmUps = quick || side.name === 'etcd' ? 1 : Math.ceil(warmUpMs / ms)
        for (let i = 0; i < warmUps; i++) await measureWindow(side, runs.get(side)!, pids)
      }
      for (let round = 0; round < rounds; round++) {
        say(`${workload.title}: round ${round + 1} of ${rounds}`)
        const turns = [...results].map(([side, figures]) => async () => {
          figures.push(await measureWindow(side, runs.get(side)!, pids))
        })
        await inTurns(round, turns)
      }
      for (const deployment of deployments) await deployment.disconnect()
      const of = (side: Side, figure: keyof Figures = 'callsPerSecond'): Measured =>
        measured(results.get(side)!.map((each) => each[figure]))
      for (const side of own) {
        const title = side === early ? `${workload.title}, early` : workload.title
        rates.push([title, of(side), ...others.flatMap((other) => [of(other), ratio(of(side), of(other))])])
      }
      for (const side of results.keys())
        costs.push([workload.title, side.name, of(side, 'p50Ms'), of(side, 'p99Ms'), of(side, 'serverUs')])
    }
    return [
      {
        title: `Calls per second on ${entries.toLocaleString('en-US')} records`,
        columns: ['workload', plain.name, ...others.flatMap(({ name }) => [name, `to ${name}`])],
        rows: rates,
        notes: [
          "A record is an object of ten mixed fields and about 1 KB, which etcd's client encodes and decodes as JSON.",
          "A client has met every bundle and has run its load for six seconds, except in a new process. It has 16 callers unless the row says otherwise. Early gets have `early: 'quorum'`.",
          'The rows with subjects have a tenth of the records. etcd has no subjects, and runs plain calls on as many records.',
          'A round is three windows of one second, or the first three seconds of a new process.',
        ],
      },
      {
        title: 'Latency and processor time',
        columns: ['workload', 'system', 'p50, ms', 'p99, ms', 'server CPU, µs per call'],
        rows: costs,
        notes: [],
      },
    ]
  },
}

async function startSides(context: BenchContext) {
  const { folder, scope, quick, say } = context
  const members = quick ? 1 : 3
  const loadProgram = await buildEtcdLoad(folder, new URL('./etcd-ycsb/main.go', import.meta.url))
  const deployments: Deployment[] = []
  for (const software of await loadSoftware(context))
    deployments.push(await Deployment.create(software, join(folder, software.name), members, scope))
  const servers = (
    await EtcdServers.createEach(join(folder, 'etcd'), [], { members, tls: false, loadProgram, scope })
  )[0]!
  const fillAll = async (workload: Workload, records: number): Promise<void> => {
    for (const deployment of deployments) {
      say(`filling ${deployment.software.name}`)
      await fill(deployment, workload, records)
    }
    say('filling etcd')
    await servers.load({ fill: true, prefix: namespaceOf(workload), records, note: largeNote })
  }
  const etcd: Side = {
    name: 'etcd',
    pids: servers.pids,
    prepare(window) {
      const { title: _, isCold: __, subjects: ___, ...flags } = window
      const load = () => servers.load({ ...flags, prefix: namespaceOf(window), note: largeNote })
      return Promise.resolve(async () => JSON.parse(await load()) as WindowFigures)
    },
  }
  const sideOf = (deployment: Deployment, isEarly = false): Side => ({
    name: `${deployment.software.name}${isEarly ? ', early' : ''}`,
    pids: deployment.pids,
    prepare: (window) => prepareWindow(deployment, window, isEarly ? { early: 'quorum' } : {}),
  })
  const [checkout, ...released] = deployments
  return {
    deployments,
    fillAll,
    plain: sideOf(checkout!),
    early: sideOf(checkout!, true),
    others: [etcd, ...released.map((each) => sideOf(each))],
  }
}

async function measureWindow(side: Side, run: Run, allPids: readonly number[], retries = 2): Promise<Figures> {
  await settled(allPids)
  const before = await cpuSecondsOf(side.pids)
  try {
    const { calls, callsPerSecond, p50Ms, p99Ms } = await run()
    return { calls, callsPerSecond, p50Ms, p99Ms, serverUs: (((await cpuSecondsOf(side.pids)) - before) * 1e6) / calls }
  } catch (error) {
    // etcd's client sometimes loses its connection during scans.
    if (side.name !== 'etcd' || retries === 0 || !String(error).includes('unexpected EOF')) throw error
    return measureWindow(side, run, allPids, retries - 1)
  }
}
