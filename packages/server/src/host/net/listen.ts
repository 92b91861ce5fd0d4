/** Binds a listening socket. Its errors say how to free or change the address. */
import { type AddressInfo, type Server } from 'node:net'
import { CipherlogError } from '@cipherlog/core'
import { type Address } from '../config/config.ts'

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
