/** Connects to a replica's peer port for something other than frames. Both sides show Ed25519 keys, and compare them. */
import type { Socket } from 'node:net'
import { connect as connectTls, type TLSSocket } from 'node:tls'
import { CipherlogError, equalBytes, toHex } from '@cipherlog/core'
import type { NodeKeys } from '@cipherlog/format'
import type { Address } from '../config/config.ts'
import { peerTlsKey, peerTlsOptions, pinnedTlsIdentity } from './tls.ts'

const connectMsMax = 5_000
/** The ALPN name for forwarded requests of clients. It keeps them apart from `h2`, which carries the calls of administrators. */
export const forwardingProtocol = 'cipherlog-forward'

export interface ClusterClientOptions {
  /** The address at which the replica listens for others. */
  readonly address: Address
  /** The keys of a replica that the log lists, as `cipherlog-node keygen` wrote them. */
  readonly keys: Pick<NodeKeys, 'peerId' | 'tls'>
  /** TLS keys, 32 bytes each, that the other side may show: those of the cosigner sets. */
  readonly accept: readonly Uint8Array[]
  /** Opens the connection if this machine cannot reach the address directly. TLS still ends at the replica. */
  readonly tunnel?: ((host: string, port: number) => Promise<Socket>) | undefined
}

/** @throws CipherlogError `ERR_UNAVAILABLE`, `ERR_PEER_KEY`: nothing was sent. */
export async function connectToPeerPort(
  { address: { host, port }, keys, accept, tunnel }: ClusterClientOptions,
  protocol: 'h2' | typeof forwardingProtocol,
): Promise<TLSSocket & { readonly acceptedKey: Uint8Array }> {
  const tunnelled = tunnel && { socket: await tunnel(host, port) }
  const identity = pinnedTlsIdentity(keys.tls, `cipherlog-admin-${toHex(keys.peerId)}`)
  return new Promise((resolve, reject) => {
    const socket = connectTls({ ...peerTlsOptions(identity), ALPNProtocols: [protocol], host, port, ...tunnelled })
    const fail = (error: CipherlogError): void => {
      clearTimeout(timer)
      socket.destroy()
      reject(error)
    }
    const timer = setTimeout(() => fail(unavailable('it does not answer')), connectMsMax)
    const onError = (error: Error): void => fail(unavailable(error.message, error))
    socket.once('error', onError)
    socket.once('secureConnect', () => {
      clearTimeout(timer)
      socket.off('error', onError)
      const key = peerTlsKey(socket)
      if (key === undefined || !accept.some((listed) => equalBytes(listed, key))) {
        fail(
          new CipherlogError('ERR_PEER_KEY', 'The address answers with a TLS key that is not listed; check it.', {
            details: { key: key === undefined ? 'none' : toHex(key) },
          }),
        )
        return
      }
      if (socket.alpnProtocol !== protocol) fail(unavailable('it is not a replica of this version'))
      // Node gives a client the peer's certificate only once.
      else resolve(Object.assign(socket, { acceptedKey: key }))
    })
  })
}

export function unavailable(why: string, cause?: unknown): CipherlogError {
  return new CipherlogError('ERR_UNAVAILABLE', `The replica cannot be reached (${why}); try another one.`, { cause })
}
