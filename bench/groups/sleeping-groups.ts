/** The cost of idle groups. For comparison, the same nodes without groups are idle at the same time. */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { BenchContext } from '../bench.ts'
import { cpuSecondsOf, openFiles, residentMegabytes, writtenBytes } from '../cpu.ts'
import { haveGroups } from './group-cluster.ts'
import { metricsPage } from '../metrics-page.ts'
import { measured, type Cell, type Measured, type Table } from '../report.ts'
import { SealedCluster } from '../sealed.ts'

/** Longer than the interval of tasks that run once a minute. */
const windowMs = 70_000
/** Time until a split is recorded everywhere, and the state of its halves is written. */
const settleMs = 10_000

/** The totals of all nodes of a cluster. */
interface Idle {
  readonly cpuMs: number
  readonly megabytes: number
  readonly files: number
  readonly written: number
  readonly sent: number
}

export async function measureSleeping(context: BenchContext): Promise<Table> {
  const { quick, rounds, choices, folder, say } = context
  const { groups = quick ? 2 : 128 } = choices
  say('sleeping: starting two clusters')
  const one = await SealedCluster.create(join(folder, 'awake'), context)
  const many = await SealedCluster.create(join(folder, 'sleeping'), context)
  say(`sleeping: splitting into ${groups}`)
  await haveGroups(many, groups)
  await sleep(quick ? 0 : settleMs)
  const windows: (readonly [Idle, Idle])[] = []
  for (let round = 1; round <= rounds; round++) {
    say(`sleeping: round ${round} of ${rounds}`)
    const before = await Promise.all([usedBy(one), usedBy(many)])
    const from = performance.now()
    await sleep(quick ? 100 : windowMs)
    const seconds = (performance.now() - from) / 1000
    const after = await Promise.all([usedBy(one), usedBy(many)])
    windows.push([perSecond(before[0], after[0], seconds), perSecond(before[1], after[1], seconds)])
  }
  const row = (title: string, key: keyof Idle): Cell[] => {
    const of = (side: 0 | 1): number[] => windows.map((window) => window[side][key] / one.nodes.length)
    const [without, withThem] = [of(0), of(1)]
    const each: Measured = measured(withThem.map((value, round) => (value - without[round]!) / groups))
    return [title, measured(without), measured(withThem), each]
  }
  return {
    title: `A node with ${groups} sleeping groups`,
    columns: ['', 'one log', `${groups} groups`, 'for each group'],
    rows: [
      row('CPU, ms per second', 'cpuMs'),
      row('memory, MB', 'megabytes'),
      row('open files and connections', 'files'),
      row('written to disk, bytes per second', 'written'),
      row('sent to other nodes, bytes per second', 'sent'),
    ],
    notes: ['Nobody writes or reads. All nodes have all groups, and the groups that were split to make them.'],
  }
}

async function usedBy({ pids, endpoints }: SealedCluster): Promise<Idle> {
  const sum = async (of: (pid: number) => Promise<number>): Promise<number> =>
    (await Promise.all(pids.map(of))).reduce((a, b) => a + b, 0)
  const pages = await Promise.all(endpoints.map(metricsPage))
  const sent = pages.flatMap((page) => [...page.matchAll(/^cipherlog_peer_sent_bytes_total\{.*\} (\S+)$/gm)])
  return {
    cpuMs: (await cpuSecondsOf(pids)) * 1000,
    megabytes: await sum(residentMegabytes),
    files: await sum(openFiles),
    written: await sum(writtenBytes),
    sent: sent.reduce((all, [, bytes]) => all + Number(bytes), 0),
  }
}

function perSecond(before: Idle, after: Idle, seconds: number): Idle {
  const rate = (key: keyof Idle): number => (after[key] - before[key]) / seconds
  return { ...after, cpuMs: rate('cpuMs'), written: rate('written'), sent: rate('sent') }
}
