/**
 * Sealed puts and reads against etcd's plain ones: rate, latency and CPU at several numbers of concurrent callers,
 * which share one signing key or have many. Both systems run at the same time, three server processes each, and take
 * turns. If there are several etcd programs, the warm-up chooses the fastest for each workload.
 *
 * The reads are the best case, because the same values are read repeatedly while nobody writes. All identities share one
 * process, which verifies the signature of answers that arrive together once.
 */
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { alone, inTurns, type Bench, type BenchContext } from '../bench.ts'
import type { CallFigures } from '../closed-loop.ts'
import { cpuSecondsOf, settled } from '../cpu.ts'
import { writeEtcdPlots, type PlottedFigures, type PlottedRow } from './etcd-plots.ts'
import { buildEtcdLoad, EtcdServers, fastestOf, valuesPerList } from './etcd-servers.ts'
import { valueBytes } from '../load.ts'
import { measured, median, ratio, short, type Cell, type Measured, type Table } from '../report.ts'
import { SealedGenerator } from '../sealed-generator.ts'
import { SealedCluster } from '../sealed.ts'

/** By default, etcd takes at most this many operations in a Txn. */
const txnPuts = 128

/** Both sides run under load for this long before the first window, because a put costs a new process twice as much. */
const youngMs = 30_000

/** Values that are there to be read. */
export const stored = 10_000

type Reads = 'get' | 'list'

/** A workload that is compared with etcd's plain puts or reads at the same concurrency. */
interface Row {
  /** The name for `--only`. */
  readonly name: string
  readonly title: string
  /** Puts or reads under way at a time. */
  readonly atOnce: number
  /** Undefined: puts. */
  readonly reads?: Reads
  readonly how:
    | { readonly system: 'sealed'; readonly identities: number; readonly receipts: boolean }
    | { readonly system: 'etcd'; readonly putsPerCall: number; readonly tls: boolean }
}

const sealedRows = ['1/1', '1/16', '1/64', '1/256', '1/1024', '64/64', '64/256', '64/1024', '1024/1024'].map(
  (name): Row => {
    const [identities, atOnce] = name.split('/').map(Number) as [number, number]
    return { name, title: name, atOnce, how: { system: 'sealed', identities, receipts: false } }
  },
)

const otherRows: readonly Row[] = [
  {
    name: 'receipts',
    title: 'Cipherlog, 1/256, each waits for its receipt',
    atOnce: 256,
    how: { system: 'sealed', identities: 1, receipts: true },
  },
  ...[2, 8].map((callers): Row => {
    const atOnce = callers * txnPuts
    const title = `etcd, ${callers} Txns of ${txnPuts} puts at a time`
    return { name: `txn-${atOnce}`, title, atOnce, how: { system: 'etcd', putsPerCall: txnPuts, tls: false } }
  }),
  {
    name: 'tls',
    title: 'etcd, 256 proposers, TLS for clients and peers',
    atOnce: 256,
    how: { system: 'etcd', putsPerCall: 1, tls: true },
  },
]

const readRow = (reads: Reads, atOnce: number, title: string): Row => ({
  name: reads === 'get' ? `get-${atOnce}` : reads,
  title,
  atOnce,
  reads,
  how: { system: 'sealed', identities: 1, receipts: false },
})

const readRows: readonly Row[] = [
  ...[1, 16, 256].map((callers) => readRow('get', callers, `one value, ${callers} at a time`)),
  readRow('list', 1, `a page of ${valuesPerList} values`),
]

export const rows = [...sealedRows, ...otherRows, ...readRows]
const quickRows = ['1/1', '64/64', 'txn-256', 'receipts', 'get-16', 'list']

/** The figures of one side in one round. */
interface Window extends Omit<CallFigures, 'calls' | 'callsPerSecond' | 'worstSecond'> {
  /** Puts, or values that were read. */
  readonly perSecond: number
  /** CPU of the server processes, per put or value. */
  readonly serverMicros: number
}

