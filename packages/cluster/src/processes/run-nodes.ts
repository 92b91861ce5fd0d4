/** Starts several nodes of a cluster together, and stops them together. */
import { CipherlogError, refuseUnknownOptions, type OptionsOf } from '@cipherlog/core'
import type { NodeFiles } from '../layout.ts'
import { spawnNode, type NodeProcess, type NodeProcessOptions } from './node-process.ts'
import { forgetEnded, writePid } from './pid-file.ts'

interface StartOptions extends NodeProcessOptions {
  /** Called for each node that serves. */
  readonly onUp?: (node: NodeProcess) => void
}

/**
 * Starts nodes at the same time. If one fails, the others are stopped again.
 * @throws CipherlogError `ERR_ALREADY_RUNNING`, `ERR_NODE_START`
 */
export async function startNodes(nodes: readonly NodeFiles[], options: StartOptions = {}): Promise<NodeProcess[]> {
  refuseUnknownOptions('startNodes', options, {
    detached: true,
    startWith: true,
    onSpawn: true,
    onUp: true,
  } satisfies OptionsOf<typeof options>)
  const {
    running,
    failures: [failure],
  } = await startWhatCan(nodes, options)
  if (failure === undefined) return running
  await stopNodes(running)
  throw failure
}

/**
 * Starts nodes at the same time and records their process ids. If some fail, the others continue.
 * @throws CipherlogError `ERR_ALREADY_RUNNING` before any is started
 */
export async function startWhatCan(
  nodes: readonly NodeFiles[],
  options: StartOptions = {},
): Promise<{ readonly running: NodeProcess[]; readonly failures: readonly Error[] }> {
  for (const node of nodes) {
    const pid = await forgetEnded(node)
    if (pid === undefined) continue
    const message = `Node ${node.number} is already running (process ${pid}); stop it with \`cipherlog down\`.`
    throw new CipherlogError('ERR_ALREADY_RUNNING', message, { details: { node: node.number, pid } })
  }
  const started = await Promise.allSettled(
    nodes.map(async (node) => {
      const process = await startWithPidFile(node, options)
      void process.exited.then(() => forgetEnded(node))
      options.onUp?.(process)
      return process
    }),
  )
  return {
    running: started.flatMap((outcome) => (outcome.status === 'fulfilled' ? [outcome.value] : [])),
    failures: started.flatMap((outcome) => (outcome.status === 'rejected' ? [outcome.reason as Error] : [])),
  }
}

/** Starts a stopped node that ends soon after its last user. @throws as {@link startNodes} */
export const startOnDemand = (node: NodeFiles): Promise<NodeProcess> => startWithPidFile(node, { detached: true }, true)

export async function stopNodes(processes: readonly NodeProcess[]): Promise<void> {
  await Promise.all(processes.map((process) => process.stop()))
}

/** The process id is recorded before the node serves, so that it can be stopped even if this command is interrupted. */
async function startWithPidFile(
  node: NodeFiles,
  { detached, startWith }: NodeProcessOptions,
  isOnDemand = false,
): Promise<NodeProcess> {
  let hasPidFile = false
  const onSpawn = (pid: number) => {
    writePid(node, pid)
    hasPidFile = true
  }
  try {
    return await spawnNode(node, { detached, startWith, onSpawn }, isOnDemand)
  } catch (error) {
    if (hasPidFile) await forgetEnded(node)
    throw error
  }
}
