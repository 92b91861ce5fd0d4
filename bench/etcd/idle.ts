/** The CPU of servers that nobody uses. All clusters are idle at the same time, after each has served some puts. */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Bench } from '../bench.ts'
import { cpuSecondsOf } from '../cpu.ts'
import { putWindow } from '../groups/group-puts.ts'
import { valueBytes } from '../load.ts'
import { measured, ratio } from '../report.ts'
import { SealedCluster } from '../sealed.ts'
import { loadSoftware } from '../size/software.ts'
import { buildEtcdLoad, EtcdServers } from './etcd-servers.ts'

const proposers = 16

export const idle: Bench = {
  name: 'idle',
  about: 'CPU of an idle server, against etcd and a release',
  takes: ['release'],
  rounds: 3,
  async run(context) {
    const { folder, quick, rounds, scope, say } = context
    // The pause lets the compiler and the garbage collector finish the work that the puts have caused.
    const [putsMs, pauseMs, windowMs] = quick ? [100, 0, 1_000] : [3_000, 20_000, 20_000]
    say('starting the clusters')
    const options = { members: quick ? 1 : 3, tls: false, loadProgram: await buildEtcdLoad(folder), scope }
    const etcd = (await EtcdServers.createEach(join(folder, 'etcd'), [], options))[0]!
    const clusters: SealedCluster[] = []
    for (const software of await loadSoftware(context))
      clusters.push(await SealedCluster.create(join(folder, software.name), context, { software }))
    await etcd.run({ proposers, putsPerCall: 1, valueBytes, prefix: 'idle', warmUpMs: 0, windowMs: putsMs })
    for (const cluster of clusters) await putWindow(cluster, proposers, 'idle', putsMs)
    await sleep(pauseMs)
    const sides = [etcd, ...clusters].map(({ pids }) => ({ pids, used: new Array<number>() }))
    for (let round = 1; round <= rounds; round++) {
      say(`round ${round} of ${rounds}`)
      await Promise.all(sides.map(async ({ pids, used }) => used.push(await usedPercent(pids, windowMs))))
    }
    const [ofEtcd, own, ...released] = sides.map(({ used }) => measured(used))
    const names = [`etcd ${etcd.version}`, ...clusters.slice(1).map(({ software }) => software.name)]
    return [
      {
        title: 'An idle server',
        columns: ['', 'Cipherlog', ...names.flatMap((name) => [name, `Cipherlog / ${name}`])],
        rows: [['% of one core', own, ...[ofEtcd!, ...released].flatMap((other) => [other, ratio(own!, other)])]],
        notes: ['Each figure is the mean of the servers of a cluster.'],
      },
    ]
  },
}

/** The share of one core that each process uses on average during the next `ms`. */
async function usedPercent(pids: readonly number[], ms: number): Promise<number> {
  const before = await cpuSecondsOf(pids)
  await sleep(ms)
  const seconds = (await cpuSecondsOf(pids)) - before
  return (100 * seconds) / (ms / 1000) / pids.length
}
