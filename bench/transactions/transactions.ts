/** Transfers between two keys, in one log and across two groups, beside the same work without a transaction and beside etcd. */
import { join } from 'node:path'
import { routingKeyOf } from '@cipherlog/registry'
import { inTurns, type Bench, type BenchContext } from '../bench.ts'
import { closedLoop, type CallFigures } from '../closed-loop.ts'
import { cpuSecondsOf, ownCpuSeconds } from '../cpu.ts'
import { buildEtcdLoad, EtcdServers } from '../etcd/etcd-servers.ts'
import { haveGroups, splitAt, spreadLeaders } from '../groups/group-cluster.ts'
import { metricsPage } from '../metrics-page.ts'
import { measured, ratio, type Measured, type Table } from '../report.ts'
import { createKv, SealedCluster } from '../sealed.ts'
import { loadSoftware, type Software } from '../size/software.ts'
import { Accounts, creditNamespace } from './accounts.ts'
import { watchedTransactions } from './watchers.ts'

const levels = [1, 64]
/** One caller makes few transfers, so V8 takes about ten seconds to optimize their code. */
const warmUpRounds = 4

/** One way to keep callers busy for a window. */
type Side = (callers: number) => Promise<Window>

interface Window extends CallFigures {
  /** The CPU of the client and all nodes for each call, if the side measures it. */
  readonly cpuMicros?: number
}

/** The figures of a side, by round. */
interface Figures {
  readonly rate: Measured
  readonly latency: Measured
  readonly cpu: Measured
}

export const transactions: Bench = {
  name: 'transactions',
  about: 'transfers between two keys, in one log and across two groups, against plain writes and the Txn of etcd',
  takes: ['callers', 'only', 'release'],
  rows: ['transfers', 'watchers', 'floors'],
  async run(context) {
    const { choices, folder, quick, scope } = context
    const isChosen = (row: string): boolean => choices.only?.includes(row) ?? true
    if (choices.only?.includes('floors') === true) {
      if (choices.only.length > 1) throw new RangeError('--only floors takes no other row')
      return [await floors(context)]
    }
    if (choices.callers !== undefined) throw new RangeError('--callers applies only to floors')
    const loadProgram = await buildEtcdLoad(folder)
    const options = { members: quick ? 1 : 3, tls: false, loadProgram, scope }
    const [etcd] = await EtcdServers.createEach(join(folder, 'etcd'), [], options)
    const [own, release] = await loadSoftware(context)
    const bank = await openBank(context, own!)
    const released = release && (await openBank(context, release))
    const { accounts } = bank

    const [warmUpMs, windowMs] = quick ? [0, 200] : [500, 2_500]
    const load = { ms: warmUpMs + windowMs, warmUpMs, callsMax: Infinity }
    const sideOf =
      (call: (caller: number, callers: number) => Promise<unknown>): Side =>
      (callers) =>
        closedLoop({ ...load, callers }, async (_, caller) => void (await call(caller, callers)))
    const transfersOf =
      (of: typeof bank): Side =>
      async (callers) => {
        const cpu = async () => ownCpuSeconds() + (await cpuSecondsOf(of.cluster.pids))
        const before = await cpu()
        // The calls of the warm-up count too, as their CPU does.
        let calls = 0
        const figures = await sideOf((caller) => of.accounts.transfer(caller, callers).then(() => calls++))(callers)
        return { ...figures, cpuMicros: (((await cpu()) - before) * 1e6) / calls }
      }
    const ofRelease = released ? [transfersOf(released)] : []
    const sides = {
      transfers: transfersOf(bank),
      plain: sideOf((caller, callers) => accounts.readAndPut(caller, callers)),
      receipts: sideOf(async (caller) => (await accounts.putBeside(caller)).receipt()),
      puts: sideOf((caller) => accounts.putBeside(caller)),
      etcd: (proposers: number) =>
        etcd!.run({
          proposers,
          putsPerCall: 2,
          valueBytes: 8,
          prefix: 'account',
          warmUpMs,
          windowMs,
          pairs: accounts.pairs,
        }),
    }

    // The release does the plain writes too. Otherwise its log would be half as long, and more of it would fit into the caches.
    const plainOfRelease = released ? [sideOf((caller, callers) => released.accounts.readAndPut(caller, callers))] : []
    const oneLog = isChosen('transfers') ? await inOneLog(context, sides, ofRelease, plainOfRelease) : undefined
    await accounts.checkAll()
    await etcd!.stop()
    await bank.split()
    await released?.split()
    const tables: Table[] = []
    if (oneLog !== undefined)
      tables.push(
        oneLog.table,
        await acrossGroups(context, sides, oneLog.etcd, ofRelease),
        await bystanders(context, sides),
      )
    if (isChosen('watchers'))
      tables.push(await watchedTransactions(context, released ? [bank.cluster, released.cluster] : [bank.cluster]))
    await accounts.checkAll()
    return tables
  },
}

