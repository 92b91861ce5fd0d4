/** The nodes that run, whether the model or a command has started them. */
import type { NodeFiles } from '../../../packages/cluster/src/layout.ts'
import type { Ending, Host, Node } from './hosts.ts'
import { outsideOfCommand } from './killing.ts'

/** By the path of the node's configuration. */
const running = new Map<string, { readonly files: NodeFiles; readonly node: Promise<Node> }>()
let current: { readonly host: Host; readonly onFailure: (error: unknown) => void } | undefined

/** @param onFailure - called if a node ends by itself. */
export function runNodesOn(host: Host, onFailure: (error: unknown) => void): void {
  current = { host, onFailure }
}

export const isRunning = ({ configFile }: NodeFiles): boolean => running.has(configFile)
export const runningNodes = (): NodeFiles[] => [...running.values()].map(({ files }) => files)

/** A node outlives the command that started it, even if that command is killed. */
export async function startNode(files: NodeFiles): Promise<Node> {
  const node = outsideOfCommand(() => current!.host.start(files, current!.onFailure))
  running.set(files.configFile, { files, node })
  return node.catch((error: unknown) => {
    running.delete(files.configFile)
    throw error
  })
}

/** @returns false if the node does not run. */
export async function stopNode({ configFile }: NodeFiles, how: Ending = 'stop'): Promise<boolean> {
  const node = await running.get(configFile)?.node
  await outsideOfCommand(() => node?.[how]())
  return running.delete(configFile)
}
