/**
 * A node that runs only while programs use it (docs/reference/schema.md "The local node"). Each user holds a connection
 * to a port of the loopback interface, which the system closes when the user ends, however it ends. A Unix socket would
 * limit the length of the folder's path, and Windows has none.
 *
 * Invariant: the node reads nothing from these connections, and greets none after it has decided to stop.
 */
import { existsSync, fstatSync, openSync, statSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { dirname, join } from 'node:path'
import { listen } from './net/listen.ts'

export const onDemandFlag = '--on-demand'

/** Long enough for a program to restart, and for the last write to be published. */
const idleMs = 10_000
/** Shorter than the creation of another cluster in the same place. */
const folderPollMs = 100

/** The content of the {@link usersFile}. */
export interface UsersPort {
  readonly pid: number
  readonly port: number
  readonly version: string
  readonly apiUrl: string
}

export const usersFile = (configFile: string): string => join(dirname(configFile), 'node.users')

/** A node writes by path, so it must end at once if its folder is moved or deleted: another cluster may take that path. */
export function watchFolder(keysFile: string, onGone: () => void): void {
  // The start fails then, and says why.
  if (!existsSync(keysFile)) return
  // The file stays open, so that no new file gets its number.
  const { ino } = fstatSync(openSync(keysFile, 'r'), { bigint: true })
  setInterval(() => {
    if (statSync(keysFile, { bigint: true, throwIfNoEntry: false })?.ino !== ino) onGone()
  }, folderPollMs).unref()
}

interface OnDemandNode extends Pick<UsersPort, 'version' | 'apiUrl'> {
  /** Other members need the node even while no program does. */
  readonly isAlone: () => boolean
  readonly stop: () => void
}

/** Admits users, and stops the node soon after the last one. */
export async function serveUsers(configFile: string, { version, apiUrl, isAlone, stop }: OnDemandNode): Promise<void> {
  let users = 0
  const idle = setTimeout(() => {
    if (users > 0 || !isAlone()) return
    server.close()
    stop()
  }, idleMs)
  const server = createServer((socket) => {
    users++
    socket.on('close', () => {
      users--
      idle.refresh()
    })
    // A user that is killed resets its connection.
    socket.on('error', () => socket.destroy())
    socket.resume().write('\n')
  })
  const { port } = await listen(server, { host: '127.0.0.1', port: 0 })
  const content: UsersPort = { pid: process.pid, port, version, apiUrl }
  await writeFile(usersFile(configFile), `${JSON.stringify(content)}\n`)
}