/** A short run without etcd, for the ratios to a release. */
async function floors(context: BenchContext): Promise<Table> {
  const banks: Awaited<ReturnType<typeof openBank>>[] = []
  for (const software of await loadSoftware(context)) banks.push(await openBank(context, software))
  const { callers: chosen } = context.choices
  const rows: Table['rows'][number][] = []
  const ms = context.quick ? 100 : 500
  const measure = async (title: string, callers: number, pairs?: number): Promise<void> => {
    const sides = banks.map(
      ({ accounts }) =>
        () =>
          closedLoop({ callers, ms, callsMax: Infinity }, (_, caller) => accounts.transfer(caller, pairs ?? callers)),
    )
    const [own, ...others] = (await compare(context, title, callers, sides)) as [Figures, ...Figures[]]
    rows.push([title, String(callers), own.rate, ...others.flatMap(({ rate }) => [rate, ratio(own.rate, rate)])])
  }
  for (const callers of chosen === undefined ? levels : [chosen]) await measure('one log', callers)
  const { accounts, cluster } = banks[0]!
  const [before, transfers] = [await sentFrames(cluster), context.quick ? 10 : 300]
  for (let i = 0; i < transfers; i++) await accounts.transfer(0, 1)
  const messages = ((await sentFrames(cluster)) - before) / transfers
  await Promise.all(banks.map(({ split }) => split()))
  for (const callers of chosen === undefined ? levels : [chosen]) await measure('two groups', callers)
  // A caller that steps by all pairs stays at one.
  await measure('two groups, the same names', 1, accounts.pairs)
  await accounts.checkAll()
  return {
    title: 'Transfers beside a release',
    columns: ['in', 'callers', 'per second', ...banks.slice(1).flatMap(() => releaseColumns.slice(0, 2))],
    rows,
    notes: [`A transfer of one caller in one log took ${messages.toFixed(1)} peer messages. The target is at most 11.`],
  }
}

async function sentFrames({ endpoints }: SealedCluster): Promise<number> {
  const pages = (await Promise.all(endpoints.map(metricsPage))).join('\n')
  const counters = pages.matchAll(/^cipherlog_peer_sent_frames_total\{.*\} (\S+)$/gm)
  return counters.reduce((sum, [, frames]) => sum + Number(frames), 0)
}

async function openBank(context: BenchContext, software: Software) {
  const cluster = await SealedCluster.create(join(context.folder, software.name), context, { software })
  await createKv(cluster.log, creditNamespace, software)
  const accounts = await Accounts.open(cluster.log, context.quick ? 128 : 4096)
  const split = async (): Promise<void> => {
    await haveGroups(cluster, 1)
    await splitAt(cluster, [routingKeyOf(creditNamespace)])
    await spreadLeaders(cluster)
    await accounts.expectGroups()
  }
  return { accounts, split, cluster }
}

type Sides = Record<'transfers' | 'plain' | 'receipts' | 'puts' | 'etcd', Side>

/** Measures sides in turns, after rounds that warm them up. */
async function compare(
  context: BenchContext,
  what: string,
  callers: number,
  sides: readonly Side[],
): Promise<Figures[]> {
  const { quick, rounds, say } = context
  const windows = sides.map((): Window[] => [])
  for (let round = quick ? 1 : callers === 1 ? 1 - warmUpRounds : 0; round <= rounds; round++) {
    say(`${round <= 0 ? 'warming up' : `round ${round} of ${rounds}`}: ${what}, ${callers} at a time`)
    await inTurns(
      Math.abs(round),
      sides.map((side, i) => async () => {
        const figures = await side(callers)
        if (round > 0) windows[i]!.push(figures)
      }),
    )
  }
  return windows.map((own) => ({
    rate: measured(own.map(({ callsPerSecond }) => callsPerSecond)),
    latency: measured(own.map(({ p50Ms }) => p50Ms)),
    cpu: measured(own.map(({ cpuMicros = NaN }) => cpuMicros)),
  }))
}

