/** Decides whether the node of a cluster directory is started on demand, and keeps its users from starting it at the wrong time. */
import { existsSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { readProfile, type Profile } from '@cipherlog/client/profile'
import { withLock } from '@cipherlog/core/lock'
import { commandLine } from '@cipherlog/core/processes'
import { isRestoreUnfinished, listNodes, type NodeFiles } from '../layout.ts'
import { runningPid, stopRunning } from '../processes/pid-file.ts'

/** The marker file of a cluster that `open` has created. */
export const onDemandMarker = (directory: string): string => join(directory, 'on-demand')

export const isOnDemand = ({ directory, endpoints }: Profile): boolean =>
  endpoints.length === 1 && existsSync(onDemandMarker(directory))

/** Undefined if operators start the nodes: in a cluster that a command has made, that has grown, or that is half restored. */
export async function onDemandNode(directory: string): Promise<NodeFiles | undefined> {
  if (!existsSync(onDemandMarker(directory))) return undefined
  const [node, ...others] = await listNodes(directory)
  const isAlone = node !== undefined && others.length === 0 && isOnDemand(await readProfile(directory))
  return isAlone && !(await isRestoreUnfinished(directory, [node])) ? node : undefined
}

export async function runsOnDemand(pid: number): Promise<boolean> {
  const { onDemandFlag } = await import('@cipherlog/server/on-demand')
  return (await commandLine(pid)).includes(` ${onDemandFlag} run `)
}

/** No user starts or joins the node during `work`, which therefore must not connect to it. */
export function withStartLock<T>(directory: string, work: () => Promise<T>): Promise<T> {
  return existsSync(onDemandMarker(directory)) ? withLock(join(directory, 'start.lock'), work) : work()
}

/** As `stopRunning`, but the present users of the node do not start it again. */
export function stopForUsers(node: NodeFiles): Promise<boolean> {
  return withStartLock(join(node.directory, '../..'), () => dismiss(node))
}

/** Stops a node that would end by itself, so that a lasting one can take its place. The caller has the start lock. */
export async function stopIfOnDemand(directory: string): Promise<void> {
  const node = await onDemandNode(directory)
  const pid = node && (await runningPid(node))
  if (node !== undefined && (pid === undefined || (await runsOnDemand(pid)))) await dismiss(node)
}

async function dismiss(node: NodeFiles): Promise<boolean> {
  const { usersFile } = await import('@cipherlog/server/on-demand')
  const hasRun = await stopRunning(node)
  await rm(usersFile(node.configFile), { force: true })
  return hasRun
}
