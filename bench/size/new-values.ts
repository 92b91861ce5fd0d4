/** The time to get a value that another client has just written, from the leader and from followers. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { alone, type Bench, type BenchContext } from '../bench.ts'
import { haveGroups } from '../groups/group-cluster.ts'
import { measured, median, ratio, type Cell } from '../report.ts'
import { namespace, SealedCluster } from '../sealed.ts'

export const newValues: Bench = {
  name: 'new-values',
  about: 'gets of a value that was just written, from the leader and from followers',
  takes: [],
  rounds: 15,
  async run(context) {
    const rows: Cell[][] = []
    for (const groups of [0, 4]) rows.push(...(await alone(context, (own) => measure(own, groups))))
    const columns = ['cluster', 'get', 'leader, ms', 'slower follower, ms', 'ratio']
    return [{ title: 'A get of a new value', columns, rows, notes: ['Busy groups share about 100 puts a second.'] }]
  },
}

async function measure(context: BenchContext, groups: number): Promise<Cell[][]> {
  const title = groups === 0 ? 'one log' : `${groups} busy groups`
  context.say(title)
  const cluster = await SealedCluster.create(join(context.folder, String(groups)), context, { replicas: 3 })
  if (groups > 0) await haveGroups(cluster, groups)
  const ended = new AbortController()
  const keepBusy = async (): Promise<void> => {
    if (groups === 0) return
    for (let i = 0; !ended.signal.aborted; i++)
      await Promise.all([cluster.log.kv(namespace).put(`other-${i}`, i), sleep(10)])
  }
  const measureRows = async (): Promise<Cell[][]> => {
    const rows: Cell[][] = []
    for (const early of [false, 'quorum'] as const) {
      const nodes = []
      for (const endpoint of cluster.endpoints) nodes.push(await timeGets(cluster, endpoint, early, context.rounds))
      const [leader, follower] = nodes.toSorted(
        (a, b) => Number(b.leads) - Number(a.leads) || median(b.ms) - median(a.ms),
      )
      rows.push([title, early ? 'early' : 'default', leader!.ms, follower!.ms, ratio(follower!.ms, leader!.ms)])
    }
    return rows
  }
  return (await Promise.all([measureRows().finally(() => ended.abort()), keepBusy()]))[0]
}

async function timeGets(cluster: SealedCluster, endpoint: string, early: 'quorum' | false, rounds: number) {
  const reader = await cluster.connect()
  try {
    const [origin] = (await cluster.log.kv(namespace).put('new', null)).position.split('#')
    await reader.kv(namespace).get('new')
    const { replicas } = await reader.view.logs.of(reader.view.logs.named(origin!)!)
    while (replicas.preferred !== endpoint) replicas.next(replicas.preferred)
    const times: number[] = []
    for (let i = 0; i < rounds; i++) {
      await cluster.log.kv(namespace).put('new', i)
      const start = performance.now()
      assert.equal((await reader.kv(namespace).get('new', { early }))?.value, i)
      times.push(performance.now() - start)
    }
    return { leads: (await replicas.connection(endpoint).status()).role === 'leader', ms: measured(times) }
  } finally {
    await reader.close()
  }
}
