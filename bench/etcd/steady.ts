/**
 * Steady puts for ten minutes, half of them on Cipherlog and half on etcd, so that the figures include snapshots and
 * compaction. One system runs after the other, because each does that work in the background and would do it in the
 * other's turn.
 */
import { join } from 'node:path'
import { alone, inTurns, type Bench, type BenchContext } from '../bench.ts'
import type { CallFigures } from '../closed-loop.ts'
import { valueBytes } from '../load.ts'
import { metricsPage } from '../metrics-page.ts'
import { measured, ratio, short, type Cell } from '../report.ts'
import { SealedGenerator } from '../sealed-generator.ts'
import { SealedCluster } from '../sealed.ts'
import { buildEtcdLoad, EtcdServers, fastestOf } from './etcd-servers.ts'

/** The puts overwrite these names, so that etcd has old revisions to compact. */
const names = 100_000

interface SteadyLoad {
  readonly proposers: number
  readonly names: number
  readonly prefix: string
  readonly warmUpMs: number
  readonly windowMs: number
}

interface Run extends CallFigures {
  readonly title: string
  /** Snapshots of the server that took the fewest. */
  readonly snapshots: number
  /** Whether every server has compacted: Cipherlog its log, and etcd its revisions. */
  readonly compacted: boolean
}

export const steady: Bench = {
  name: 'steady',
  about: 'ten minutes of puts with snapshots and compaction, against etcd',
  takes: ['callers', 'identities', 'etcd'],
  rounds: 1,
  async run(context) {
    const { folder, quick, rounds, choices, say } = context
    const { callers: proposers = 64, identities = proposers } = choices
    const times = quick ? { warmUpMs: 100, windowMs: 2_000 } : { warmUpMs: 10_000, windowMs: 285_000 }
    const load = { proposers, names, prefix: 'steady', ...times }
    say('building the load on etcd')
    const loadProgram = await buildEtcdLoad(folder)
    const [own, etcd]: [Run[], Run[]] = [[], []]
    for (let round = 0; round < rounds; round++) {
      const turn = (runs: Run[], side: (context: BenchContext) => Promise<Run>) => async (): Promise<void> => {
        const run = await alone({ ...context, folder: join(folder, String(round)) }, side)
        say(`${run.title}: ${short(run.callsPerSecond)} puts a second, ${run.snapshots} snapshots`)
        // A quick run is too short for either.
        if (!quick && (run.snapshots === 0 || !run.compacted)) {
          throw new Error(`a server of ${run.title} took no snapshot or did not compact; run with more --callers`)
        }
        runs.push(run)
      }
      await inTurns(round, [
        turn(own, (side) => runSealed(side, load, identities)),
        turn(etcd, (side) => runEtcd(side, load, loadProgram)),
      ])
    }
    const row = (title: string, of: (run: Run) => number): Cell[] => {
      const [ours, theirs] = [measured(own.map(of)), measured(etcd.map(of))]
      return [title, ours, theirs, ratio(ours, theirs)]
    }
    return [
      {
        title: `Steady puts of ${valueBytes} bytes, ${identities} identities / ${proposers} proposers`,
        columns: ['', 'Cipherlog', [...new Set(etcd.map(({ title }) => title))].join(', '), 'Cipherlog / etcd'],
        rows: [
          row('puts per second, mean', (run) => run.callsPerSecond),
          row('puts in the worst second', (run) => run.worstSecond),
          row('latency, median, ms', (run) => run.p50Ms),
          row('latency, 99th percentile, ms', (run) => run.p99Ms),
          row('latency, 99.9th percentile, ms', (run) => run.p999Ms),
          row('snapshots of each server, at least', (run) => run.snapshots).with(3, undefined),
        ],
        notes: [
          `Each system runs alone for ${load.windowMs / 1000} s, and the puts overwrite ` +
            `${names.toLocaleString('en-US')} names. Both take snapshots and compact their logs as they do by default. ` +
            'In addition, etcd compacts its revisions once a minute.',
        ],
      },
    ]
  },
}

async function runSealed(context: BenchContext, load: SteadyLoad, identities: number): Promise<Run> {
  context.say('putting to Cipherlog')
  const cluster = await SealedCluster.create(join(context.folder, 'sealed'), context)
  const generator = await SealedGenerator.create(cluster, context.scope)
  await generator.prepare(identities)
  const figures = await generator.run({ ...load, identities, receipts: false })
  const pages = await Promise.all(cluster.endpoints.map(metricsPage))
  return {
    ...figures,
    title: 'Cipherlog',
    snapshots: lowest(pages, 'cipherlog_snapshot_duration_seconds_count'),
    compacted: lowest(pages, 'cipherlog_log_compacted_index') > 0,
  }
}

async function runEtcd(context: BenchContext, load: SteadyLoad, loadProgram: string): Promise<Run> {
  const { folder, quick, scope, choices, say } = context
  const flags = { 'auto-compaction-mode': 'periodic', 'auto-compaction-retention': '1m' }
  const options = { members: quick ? 1 : 3, tls: false, flags, loadProgram, scope }
  const clusters = await EtcdServers.createEach(join(folder, 'etcd'), choices.etcd ?? [], options)
  const puts = { ...load, putsPerCall: 1, valueBytes, warmUpMs: 0 }
  const servers = await fastestOf(clusters, async (each) => {
    say(`warming up etcd ${each.version}`)
    return (await each.run({ ...puts, windowMs: load.warmUpMs / 2 })).callsPerSecond
  })
  for (const other of clusters) if (other !== servers) await other.stop()
  say(`putting to etcd ${servers.version}`)
  const figures = await servers.run({ ...puts, warmUpMs: load.warmUpMs / 2 })
  const pages = await servers.metricsPages()
  return {
    ...figures,
    title: `etcd ${servers.version}`,
    snapshots: lowest(pages, 'etcd_debugging_snap_save_total_duration_seconds_count'),
    compacted: lowest(pages, 'etcd_debugging_mvcc_compact_revision') > 0,
  }
}

/** The lowest value of a metric among the servers. */
function lowest(pages: readonly string[], metric: string): number {
  const values = pages.map((page) => {
    const [, value] = new RegExp(`^${metric}(?:\\{.*\\})? (\\S+)$`, 'm').exec(page) ?? []
    if (value === undefined) throw new Error(`a server does not report ${metric}`)
    return Number(value)
  })
  return Math.min(...values)
}
