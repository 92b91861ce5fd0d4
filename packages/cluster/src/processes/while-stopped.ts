/** Stops a local node for work on its files. */
import type { NodeFiles } from '../layout.ts'
import { runsOnDemand, stopForUsers } from '../local/on-demand.ts'
import { runningPid } from './pid-file.ts'
import { startNodes, startOnDemand } from './run-nodes.ts'

/** Runs `work` while a node is stopped, and starts the node again if it ran. */
export async function whileStopped<T>(node: NodeFiles | undefined, work: () => Promise<T>): Promise<T> {
  const pid = node && (await runningPid(node))
  const isOnDemand = pid !== undefined && (await runsOnDemand(pid))
  const ran = node !== undefined && (await stopForUsers(node))
  try {
    return await work()
  } finally {
    if (ran) await (isOnDemand ? startOnDemand(node) : startNodes([node], { detached: true }))
  }
}
