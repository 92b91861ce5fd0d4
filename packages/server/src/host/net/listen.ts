/** Binds listening sockets, and finds ports of the loopback interface that are free for them. */
import { createServer, type AddressInfo, type Server } from 'node:net'
import { randomInt } from 'node:crypto'
import { CipherlogError } from '@cipherlog/core'
import type { Address } from '../config/config.ts'

/** Errors of a system without IPv6. */
const noIpv6: ReadonlySet<string | undefined> = new Set(['EAFNOSUPPORT', 'EADDRNOTAVAIL', 'EINVAL'])

/**
 * Starts to listen, and returns the bound address: with port 0 the system chooses the port. `::` stands for all addresses,
 * also where there is no IPv6.
 * @throws CipherlogError `ERR_LISTEN_ADDRESS_IN_USE`, `ERR_LISTEN_FAILED`
 */
export function listen(
  server: Pick<Server, 'listen' | 'once' | 'off' | 'address'>,
  address: Address,
): Promise<Address> {
  return new Promise((resolve, reject) => {
    const onError = (cause: NodeJS.ErrnoException): void => {
      server.off('listening', onListening)
      const { host, port } = address
      if (host === '::' && noIpv6.has(cause.code)) {
        listen(server, { host: '0.0.0.0', port }).then(resolve, reject)
        return
      }
      reject(
        cause.code === 'EADDRINUSE'
          ? new CipherlogError(
              'ERR_LISTEN_ADDRESS_IN_USE',
              `${host}:${port} is in use; stop what listens there, or configure another port.`,
              { cause, details: { host, port } },
            )
          : new CipherlogError(
              'ERR_LISTEN_FAILED',
              cause.code === 'EADDRNOTAVAIL'
                ? `${host} is no address of this host; behind NAT listen on [::]:${port}, and set \`advertise\` to what the others connect to.`
                : `Cannot listen on ${host}:${port} (${cause.code}); check that the address is this host's and allowed.`,
              { cause, details: { host, port } },
            ),
      )
    }
    const onListening = (): void => {
      server.off('error', onError)
      const bound = server.address() as AddressInfo
      resolve({ host: bound.address, port: bound.port })
    }
    server.once('error', onError)
    server.once('listening', onListening)
    server.listen(address.port, address.host)
  })
}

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
