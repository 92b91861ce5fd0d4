/** Binds the agent to a Unix socket that only its owner can use, or to a loopback port. */
import { once } from 'node:events'
import { lstat, rm } from 'node:fs/promises'
import { connect, type AddressInfo, type Server } from 'node:net'
import { UsageError } from '@cipherlog/common/exit-codes'
import { CipherlogError } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'

/** The lower of the limits of Linux and macOS. Older versions of Node shorten a longer path without an error. */
const socketPathBytesMax = 103

/** @throws CipherlogError `ERR_FILE`, `ERR_LISTEN_ADDRESS_IN_USE`, `ERR_LISTEN_FAILED`; UsageError. */
export async function listenOnSocket(server: Server, path: string): Promise<void> {
  if (process.platform === 'win32')
    throw new UsageError('Node has no Unix sockets on Windows; start the agent with --port and --token-file.')
  if (Buffer.byteLength(path) > socketPathBytesMax)
    throw new UsageError(
      `The path of a socket has at most ${socketPathBytesMax} bytes; name a shorter one than ${path} with --socket.`,
    )
  await removeAbandoned(path)
  // The socket must never exist with wider permissions, because a connection would outlast a later chmod.
  const mask = process.umask(0o177)
  try {
    server.listen(path)
  } finally {
    process.umask(mask)
  }
  await listening(server, path)
}

/** @param port - 0 takes a free one. @returns the URL. */
export async function listenOnPort(server: Server, port: number): Promise<string> {
  await listening(server.listen(port, '127.0.0.1'), `port ${port}`)
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

async function listening(server: Server, where: string): Promise<void> {
  try {
    await once(server, 'listening')
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException
    throw code === 'EADDRINUSE'
      ? new CipherlogError(
          'ERR_LISTEN_ADDRESS_IN_USE',
          `Another process listens on ${where}. Stop it, or choose another.`,
        )
      : new CipherlogError(
          'ERR_LISTEN_FAILED',
          `The agent cannot listen on ${where} (${code}). Check its folder and rights.`,
        )
  }
}

/** An agent that was killed leaves its socket behind. */
async function removeAbandoned(path: string): Promise<void> {
  const found = await unlessMissing(lstat(path))
  if (found === undefined) return
  if (!found.isSocket())
    throw new CipherlogError('ERR_FILE', `${path} exists and is not a socket; name another with --socket.`)
  const probe = connect(path)
  const code = await once(probe, 'connect').then(
    () => undefined,
    (error: NodeJS.ErrnoException) => error.code,
  )
  probe.destroy()
  if (code === 'ECONNREFUSED') await rm(path, { force: true })
}
