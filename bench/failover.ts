/**
 * How long a cluster with default timeouts has no leader after its leader was killed under load, and how long its
 * clients wait for that. The killed node is started again each time.
 */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { percentile, type Bench } from './bench.ts'
import { Callers } from './callers.ts'
import { measured, type Cell } from './report.ts'
import { SealedCluster } from './sealed.ts'

/** Five rounds then make thirty kills. */
const killsPerRound = 6
/** A longer recovery counts as a fault. */
const recoveryMsMax = 60_000
const pollMs = 10

/** Milliseconds. */
interface Failover {
  /** From the kill to the moment at which another node leads, according to its log. */
  readonly leaderless: number
  /** The longest duration of a put that was pending at the kill, or began before there was a leader. */
  readonly stall: number
}

export const failover: Bench = {
  name: 'failover',
  about: 'time without a leader, and longest wait of a client, when leaders are killed under load',
  takes: ['callers'],
  async run({ folder, scope, quick, rounds, choices, say }) {
    const { callers = 16 } = choices
    const kills = quick ? 1 : killsPerRound * rounds
    say('starting nodes')
    const cluster = await SealedCluster.create(join(folder, 'sealed'), { scope, quick }, { replicas: 3 })
    const callersOf = new Callers(cluster, callers)
    scope.defer(() => callersOf.stop())
    const all: Failover[] = []
    while (all.length < kills) {
      const leader = await settledLeader(cluster)
      // The kill may come at any point between two heartbeats.
      await sleep(Math.random() * (quick ? 100 : 1_000))
      all.push(await killLeader(cluster, leader, callersOf))
      const { leaderless, stall } = all.at(-1)!
      say(
        `${all.length} of ${kills}: ${leaderless.toFixed(0)} ms without a leader, ${stall.toFixed(0)} ms for a client`,
      )
      if (all.length < kills) await cluster.restart(leader)
    }
    await callersOf.end()
    const row = (title: string, pick: (one: Failover) => number): Cell[] => {
      const sorted = all.map(pick).sort((a, b) => a - b)
      return [title, ...[0.5, 0.9, 1].map((fraction) => measured([percentile(sorted, fraction)]))]
    }
    return [
      {
        title: `A leader killed under load, ${kills} time${kills === 1 ? '' : 's'}`,
        columns: ['ms', 'median', '90th percentile', 'longest'],
        rows: [
          row('without a leader', ({ leaderless }) => leaderless),
          row('longest wait of a client for one put', ({ stall }) => stall),
          row('of it, with the new leader there', ({ leaderless, stall }) => Math.max(0, stall - leaderless)),
        ],
        notes: [
          `Three nodes with default timeouts, ended with SIGKILL at a random moment; ${callers} callers in one client, each ` +
            'putting one value after the other.',
        ],
      },
    ]
  },
}

async function killLeader(cluster: SealedCluster, leader: number, callers: Callers): Promise<Failover> {
  const survivors = cluster.nodes.filter((_, node) => node !== leader)
  const killedAt = Date.now()
  const from = performance.now()
  const killed = cluster.kill(leader)
  for (;;) {
    const logs = await Promise.all(survivors.map(({ logFile }) => readFile(logFile, 'utf8')))
    const elected = logs.flatMap(electionsIn).filter((at) => at >= killedAt)
    if (elected.length > 0) {
      await killed
      return { leaderless: Math.min(...elected) - killedAt, stall: await callers.longestSince(from) }
    }
    if (performance.now() - from > recoveryMsMax) throw new Error('no new leader was elected')
    await sleep(pollMs)
  }
}

/** Times at which the node of this log became leader. */
function electionsIn(log: string): number[] {
  return [...log.matchAll(/^\{.*"msg":"leadership"\}$/gm)].flatMap(([line]) => {
    const { time, role } = JSON.parse(line) as { time: string; role: string }
    return role === 'leader' ? [Date.parse(time)] : []
  })
}

/** Waits until all nodes follow one leader and have applied its entries. @returns the number of the leader. */
async function settledLeader({ log }: SealedCluster): Promise<number> {
  const deadline = performance.now() + recoveryMsMax
  while (performance.now() < deadline) {
    const nodes = (await log.status()).replicas.map(({ status }) => status)
    const leader = nodes.findIndex((node) => node?.role === 'leader')
    const { peerId, commitIndex } = nodes[leader] ?? { peerId: undefined, commitIndex: 0 }
    // Under load a follower is always a little behind.
    if (nodes.every((node) => node?.leaderId === peerId && commitIndex - node!.appliedIndex < 100)) return leader
    await sleep(100)
  }
  throw new Error('the cluster did not settle after a node was killed')
}
