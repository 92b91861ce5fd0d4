/** `cipherlog up | down`: starts and stops the local nodes of a cluster, each in its own process. */
import { join } from 'node:path'
import { readProfile, type Profile } from '@cipherlog/client/profile'
import {
  clusterFiles,
  isRestoreUnfinished,
  listNodes,
  nodeFiles,
  nodeNumbered,
  type NodeFiles,
} from '@cipherlog/cluster/layout'
import { stopForUsers, stopIfOnDemand, withStartLock } from '@cipherlog/cluster/local/on-demand'
import { logTail, type NodeProcess } from '@cipherlog/cluster/processes/node-process'
import { runningPid } from '@cipherlog/cluster/processes/pid-file'
import { startWhatCan, stopNodes } from '@cipherlog/cluster/processes/run-nodes'
import { ignoreInGit } from '@cipherlog/common/git-ignore'
import { shown } from '@cipherlog/common/shown-path'
import { CipherlogError } from '@cipherlog/core'
import { exists } from '@cipherlog/core/files'
import { integer } from '../../arguments/arguments.ts'
import { aborted, problemOf, registerIfNew } from '../../session/await-quorum.ts'
import type { CliCommand, Context } from '../../session/context.ts'
import { table } from '../../terminal/table.ts'
import { initCluster, initDefaults, modeHelp, requireMode } from '../../session/init-cluster.ts'
import { countOf } from './init.ts'

interface UpOptions {
  readonly nodes?: number
  readonly basePort: number
  readonly mode?: string
  readonly detach?: boolean
  readonly ifStopped?: boolean
}

export function addUp(program: CliCommand): void {
  program
    .command('up')
    .summary('start the local nodes, creating a cluster if needed')
    .description(
      'start the local nodes that are stopped, and register your client. If there is no cluster, it is created first',
    )
    .option('-n, --nodes <n>', 'the number of replicas of a new cluster', integer(1, 7))
    .option(
      '--base-port <port>',
      'the first API port of a new cluster, as for `init`',
      integer(0, 65_000),
      initDefaults.basePort,
    )
    .option('--mode <mode>', `of a new cluster: ${modeHelp}`)
    .option('--detach', 'run the nodes in the background; `cipherlog down` stops them')
    .option('--if-stopped', 'succeed also if all nodes are already running, as a script needs it')
    .handle(async (context, options: UpOptions, command: CliCommand) => {
      const isNew = !(await exists(join(context.directory, clusterFiles.profile)))
      const profile = isNew ? await init(context, options) : await readProfile(context.directory)
      if (!isNew && command.getOptionValueSource('basePort') === 'cli') {
        context.output.warn('--base-port has no effect, because the cluster exists and keeps its ports.')
      }
      if (!isNew && options.mode !== undefined) await requireMode(context.directory, options.mode)
      await ignoreInGit(context.directory)
      const here = await nodesOf(context, options)
      const stopSignal = context.stopSignal()
      if (here.length === 0) {
        if (options.detach === true)
          context.output.warn('--detach has no effect, because no node runs on this machine.')
        context.output.note(`No node runs on this machine; looking for those at ${profile.endpoints.join(', ')}.`)
        return waitForNodes(context, profile, stopSignal)
      }
      const { running, failures } = await withStartLock(context.directory, async () => {
        await stopIfOnDemand(context.directory)
        const nodes = await stoppedNodes(here, options)
        if (nodes.length > 0) context.output.progress(`Starting ${countOf(nodes.length)} …`)
        return startWhatCan(nodes, { detached: options.detach === true })
      })
      if (running.length + failures.length === 0) return waitForNodes(context, profile, stopSignal)
      if (running.length === 0 || (isNew && failures.length > 0)) {
        await stopNodes(running)
        throw combined(failures)
      }
      context.output.progress('Waiting for a quorum …')
      const problem = await problemOf(() => registerIfNew(context), stopSignal)
      if (stopSignal.aborted || (isNew && problem !== undefined)) {
        await stopNodes(running)
        throw problem ?? new CipherlogError('ERR_CANCELED', 'Interrupted; the nodes that were started have stopped.')
      }
      // Running nodes are needed for a quorum, so they keep running despite other problems.
      showNodes(context, profile, running, problem === undefined ? 'is up' : 'has started')
      const problems = [...failures, ...(problem === undefined ? [] : [problem])]
      if (options.detach === true) {
        context.output.note('The nodes run in the background; stop them with `cipherlog down`.')
        if (problems.length > 0) throw combined(problems)
        return
      }
      if (problems.length > 0) context.output.note(combined(problems).message)
      context.output.note('Ctrl-C stops them all.')
      await watchNodes(context, running, stopSignal)
    })
}

function init(context: Context, { nodes, basePort, mode = initDefaults.mode }: UpOptions): Promise<Profile> {
  context.output.note(`There is no cluster in ${shown(context.directory)}; making one.`)
  return initCluster(context, { ...initDefaults, basePort, mode, ...(nodes === undefined ? {} : { nodes }) })
}