/** Windows of a row and of etcd's plain puts or reads beside it, one for each round. */
interface Compared {
  readonly row: Row
  readonly own: readonly Window[]
  readonly etcd: readonly Window[]
  /** The version of etcd behind `etcd`, and before it that behind `own` if it is another. */
  readonly versions: readonly string[]
}

const metrics: readonly (readonly [title: string, key: keyof Window])[] = [
  ['puts per second', 'perSecond'],
  ['latency, median, ms', 'p50Ms'],
  ['latency, 99th percentile, ms', 'p99Ms'],
  ['latency, 99.9th percentile, ms', 'p999Ms'],
  ['CPU of the server processes, µs per put', 'serverMicros'],
]

export const etcd: Bench = {
  name: 'etcd',
  about: 'rate, latency and CPU of sealed puts and reads, against those of etcd',
  rows: rows.map(({ name }) => name),
  takes: ['only', 'out', 'etcd'],
  async run(context) {
    // A folder that cannot be made is refused before the run instead of after it.
    if (context.choices.out !== undefined) await mkdir(context.choices.out, { recursive: true })
    const { only = context.quick ? quickRows : undefined } = context.choices
    const compared: Compared[] = []
    // Reads get new servers. On those that had taken the puts of all other rows, etcd read several times more slowly.
    for (const [name, part] of Object.entries({ puts: [...sealedRows, ...otherRows], reads: readRows })) {
      const chosen = part.filter((row) => only?.includes(row.name) ?? true)
      if (chosen.length === 0) continue
      const folder = join(context.folder, name)
      await mkdir(folder)
      compared.push(...(await alone({ ...context, folder }, (own) => measureRows(own, chosen))))
    }
    const [sealed, others, reads] = [sealedRows, otherRows, readRows].map((some) =>
      compared.filter(({ row }) => some.includes(row)),
    )
    if (context.choices.out !== undefined) await writeEtcdPlots(context.choices.out, sealed!.map(plotted))
    return [
      ...(sealed!.length === 0 ? [] : [summary(sealed!), details(sealed!)]),
      ...(others!.length === 0 ? [] : [otherWays(others!)]),
      ...(reads!.length === 0 ? [] : [readsTable(reads!)]),
    ]
  },
}

async function measureRows(context: BenchContext, chosen: readonly Row[]): Promise<Compared[]> {
  const { quick, rounds, say } = context
  const sides = await startBoth(context, chosen)
  const windowMs = quick ? 100 : 3_000
  const plainRows = new Map(chosen.map((row) => [plain(row).name, plain(row)]))
  const levels = [...plainRows.values()].map((beside) => ({
    plainRow: beside,
    etcd: [] as Window[],
    beside: chosen.filter((row) => plain(row).name === beside.name).map((row) => ({ row, own: [] as Window[] })),
  }))
  // Round 0 is the warm-up.
  const warmUpWindowMs = (side: readonly unknown[]): number => Math.max(windowMs, quick ? 0 : youngMs / side.length)
  for (let round = 0; round <= rounds; round++) {
    for (const { plainRow, etcd, beside } of levels) {
      const what = `${plainRow.atOnce} ${plainRow.reads ?? 'put'}s at a time`
      say(`${round === 0 ? 'warming up' : `round ${round} of ${rounds}`}: ${what}`)
      const turn = (row: Row, windows: Window[], side: readonly unknown[]) => async (): Promise<void> => {
        const prefix = `${round}-${row.name}`
        if (round === 0) await sides.warmUp(row, prefix, warmUpWindowMs(side))
        else windows.push(await sides.measure(row, prefix, windowMs))
      }
      const turns = beside.map(({ row, own }) => turn(row, own, chosen))
      await inTurns(round, [turn(plainRow, etcd, levels), ...turns])
    }
    if (round === 0) await sides.stopUnchosen()
  }
  return chosen.map((row) => {
    const { etcd, beside } = levels.find(({ plainRow }) => plainRow.name === plain(row).name)!
    const versions = [...new Set([row, plain(row)].flatMap((each) => sides.versionOf(each) ?? []))]
    return { row, own: beside.find((each) => each.row === row)!.own, etcd, versions }
  })
}

