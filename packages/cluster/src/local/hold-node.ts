/** Keeps a node that runs on demand alive for a program, and starts it again after a crash. */
import { existsSync } from 'node:fs'
import type { Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { usersFile } from '@cipherlog/server/on-demand'
import { joinNode, type Warn } from './join-node.ts'
import { onDemandNode, withStartLock } from './on-demand.ts'

const pauseMsMin = 250
const pauseMsMax = 30_000

/**
 * Does nothing for a cluster whose nodes are started by operators. The hold never keeps this process alive.
 * @returns a function that ends the hold.
 * @throws CipherlogError `ERR_NODE_START`, `ERR_LOCKED`, `ERR_DIRECTORY`
 */
export async function holdNode(directory: string, warn: Warn): Promise<() => void> {
  const first = await onDemandNode(directory)
  if (first === undefined) return () => undefined
  let socket: Socket | undefined
  let isReleased = false
  const join = (isWanted: () => boolean): Promise<void> =>
    withStartLock(directory, async () => {
      const node = isWanted() ? await onDemandNode(directory) : undefined
      socket = node && (await joinNode(directory, node, warn))
      if (isReleased) socket?.destroy()
    })
  await join(() => true)

  // `down` removes the file, and the next start writes it again.
  const isMissed = (): boolean => !isReleased && socket?.destroyed !== false && existsSync(usersFile(first.configFile))
  const watch = async (): Promise<void> => {
    for (let pauseMs = pauseMsMin; ;) {
      await sleep(pauseMs, undefined, { ref: false })
      if (isReleased) return
      if (!isMissed()) continue
      await join(isMissed).catch((error: Error) => warn(`The local node has ended. ${error.message}`))
      pauseMs = isMissed() ? Math.min(4 * pauseMs, pauseMsMax) : pauseMsMin
    }
  }
  void watch()
  return () => {
    isReleased = true
    socket?.destroy()
  }
}
