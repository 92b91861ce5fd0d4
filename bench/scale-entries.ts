/** The cost of a growing log: rate, CPU and memory while it takes commands, and the start of a node that has them. */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { systemRandom } from '@cipherlog/core'
import type { Done } from '@cipherlog/client'
import type { BenchContext } from './bench.ts'
import { closedLoop } from './closed-loop.ts'
import { cpuSecondsOf, residentMegabytes } from './cpu.ts'
import { valueBytes } from './load.ts'
import { measured, type Cell, type Table } from './report.ts'
import { namespace, SealedCluster } from './sealed.ts'

const parts = 5
/** The most commands that a bundle holds. The callers of one bundle make their next calls together. */
const callers = 256
/** A node that takes longer than this to catch up is not catching up. */
const appliedMsMax = 600_000
const pollMs = 10

/** Milliseconds from the start of the process. */
interface Restart {
  readonly serving: number
  /** Time until it has applied everything that was committed when it was stopped. */
  readonly applied: number
}

export async function measureEntries(context: BenchContext): Promise<Table[]> {
  const { quick, say, choices, folder, scope } = context
  const { entries = quick ? 1_000 : 200_000 } = choices
  say('entries: starting nodes')
  const cluster = await SealedCluster.create(join(folder, 'entries'), { scope, quick })
  const before = await restartFollower(cluster, context)
  const rows: Cell[][] = []
  for (let part = 0; part < parts; part++) {
    const [from, to] = [part, part + 1].map((edge) => Math.ceil((entries * edge) / parts)) as [number, number]
    if (to === from) continue
    say(`entries: writing up to ${to} of ${entries}`)
    rows.push([to.toLocaleString('en-US'), ...(await write(cluster, from, to))])
  }
  const after = await restartFollower(cluster, context)
  return [growthTable(cluster, rows), restartTable(entries, before, after)]
}

async function write({ log, pids }: SealedCluster, from: number, to: number): Promise<Cell[]> {
  const kv = log.kv(namespace)
  const value = systemRandom.bytes(valueBytes)
  const cpu = await cpuSecondsOf(pids)
  let newest: Done | undefined
  const { callsPerSecond, answers } = await closedLoop({ callers, ms: Infinity, callsMax: to - from }, async (n) => {
    newest = await kv.put(`entry-${from + n}`, value)
    return newest.leaf
  })
  // The work that nodes do after they have answered counts too.
  await newest!.receipt({ published: true })
  const micros = (((await cpuSecondsOf(pids)) - cpu) * 1e6) / answers.length
  const memory = await Promise.all(pids.map(residentMegabytes))
  return [callsPerSecond, answers.length / new Set(answers).size, micros, ...memory].map((each) => measured([each]))
}

/** Stops a node gracefully and starts it again, once for each round. */
async function restartFollower(cluster: SealedCluster, { rounds, say }: BenchContext): Promise<Restart[]> {
  const restarts: Restart[] = []
  for (let round = 0; round < rounds; round++) {
    const nodes = await statusOfNodes(cluster)
    // The only node of a cluster leads it.
    const node = Math.max(
      0,
      nodes.findIndex((status) => status?.role === 'follower'),
    )
    const committed = Math.max(...nodes.map((status) => status?.commitIndex ?? 0))
    await cluster.stopNode(node)
    const start = performance.now()
    await cluster.restart(node)
    const serving = performance.now() - start
    while (((await statusOfNodes(cluster))[node]?.appliedIndex ?? 0) < committed) {
      if (performance.now() - start > appliedMsMax) throw new Error('a node that was started again does not catch up')
      await sleep(pollMs)
    }
    const applied = performance.now() - start
    restarts.push({ serving, applied })
    say(`entries: restart ${round + 1} of ${rounds}: ${applied.toFixed(0)} ms`)
  }
  return restarts
}

async function statusOfNodes({ log }: SealedCluster) {
  return (await log.status()).replicas.map(({ status }) => status)
}

function growthTable({ nodes }: SealedCluster, rows: readonly Cell[][]): Table {
  return {
    title: 'A log that grows',
    columns: [
      'commands in the log',
      'commands per second',
      'commands per bundle',
      'CPU of the nodes, µs per command',
      ...nodes.map(({ number }) => `memory of node ${number}, MB`),
    ],
    rows,
    notes: [
      `Puts of ${valueBytes} bytes under names that are all different, by ${callers} callers. Each row is of the commands ` +
        'since the row above; memory is what the process holds at their end (RSS). One node was started again before.',
    ],
  }
}

function restartTable(entries: number, before: readonly Restart[], after: readonly Restart[]): Table {
  const row = (commands: number, restarts: readonly Restart[]): Cell[] => [
    commands.toLocaleString('en-US'),
    measured(restarts.map(({ serving }) => serving)),
    measured(restarts.map(({ applied }) => applied)),
  ]
  const perCommand = after.map(({ applied }, round) => (applied - before[round]!.applied) / entries)
  return {
    title: 'A node that is started again',
    columns: [
      'commands in the log',
      'until it serves, ms',
      'until it has applied everything, ms',
      'more than with an empty log, ms per 100,000 commands',
    ],
    rows: [
      [...row(0, before), '–'],
      [...row(entries, after), measured(perCommand.map((ms) => ms * 100_000))],
    ],
    notes: [
      'A follower, stopped in order: its database holds what it had applied, so it reads its log and applies only what ' +
        'came behind the last batch record.',
    ],
  }
}