/** The etcd workload that a row is compared with. */
const plain = ({ atOnce, reads }: Row): Row => ({
  name: `etcd-${reads ?? 'put'}-${atOnce}`,
  title: 'etcd',
  atOnce,
  ...(reads === undefined ? {} : { reads }),
  how: { system: 'etcd', putsPerCall: 1, tls: false },
})

interface Sides {
  /** Runs a row without a result. For a row of etcd, it also chooses the fastest cluster. */
  warmUp(row: Row, prefix: string, windowMs: number): Promise<void>
  /** Stops the etcd clusters that no row has chosen, so that they take no CPU from the others. */
  stopUnchosen(): Promise<void>
  /** Measures one window of a row that was warmed up. */
  measure(row: Row, prefix: string, windowMs: number): Promise<Window>
  /** The version of the chosen etcd; undefined for a row of Cipherlog. */
  versionOf(row: Row): string | undefined
}

/** Starts the systems that the rows need. */
async function startBoth(context: BenchContext, chosen: readonly Row[]): Promise<Sides> {
  const { folder, scope, quick, say, choices } = context
  say('building the load on etcd')
  const loadProgram = await buildEtcdLoad(folder)
  say('starting the servers')
  const options = { members: quick ? 1 : 3, loadProgram, scope }
  const startEtcd = (tls: boolean): Promise<EtcdServers[]> =>
    EtcdServers.createEach(join(folder, tls ? 'etcd-tls' : 'etcd'), choices.etcd ?? [], { ...options, tls })
  const withoutTls = await startEtcd(false)
  const overTls = chosen.some(({ how }) => how.system === 'etcd' && how.tls) ? await startEtcd(true) : []
  const cluster = await SealedCluster.create(join(folder, 'sealed'), context)
  const generator = await SealedGenerator.create(cluster, scope)
  const warmUpMs = quick ? 50 : 700
  if (chosen.some(({ reads }) => reads !== undefined)) {
    say('storing what is read')
    for (const servers of withoutTls) await servers.store(quick ? 300 : stored, valueBytes)
    await generator.store(quick ? 300 : stored)
  }

  const fastest = new Map<string, EtcdServers>()
  const measure = async (row: Row, prefix: string, windowMs: number, servers = fastest.get(row.name)) => {
    const { atOnce, reads, how } = row
    const common = { prefix, warmUpMs, windowMs, reads }
    const valuesPerCall = reads === 'list' ? valuesPerList : 1
    if (how.system === 'sealed') {
      await generator.prepare(how.identities)
      return windowOf(cluster.pids, valuesPerCall, () => generator.run({ ...common, ...how, proposers: atOnce }))
    }
    const { putsPerCall } = how
    return windowOf(servers!.pids, valuesPerCall * putsPerCall, () =>
      servers!.run({ ...common, putsPerCall, valueBytes, proposers: atOnce / putsPerCall }),
    )
  }
  return {
    async measure(row, prefix, windowMs) {
      if (!quick) await settled([...cluster.pids, ...[...new Set(fastest.values())].flatMap(({ pids }) => pids)])
      return measure(row, prefix, windowMs)
    },
    async warmUp(row, prefix, windowMs) {
      const rateOf = async (servers?: EtcdServers): Promise<number> => {
        const { perSecond } = await measure(row, prefix, windowMs, servers)
        if (servers !== undefined) say(`etcd ${servers.version}, ${row.name}: ${short(perSecond)} a second`)
        return perSecond
      }
      if (row.how.system === 'sealed') await rateOf()
      else fastest.set(row.name, await fastestOf(row.how.tls ? overTls : withoutTls, rateOf))
    },
    async stopUnchosen() {
      const used = new Set(fastest.values())
      for (const servers of [...withoutTls, ...overTls]) if (!used.has(servers)) await servers.stop()
    },
    versionOf: ({ name }) => fastest.get(name)?.version,
  }
}

