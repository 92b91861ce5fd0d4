/**
 * Calls on more records than a client can cache the bundles of: the checkout, a release and etcd, in short alternating slices.
 *
 * The clients have met each bundle before they are measured. A new client first receives every bundle that it reads from.
 */
import { join } from 'node:path'
import type { Kv } from '@cipherlog/client'
import { inTurns, type Bench, type BenchContext } from '../bench.ts'
import { closedLoop, type CallFigures } from '../closed-loop.ts'
import { settled } from '../cpu.ts'
import { buildEtcdLoad, EtcdServers } from '../etcd/etcd-servers.ts'
import { measured, ratio, type Cell, type Measured } from '../report.ts'
import { figures, Meter, type Costs } from './meter.ts'
import { below, checkRecord, nameOf, recordOf, repeat, smallNote, type MixedRecord } from './records.ts'
import { Deployment, loadSoftware, type Software } from './software.ts'

const [namespace, pageRecords] = ['records', 256]
/** A prime that scatters the order of writing over the names. */
const writingStride = 7_368_787
/** A client that reads one of so many records, in the order of writing, meets nearly every bundle. */
const warmingStride = 16

interface Workload {
  readonly title: string
  readonly call: 'get' | 'page' | 'put'
  readonly callers: number
}

const workloads: Readonly<Record<string, Workload>> = {
  gets: { title: 'uniform gets, 16 callers', call: 'get', callers: 16 },
  pages: { title: `pages of ${pageRecords}, 1 caller`, call: 'page', callers: 1 },
  puts: { title: 'puts, 256 callers', call: 'put', callers: 256 },
}

/** The costs are those of all calls. They are not measured for etcd. */
type Slice = CallFigures & { readonly costs?: Costs }

interface Side {
  readonly name: string
  readonly pids: readonly number[]
  readonly measure: (workload: Workload, ms: number) => Promise<Slice>
}

export const million: Bench = {
  name: 'million',
  about: 'gets, pages and puts among a million small objects on one node, against etcd and a release',
  takes: ['entries', 'only', 'release'],
  rows: Object.keys(workloads),
  rounds: 7,
  async run(context) {
    const { choices, folder, scope, quick, say } = context
    const records = choices.entries ?? (quick ? 1000 : 1_000_000)
    if (records < pageRecords) throw new RangeError(`--entries must be at least ${pageRecords}`)
    const loadProgram = await buildEtcdLoad(folder, new URL('./etcd-ycsb/main.go', import.meta.url))
    const meter = scope.use(new Meter())
    const sides: Side[] = []
    for (const software of await loadSoftware(context))
      sides.push(await startCipherlog(context, software, records, meter))
    sides.push(await startEtcd(context, loadProgram, records))
    await settled(sides.flatMap(({ pids }) => pids))
    const [own, ...others] = sides as [Side, ...Side[]]
    const [rates, costs]: [Cell[][], Cell[][]] = [[], []]
    for (const workload of (choices.only ?? Object.keys(workloads)).map((name) => workloads[name]!)) {
      say(workload.title)
      const ms = quick ? 200 : 700
      for (const side of sides) await side.measure(workload, quick ? ms : 5000)
      const results = new Map(sides.map((side) => [side, [] as Slice[]]))
      const turns = [...results].map(
        ([side, slices]) =>
          async () =>
            void slices.push(await side.measure(workload, ms)),
      )
      for (let round = 0; round < context.rounds; round++) await inTurns(round, turns)
      const rateOf = (side: Side): Measured => measured(results.get(side)!.map((slice) => slice.callsPerSecond))
      rates.push([
        workload.title,
        rateOf(own),
        ...others.flatMap((other) => [rateOf(other), ratio(rateOf(own), rateOf(other))]),
      ])
      for (const [{ name }, slices] of results) {
        if (slices[0]!.costs === undefined) continue
        costs.push([
          workload.title,
          name,
          ...figures.map((figure) => measured(slices.map((slice) => slice.costs![figure] / slice.calls))),
        ])
      }
    }
    return [
      {
        title: `Calls per second on ${records.toLocaleString('en-US')} records of about 150 bytes`,
        columns: ['workload', own.name, ...others.flatMap(({ name }) => [name, `to ${name}`])],
        rows: rates,
        notes: [
          "A record is an object of ten mixed fields, which etcd's client encodes and decodes as JSON.",
          "Each system has one node. The namespace is ordered, and Cipherlog's clients have met its bundles before.",
        ],
      },
      { title: 'Costs of a call', columns: ['workload', 'system', ...figures], rows: costs, notes: [] },
    ]
  },
}

async function startCipherlog(
  { folder, scope, say }: BenchContext,
  software: Software,
  records: number,
  meter: Meter,
): Promise<Side> {
  say(`filling ${software.name}`)
  const deployment = await Deployment.create(software, join(folder, software.name), 1, scope)
  await deployment.createKv(namespace, { ordered: true })
  const writtenAt = (i: number): string => nameOf((i * writingStride) % records)
  const written = deployment.owner.kv<MixedRecord>(namespace)
  const put = (name: string) => written.put(name, recordOf(name, smallNote))
  await repeat(records, 256, (i) => put(writtenAt(i)))
  await (await put(nameOf(0))).receipt()
  const kv = (await deployment.connect()).kv<MixedRecord>(namespace)
  const get = async (name: string): Promise<void> => checkRecord(recordOf(name, smallNote), (await kv.get(name))?.value)
  say(`warming ${software.name}`)
  await repeat(records / warmingStride, 256, (i) => get(writtenAt(i * warmingStride)))
  return {
    name: software.name,
    pids: deployment.pids,
    async measure({ call: kind, callers }, ms) {
      const call = {
        get: () => get(nameOf(below(records))),
        page: () => readPage(kv, below(records - pageRecords + 1)),
        put: async () => void (await put(nameOf(below(records)))),
      }[kind]
      let calls!: CallFigures
      const costs = await meter.measure(deployment.pids[0]!, 1, async () => {
        calls = await closedLoop({ callers, ms, callsMax: Infinity }, call)
      })
      return { ...calls, costs }
    },
  }
}

async function readPage(kv: Kv<MixedRecord>, first: number): Promise<void> {
  const { entries } = await kv.page({ from: nameOf(first), to: nameOf(first + pageRecords), limit: pageRecords })
  for (let i = 0; i < pageRecords; i++) checkRecord(recordOf(nameOf(first + i), smallNote), entries[i]?.value)
}

async function startEtcd({ folder, scope, say }: BenchContext, loadProgram: string, records: number): Promise<Side> {
  say('filling etcd')
  const [servers] = await EtcdServers.createEach(join(folder, 'etcd'), [], {
    members: 1,
    tls: false,
    loadProgram,
    scope,
  })
  const data = { prefix: namespace, records, note: smallNote }
  await servers!.load({ ...data, fill: true })
  return {
    name: 'etcd',
    pids: servers!.pids,
    async measure({ call, callers }, ms) {
      const load = { scans: call === 'page', writes: Number(call === 'put'), page: pageRecords, callers, ms }
      return JSON.parse(await servers!.load({ ...data, ...load })) as Slice
    },
  }
}
