/** Commands start and stop their nodes on the model's host, so that those run on its clock and the model can crash them. */
import type { NodeFiles } from '../../../packages/cluster/src/layout.ts'
import { beforeEffect } from './killing.ts'
import { isRunning, startNode, stopNode } from './running-nodes.ts'

export * from '../../../packages/cluster/src/processes/pid-file.ts'
export * from '../../../packages/cluster/src/processes/run-nodes.ts'

export async function startNodes(nodes: readonly NodeFiles[]) {
  beforeEffect()
  return Promise.all(
    nodes.map(async (files) => ({ apiUrl: (await startNode(files)).apiUrl, stop: () => stopRunning(files) })),
  )
}

export function runningPid(files: NodeFiles): Promise<number | undefined> {
  return Promise.resolve(isRunning(files) ? process.pid : undefined)
}

export async function stopRunning(files: NodeFiles): Promise<boolean> {
  beforeEffect()
  return stopNode(files)
}
