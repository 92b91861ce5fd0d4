/** Ports of the loopback interface on which nodes of this machine can listen. */
import { randomInt } from 'node:crypto'
import { createServer } from 'node:net'

/**
 * Below the ports that systems use for outgoing connections. Such a connection could take the port of a node while it
 * restarts.
 */
const [lowest, highest] = [10_240, 32_767]

/** `count` different ports that are free at this moment. */
export async function freePorts(count: number): Promise<number[]> {
  const ports = new Set<number>()
  while (ports.size < count) {
    const port = randomInt(lowest, highest + 1)
    if ((await portProblem(port)) === undefined) ports.add(port)
  }
  return [...ports]
}

/** The reason why `port` cannot be used now; undefined if it is free. */
export function portProblem(port: number): Promise<Error | undefined> {
  return new Promise((resolve) => {
    const server = createServer()
    server.once('error', resolve)
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(undefined)))
  })
}
