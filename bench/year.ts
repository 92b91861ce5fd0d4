/**
 * A year of writes in fast motion, on one replica with its data in memory: how much of them stays if a namespace keeps
 * only the newest value of each name, and whether a write costs more at the end of the year. The baseline is the same
 * replica with the same writes and a namespace that keeps everything.
 */
import { sleep } from '@cipherlog/core'
import { clock, startScheduler, stopScheduler } from '@cipherlog/testkit/scheduled'
import { TestCluster, Writer } from '../packages/server/src/pipeline/fixtures/cluster.fixture.ts'
import { leaderOf, MemoryNode } from '../packages/server/src/pipeline/fixtures/many-logs.fixture.ts'
import { inTurns, type Bench, type BenchContext } from './bench.ts'
import { measured, ratio, type Table } from './report.ts'

const months = 12
const monthMs = 30 * 86_400_000
const names = 100
const valueBytes = 1024
/** The log may have as many bytes as a month writes. */
const logBytesMax = 1024 * 1024

interface Month {
  /** CPU time for a write in ms, with the work in the background. */
  readonly cpuMs: number
  /** Bytes of values in the trail. */
  readonly trailBytes: number
  readonly logBytes: number
}

export const year: Bench = {
  name: 'year',
  about: 'a year of writes in fast motion: what a namespace that forgets keeps, and what a write costs at the end',
  run: async (context) => {
    const rounds: { readonly forgets: Month[]; readonly keeps: Month[] }[] = []
    for (let round = 0; round < context.rounds; round++) {
      const result = { forgets: [] as Month[], keeps: [] as Month[] }
      await inTurns(round, [
        async () => void (result.forgets = await live(context, true)),
        async () => void (result.keeps = await live(context, false)),
      ])
      rounds.push(result)
    }
    return [table(rounds)]
  },
}

async function live({ quick, scope, say }: BenchContext, forgets: boolean): Promise<Month[]> {
  startScheduler()
  const cluster = await TestCluster.build(['r1'], 'values', 3)
  const node = new MemoryNode(cluster, 'r1', new Map())
  node.logBytesMax = logBytesMax
  await node.start()
  scope.defer(() => node.stop())
  const { replica, trail } = await leaderOf([node], ({ groups }) => groups.root)
  const alice = new Writer(cluster)
  const keep = cluster.event({ type: 'setRetention', namespace: 'orders', retention: forgets ? { keepMs: 0 } : {} })
  for (const proposal of [...cluster.setup, alice.open(), alice.bundle(alice.envelope()), keep]) {
    await replica.propose({ ...proposal, receipt: false })
  }
  const writes = quick ? 30 : 500
  const result: Month[] = []
  for (let month = 0; month < months; month++) {
    say(`${forgets ? 'a namespace that forgets' : 'one that keeps everything'}: month ${month + 1}`)
    const before = process.cpuUsage()
    for (let i = 0; i < writes; i++) {
      const bundle = alice.bundle(
        alice.put(`${(i * 7 + month) % names}`, new Uint8Array(valueBytes).fill(1 + (i % 250))),
      )
      await replica.propose({ ...bundle, receipt: false })
      node.laterMs += Math.ceil(monthMs / writes)
      node.recordsLaterMs += Math.ceil(monthMs / writes)
      // Lets background work run between writes, so that it is done before the next month.
      if (i % 25 === 0) await sleep(clock, 5)
    }
    const { user, system } = process.cpuUsage(before)
    let trailBytes = 0
    for (let leaf = 0; leaf < trail.size; leaf++) {
      const body = await trail.readBody(leaf)
      if (body.some((byte) => byte !== 0)) trailBytes += body.length
    }
    result.push({ cpuMs: (user + system) / 1000 / writes, trailBytes, logBytes: node.logBytes })
  }
  if (node.faults.length > 0) throw node.faults[0]
  await node.stop()
  stopScheduler()
  return result
}

function table(rounds: readonly { readonly forgets: Month[]; readonly keeps: Month[] }[]): Table {
  const of = (month: number, read: (round: (typeof rounds)[number], month: number) => number) =>
    measured(rounds.map((round) => read(round, month)))
  return {
    title: 'A year of writes in fast motion',
    columns: [
      'month',
      'MB of values, newest kept',
      'MB of values, all kept',
      'MB of log',
      'CPU ms for a write, newest kept',
      'against all kept',
    ],
    rows: Array.from({ length: months }, (_, month) => {
      const cpuMs = of(month, ({ forgets }) => forgets[month]!.cpuMs)
      return [
        `${month + 1}`,
        of(month, ({ forgets }) => forgets[month]!.trailBytes / 1e6),
        of(month, ({ keeps }) => keeps[month]!.trailBytes / 1e6),
        of(month, ({ forgets }) => forgets[month]!.logBytes / 1e6),
        cpuMs,
        ratio(
          cpuMs,
          of(month, ({ keeps }) => keeps[month]!.cpuMs),
        ),
      ]
    }),
    notes: [
      `One replica, data in memory; each month ${names} names get new values of ${valueBytes} bytes in turn. The log may have ${logBytesMax / 1e6} MB.`,
    ],
  }
}