async function nodesOf({ directory }: Context, { nodes: wanted }: UpOptions): Promise<NodeFiles[]> {
  const nodes = await listNodes(directory)
  if (await isRestoreUnfinished(directory, nodes)) {
    throw new CipherlogError(
      'ERR_DIRECTORY',
      `A restore into ${shown(directory)} has not finished; run \`cipherlog restore\` again.`,
    )
  }
  if (wanted !== undefined && wanted !== nodes.length) {
    const message = `The cluster in ${shown(directory)} has ${nodes.length} nodes, not ${wanted}; leave out -n, or name another folder with --dir.`
    throw new CipherlogError('ERR_DIRECTORY', message)
  }
  return nodes
}

/** There is no node to start, so this command only waits for a quorum and registers the client of this folder. */
async function waitForNodes(context: Context, { name }: Profile, stopSignal: AbortSignal): Promise<void> {
  const problem = await problemOf(() => registerIfNew(context), stopSignal)
  if (problem !== undefined) throw problem
  if (stopSignal.aborted) throw new CipherlogError('ERR_CANCELED', 'Interrupted; nothing was started.')
  context.output.result({ name, nodes: [] }, `${name} is up.`)
}

/** The nodes to start: all of them, or those that have ended. @throws CipherlogError `ERR_ALREADY_RUNNING` */
async function stoppedNodes(nodes: readonly NodeFiles[], { ifStopped }: UpOptions): Promise<NodeFiles[]> {
  const pids = await Promise.all(nodes.map(runningPid))
  const stopped = nodes.filter((_node, i) => pids[i] === undefined)
  if (stopped.length === 0 && ifStopped !== true) {
    const message =
      'All nodes are already running; check `cipherlog status`, or stop them with `cipherlog down`. In a script, add --if-stopped.'
    throw new CipherlogError('ERR_ALREADY_RUNNING', message, { details: { pids } })
  }
  return stopped
}

/** One error for all nodes that did not start, and for the consequences. */
function combined(problems: readonly Error[]): Error {
  if (problems.length === 1) return problems[0]!
  return new CipherlogError('ERR_NODE_START', problems.map(({ message }) => message).join('\n'))
}

function showNodes({ output }: Context, { name }: Profile, running: readonly NodeProcess[], state: string): void {
  const rows = running.map(({ number, apiUrl, pid }) => [String(number), apiUrl, String(pid)])
  const nodes = running.map(({ number, apiUrl, pid }) => ({ node: number, api: apiUrl, pid }))
  output.progress(undefined)
  output.result({ name, nodes }, `${name} ${state}.\n\n${table(['node', 'api', 'process'], rows)}`)
  output.note(
    `Open ${running[0]!.apiUrl} in a browser to see the status page. Its certificate is self-signed, so the browser will warn.`,
  )
}

/** Returns when all nodes have stopped, by request or by themselves. */
async function watchNodes(
  { output, directory }: Context,
  running: readonly NodeProcess[],
  stopSignal: AbortSignal,
): Promise<void> {
  const ends = running.map(async (process) => {
    const how = await process.exited
    if (stopSignal.aborted) return
    const node = nodeFiles(directory, process.number)
    const words = (await logTail(node, 1)).at(-1) ?? 'nothing'
    output.result(
      { event: 'down', node: process.number, exit: how, lastWords: words },
      `Node ${process.number} has ended (${how}). Its last log line: ${words}\nIts log file is ${shown(node.logFile)}. The other nodes keep running.`,
    )
  })
  await Promise.race([aborted(stopSignal), Promise.all(ends)])
  if (!stopSignal.aborted) {
    throw new CipherlogError('ERR_NODE_STOPPED', 'Every node has ended; their logs say why.')
  }
  output.note('Stopping …')
  await stopNodes(running)
}

export function addDown(program: CliCommand): void {
  program
    .command('down')
    .description('stop the local nodes')
    .option(
      '--node <n>',
      'stop only this node; if it is the leader, run `cipherlog cluster transfer` first',
      integer(1, 99),
    )
    .handle(async ({ output, directory }, { node: number }: { node?: number }) => {
      const nodes = number === undefined ? await listNodes(directory) : [await nodeNumbered(directory, number)]
      const stopped = await Promise.all(
        nodes.map(async (node) => ({ number: node.number, ran: await stopForUsers(node) })),
      )
      const numbers = stopped.filter(({ ran }) => ran).map(({ number }) => number)
      output.result({ stopped: numbers }, numbers.length === 0 ? 'No node was running.' : `Stopped ${named(numbers)}.`)
    })
}

const named = (numbers: readonly number[]): string => `${numbers.length === 1 ? 'node' : 'nodes'} ${numbers.join(', ')}`
