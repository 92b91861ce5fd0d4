/** Restores a backup into a copy of its cluster directory, and checks the values that the new nodes serve. */
import assert from 'node:assert/strict'
import { listNodes, startNodes, stopNodes, type NodeProcess, type NodeProcessOptions } from '@cipherlog/cluster'
import type { ClusterClient } from '@cipherlog/server'
import type { BenchContext } from '../bench.ts'
import { cpuSecondsOf, peakMegabytes } from '../cpu.ts'
import { runCommand, type CommandUsage } from '../size/command.ts'
import { valueOf } from '../size/records.ts'
import { checkout } from '../size/software.ts'
import { connect, copyOf, replicasOf, type BackedUp } from './backups.ts'
import { checkValues, oldestName, until, valueBytes } from './histories.ts'
import { usageOnceIdle } from './usage.ts'

export interface FastRestore {
  /** The restored cluster. Its nodes are stopped, and still lack the history. */
  readonly directory: string
  readonly command: CommandUsage
  /** The CPU of all three. */
  readonly nodesSeconds: number
  readonly clientSeconds: number
}

/** The default restore, which replays everything. */
export async function restoreFully(original: BackedUp, context: BenchContext): Promise<CommandUsage> {
  const directory = await copyOf(original.directory, 'cluster', context)
  const usage = await runCommand(
    { software: checkout, directory, scope: context.scope },
    'restore',
    original.backup,
    '--yes',
  )
  await start(directory, context)
  await checkValues(await connect(directory, context))
  return usage
}

/** The client is the command, because code in this process would be warmer for the second history. */
export async function restoreFast(original: BackedUp, context: BenchContext): Promise<FastRestore> {
  const directory = await copyOf(original.directory, 'cluster', context)
  const run = (...words: string[]) => runCommand({ software: checkout, directory, scope: context.scope }, ...words)
  const command = await run('restore', original.backup, '--fast', '--yes')
  assert((JSON.parse(command.stdout) as { seed?: string }).seed !== undefined, 'the restore has not used a base')
  const withoutBackfill = ['env', `NODE_OPTIONS=--import=${import.meta.resolve('./without-backfill.ts')}`]
  const nodes = await start(directory, context, { startWith: () => withoutBackfill })
  const put = await run('put', 'notes', 'first', '0')
  const get = await run('get', 'notes', oldestName)
  const nodesSeconds = await cpuSecondsOf(nodes.map(({ pid }) => pid))
  assert(get.stdout.includes(valueOf(oldestName, valueBytes).toString('hex')), `wrong value: ${get.stdout}`)
  await stopNodes(nodes)
  return { directory, command, nodesSeconds, clientSeconds: (put.cpuMs + get.cpuMs) / 1000 }
}

/** Starts the nodes of a fast restore. @returns their mean CPU and their highest memory until they have the history and are idle. */
export async function backfill(directory: string, context: BenchContext): Promise<{ seconds: number; peak: number }> {
  const nodes = await start(directory, context)
  const log = await connect(directory, context)
  const replicas = await replicasOf(directory, log, context)
  await until('all nodes have the history', () => haveHistory(replicas))
  const usages = await Promise.all(nodes.map(({ pid }) => usageOnceIdle(pid, context)))
  const peaks = await Promise.all(nodes.map(({ pid }) => peakMegabytes(pid)))
  await checkValues(log)
  const seconds = usages.reduce((sum, { cpuSeconds }) => sum + cpuSeconds, 0) / nodes.length
  return { seconds, peak: Math.max(...peaks) }
}

/** A node counts the missing leaves of earlier generations only in what it tells its peers. */
async function haveHistory(replicas: readonly ClusterClient[]): Promise<boolean> {
  const statuses = await Promise.all(replicas.map((replica) => replica.status()))
  return statuses.every(({ peers }) => peers.every(({ trailFrom }) => trailFrom === 0n))
}

async function start(directory: string, { scope }: BenchContext, options?: NodeProcessOptions): Promise<NodeProcess[]> {
  const nodes = await startNodes(await listNodes(directory), options)
  scope.defer(() => stopNodes(nodes))
  return nodes
}
