/** The time from the start of a transaction across groups until the watch of another client delivers its write. */
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { inTurns, type BenchContext } from '../bench.ts'
import { measured, median, ratio, type Cell, type Table } from '../report.ts'
import { namespace, type SealedCluster } from '../sealed.ts'
import { creditNamespace } from './accounts.ts'

/** The logs publish at once after a quiet time, and at intervals otherwise. */
const paces = [
  { title: 'one after the other', count: 40, pauseMs: 0 },
  { title: '300 ms apart', count: 5, pauseMs: 300 },
]

/** @param clusters - that of the checkout, and that of a release if there is one. */
export async function watchedTransactions(context: BenchContext, clusters: readonly SealedCluster[]): Promise<Table> {
  const rows: Cell[][] = []
  for (const proven of [false, true]) {
    for (const { title, count, pauseMs } of paces) {
      const watch = proven ? 'proven' : 'unproven'
      context.say(`${watch} watch, transactions ${title}`)
      const times = clusters.map((): number[] => [])
      for (let round = context.quick ? 1 : 0; round <= context.rounds; round++) {
        const turns = clusters.map((cluster, i) => async () => {
          const ms = await medianDelayMs(cluster, proven, context.quick ? 2 : count, pauseMs)
          if (round > 0) times[i]!.push(ms)
        })
        await inTurns(round, turns)
      }
      const [own, ...others] = times.map((each) => measured(each))
      rows.push([watch, title, own!, ...others.flatMap((other) => [other, ratio(own!, other)])])
    }
  }
  return {
    title: 'Milliseconds until a watcher has a transaction across groups',
    columns: ['watch', 'transactions', 'median', ...clusters.slice(1).flatMap(() => ['release', 'to the release'])],
    rows,
    notes: ['The time counts from the start of the transaction. The writer does not wait for the watcher.'],
  }
}

async function medianDelayMs(cluster: SealedCluster, proven: boolean, count: number, pauseMs: number): Promise<number> {
  const { log } = cluster
  const { position: after } = await log.kv(creditNamespace).put('before the watch', 0)
  const startedAt = new Map<string, number>()
  const write = async (): Promise<void> => {
    while (startedAt.size < count) {
      await sleep(pauseMs)
      // With a new name, no transaction meets a lock, which would make the logs publish early.
      const name = randomUUID()
      startedAt.set(name, performance.now())
      const { id } = await log.transaction((tx) => {
        for (const each of [namespace, creditNamespace]) tx.put(log.kv(each), name, 1)
      })
      if (id === undefined) throw new Error('a transaction did not cross groups')
    }
  }
  const watcher = await cluster.connect()
  const delays: number[] = []
  const watch = async (): Promise<void> => {
    for await (const { name, verdictName } of watcher.watch({ namespace: creditNamespace, after, proven })) {
      const start = verdictName === 'applied' ? startedAt.get(name!) : undefined
      if (start !== undefined && delays.push(performance.now() - start) === count) return
    }
  }
  await Promise.all([watch(), write()]).finally(() => watcher.close())
  return median(measured(delays))
}