async function inOneLog(
  context: BenchContext,
  sides: Sides,
  ofRelease: readonly Side[],
  plainOfRelease: readonly Side[],
): Promise<{ table: Table; etcd: Figures[] }> {
  const [rows, ofEtcd] = [new Array<Table['rows'][number]>(), new Array<Figures>()]
  for (const callers of levels) {
    const compared = await compare(context, 'one log', callers, [
      sides.transfers,
      sides.plain,
      sides.etcd,
      ...ofRelease,
      ...plainOfRelease,
    ])
    const [own, plain, etcd, ...released] = compared as [Figures, Figures, Figures, ...Figures[]]
    ofEtcd.push(etcd)
    rows.push([
      String(callers),
      own.rate,
      own.latency,
      plain.rate,
      ratio(plain.rate, own.rate),
      ...beside(own, etcd),
      ...released.slice(0, ofRelease.length).flatMap((other) => toRelease(own, other)),
    ])
  }
  const columns = [
    'callers',
    'transfers per second',
    'median, ms',
    'reads and puts alone, per second',
    'cost',
    ...etcdColumns,
    ...ofRelease.flatMap(() => releaseColumns),
  ]
  const notes = [
    'A transfer reads two accounts, which are objects of ten mixed fields, and writes both. `cost` is its time over that of the same two reads and two plain puts; the target is at most 1.5×.',
    'etcd reads both accounts in one Txn, and writes them in a second one that compares their revisions. No two callers share an account.',
  ]
  return { table: { title: 'Transfers in one log', columns, rows, notes }, etcd: ofEtcd }
}

const etcdColumns = ['etcd, per second', 'etcd, median, ms', 'rate over that of etcd']
const beside = (own: Figures, etcd: Figures): Measured[] => [etcd.rate, etcd.latency, ratio(own.rate, etcd.rate)]

const releaseColumns = ['release, per second', 'rate over that of the release', 'CPU over that of the release']
const toRelease = (own: Figures, other: Figures): Measured[] => [
  other.rate,
  ratio(own.rate, other.rate),
  ratio(own.cpu, other.cpu),
]

async function acrossGroups(
  context: BenchContext,
  sides: Sides,
  etcd: readonly Figures[],
  ofRelease: readonly Side[],
): Promise<Table> {
  const rows: Table['rows'][number][] = []
  for (const [level, callers] of levels.entries()) {
    const compared = await compare(context, 'two groups', callers, [sides.transfers, sides.receipts, ...ofRelease])
    const [own, put, ...released] = compared as [Figures, Figures, ...Figures[]]
    const latencies = [own.latency, put.latency, ratio(own.latency, put.latency)]
    rows.push([
      String(callers),
      own.rate,
      ...latencies,
      ...beside(own, etcd[level]!),
      ...released.flatMap((other) => toRelease(own, other)),
    ])
  }
  return {
    title: 'Transfers across two groups',
    columns: [
      'callers',
      'transfers per second',
      'median, ms',
      'put with receipt, median, ms',
      'latency',
      ...etcdColumns,
      ...ofRelease.flatMap(() => releaseColumns),
    ],
    rows,
    notes: [
      '`latency` is that of a transfer, with its reads, over that of a put that waits for its receipt; the target is at most 1.5×. etcd has one log, and its figures are those above.',
      'The two groups and the root log begin with their leaders on three different nodes.',
    ],
  }
}

async function bystanders(context: BenchContext, { puts, transfers, receipts }: Sides): Promise<Table> {
  const besideOne =
    (other: Side): Side =>
    async (callers) =>
      (await Promise.all([puts(callers), other(1)]))[0]
  const compared = await compare(context, 'other writes', 1, [puts, besideOne(receipts), besideOne(transfers)])
  const [alone, plain, own] = compared as [Figures, Figures, Figures]
  const rowOf = (title: string, { rate, latency }: Figures) => [title, rate, latency, ratio(latency, alone.latency)]
  return {
    title: 'Puts that touch no locked key',
    columns: ['one caller', 'puts per second', 'median, ms', 'latency over that alone'],
    rows: [
      rowOf('alone', alone),
      rowOf('beside puts with receipts', plain),
      rowOf('beside transfers across groups', own),
    ],
    notes: [
      'The puts go to a group that has locks, through the same handle. The target is that they wait for no lock. They share the processors with the other caller, as the middle row shows.',
    ],
  }
}
