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
const defaultRange = '10240-32767'

/** Counts the ports that this process has tried. It starts at random, so that two processes rarely try the same ones. */
let triedCount = randomInt(2 ** 32)

/**
 * `count` different ports that are free at this moment. Nothing holds such a port until its node listens, or while the
 * node is stopped. So a process goes through the whole range before it returns a port again, and processes that run
 * together can each get a range of their own in `CIPHERLOG_PORT_RANGE`, such as `20000-20999`.
 * @throws RangeError if the variable is malformed; CipherlogError `ERR_LISTEN_ADDRESS_IN_USE` if too few ports are free.
 */
export async function freePorts(count: number): Promise<number[]> {
  const range = process.env['CIPHERLOG_PORT_RANGE'] || defaultRange
  const [lowest = 0, highest = 0] = /^(\d+)-(\d+)$/.exec(range)?.slice(1).map(Number) ?? []
  if (lowest < 1 || highest < lowest || highest > 65_535) {
    throw new RangeError(`CIPHERLOG_PORT_RANGE is "${range}"; give the first and the last port, as in ${defaultRange}.`)
  }
  const size = highest - lowest + 1
  const ports = new Set<number>()
  for (let left = size; ports.size < count; left--) {
    if (left === 0) {
      const message = `Fewer than ${count} of the ports ${range} are free; set CIPHERLOG_PORT_RANGE to another range.`
      throw new CipherlogError('ERR_LISTEN_ADDRESS_IN_USE', message)
    }
    const port = lowest + (triedCount++ % size)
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