async function windowOf(pids: readonly number[], perCall: number, run: () => Promise<CallFigures>): Promise<Window> {
  const before = await cpuSecondsOf(pids)
  const { calls, callsPerSecond, worstSecond: _, ...latencies } = await run()
  const seconds = (await cpuSecondsOf(pids)) - before
  return {
    ...latencies,
    perSecond: callsPerSecond * perCall,
    serverMicros: (seconds * 1e6) / (calls * perCall),
  }
}

/** A quantity of a row and of etcd's plain puts. */
function both({ own, etcd }: Compared, key: keyof Window): [Measured, Measured] {
  return [measured(own.map((window) => window[key])), measured(etcd.map((window) => window[key]))]
}

function plotted(compared: Compared): PlottedRow {
  const { atOnce, how } = compared.row
  const [sealed, plain] = [0, 1].map((side): PlottedFigures => {
    const of = (key: keyof Window): number => median(both(compared, key)[side]!)
    return { putsPerSecond: of('perSecond'), p50Ms: of('p50Ms'), p99Ms: of('p99Ms'), p999Ms: of('p999Ms') }
  })
  return { identities: how.system === 'sealed' ? how.identities : 1, proposers: atOnce, sealed: sealed!, etcd: plain! }
}

function summary(compared: readonly Compared[]): Table {
  return {
    title: 'In short: Cipherlog · etcd · ratio',
    columns: ['identities / proposers', 'puts/s', 'p50, ms', 'p99, ms', 'p99.9, ms', 'server CPU, µs per put'],
    rows: compared.map((each): Cell[] => [each.row.title, ...metrics.map(([, key]) => inShort(each, key))]),
    notes: [versionsNote(compared)],
  }
}

function details(compared: readonly Compared[]): Table {
  return {
    title: `Puts of ${valueBytes} bytes`,
    columns: ['', 'identities / proposers', 'Cipherlog', 'etcd', 'Cipherlog / etcd'],
    rows: metrics.flatMap(([title, key]) =>
      compared.map((each): Cell[] => {
        const [own, plain] = both(each, key)
        return [title, each.row.title, own, plain, ratio(own, plain)]
      }),
    ),
    notes: [
      'Each proposer waits for its answer before it puts again. An identity is a client with a signing key of its own, ' +
        'so its commands share no signature with those of others; etcd knows no such thing, and has the same figures ' +
        'for the same number of proposers. All servers and the load share the machine.',
    ],
  }
}

function otherWays(compared: readonly Compared[]): Table {
  return {
    title: 'Other ways to put',
    columns: ['', ...metrics.map(([title]) => title), 'puts per second, to plain puts of etcd'],
    rows: compared.map((each): Cell[] => [
      each.row.title,
      ...metrics.map(([, key]) => both(each, key)[0]),
      ratio(...both(each, 'perSecond')),
    ]),
    notes: [
      'Latency of a Txn is that of all its puts. The ratio is to single puts, as many at a time.',
      versionsNote(compared),
    ],
  }
}

function readsTable(compared: readonly Compared[]): Table {
  return {
    title: 'Linearizable reads: Cipherlog · etcd · ratio',
    columns: ['', 'values/s', 'p50, ms', 'p99, ms', 'p99.9, ms', 'server CPU, µs per value'],
    rows: compared.map((each): Cell[] => [each.row.title, ...metrics.map(([, key]) => inShort(each, key))]),
    notes: [
      `Each caller waits for its answer before it reads again. ${stored.toLocaleString('en-US')} values of ` +
        `${valueBytes} bytes are read over and over; the client of Cipherlog has verified their bundles before.`,
      versionsNote(compared),
    ],
  }
}

function versionsNote(compared: readonly Compared[]): string {
  const byVersion = Map.groupBy(compared, ({ versions }) => versions.join(' against '))
  const parts = [...byVersion].map(([version, some]) => `${version} for ${some.map(({ row }) => row.name).join(', ')}`)
  return `The version of etcd is ${parts.join('; ')}.`
}

function inShort(compared: Compared, key: keyof Window): string {
  const [own, beside] = both(compared, key)
  return `${short(median(own))} · ${short(median(beside))} · ${short(median(ratio(own, beside)))}×`
}
