/** Becomes a user of a node that runs on demand, and starts the node if needed. The caller has the start lock. */
import { readFile } from 'node:fs/promises'
import { connect, type Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { readProfile } from '@cipherlog/client/profile'
import { version } from '@cipherlog/common/version'
import { CipherlogError } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { usersFile, type UsersPort } from '@cipherlog/server/on-demand'
import type { NodeFiles } from '../layout.ts'
import { forgetEnded, stopRunning } from '../processes/pid-file.ts'
import { startOnDemand } from '../processes/run-nodes.ts'
import { runsOnDemand } from './on-demand.ts'

/** A node that another user has started may be starting or stopping. */
const joinMsMax = 45_000
const pollMs = 50
/** The pause between two attempts to start. */
const retryMs = 500

export type Warn = (text: string) => void

/**
 * @returns the connection that keeps the node running; undefined if an operator has started the node.
 * @throws CipherlogError `ERR_NODE_START`
 */
export async function joinNode(directory: string, node: NodeFiles, warn: Warn): Promise<Socket | undefined> {
  const deadline = performance.now() + joinMsMax
  let mayReplace = true
  for (;;) {
    const isLate = performance.now() > deadline
    const running = await forgetEnded(node)
    const pid = running ?? (await start(node, isLate))
    if (pid === undefined) continue
    const found = await readUsersPort(node)
    if (found?.pid !== pid) {
      if (!(await runsOnDemand(pid)) && (await forgetEnded(node)) === pid) return undefined
    } else if (mayReplace && version.localeCompare(found.version, 'en', { numeric: true }) > 0) {
      // Only a newer package replaces a node, so that two programs never take turns.
      mayReplace = false
      await stopRunning(node)
      continue
    } else {
      await followAddress(directory, found.apiUrl, warn)
      const socket = await greeted(found.port)
      if (socket !== undefined) return socket
    }
    if (isLate) {
      const message = `Node ${node.number} (process ${pid}) does not answer; check ${node.logFile}, and stop it with \`cipherlog down\`.`
      throw new CipherlogError('ERR_NODE_START', message, { details: { node: node.number, logFile: node.logFile } })
    }
    await sleep(pollMs)
  }
}

/** @returns the process id; undefined if another attempt may succeed. */
async function start(node: NodeFiles, isLast: boolean): Promise<number | undefined> {
  // This folder is usually inside a project, whose development server may serve it.
  if (!node.keysFile.endsWith('.pem')) await (await import('../node-files.ts')).renamePlainKeys(node)
  try {
    return (await startOnDemand(node)).pid
  } catch (error) {
    const words = error instanceof CipherlogError ? error.details['lastWords'] : undefined
    const code = isLast || !Array.isArray(words) ? undefined : String(words.at(-1)).split(':')[0]
    if (code === 'ERR_LISTEN_ADDRESS_IN_USE' && (await (await import('../node-files.ts')).replaceTakenPorts(node)))
      return undefined
    // The node of a folder that has just been moved, or one whose user was killed as it began, ends by itself.
    if (code !== 'ERR_DATA_DIR_LOCKED') throw error
    await sleep(retryMs)
    return undefined
  }
}

/** Undefined until the node has written the whole file. */
async function readUsersPort({ configFile }: NodeFiles): Promise<UsersPort | undefined> {
  const text = await unlessMissing(readFile(usersFile(configFile), 'utf8'))
  return text?.endsWith('}\n') === true ? (JSON.parse(text) as UsersPort) : undefined
}

/** An endpoint on another host, or behind a proxy, is an operator's choice and stays. */
async function followAddress(directory: string, apiUrl: string, warn: Warn): Promise<void> {
  const profile = await readProfile(directory)
  const [old = ''] = profile.endpoints
  if (old === apiUrl || !old.startsWith('https://127.0.0.1:') || profile.ca !== undefined) return
  await (await import('../node-files.ts')).writeEndpoints(profile, [apiUrl])
  warn(
    `The local node has moved from ${old} to ${apiUrl}. Restart the programs that are still connected, and replace the secrets that were issued for it.`,
  )
}

/** Undefined if the node is stopping, or hangs. */
function greeted(port: number): Promise<Socket | undefined> {
  return new Promise((resolve) => {
    const socket = connect({ host: '127.0.0.1', port, timeout: 5_000 })
    for (const event of ['error', 'timeout']) socket.on(event, () => socket.destroy())
    socket.on('close', () => resolve(undefined))
    socket.on('data', () => resolve(socket.setTimeout(0).unref()))
  })
}
