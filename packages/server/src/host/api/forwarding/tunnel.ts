/** Serves `CONNECT`, with which a client that pins TLS keys reaches this node through another one, without trusting that one. */
import { connect } from 'node:net'
import { pipeline } from 'node:stream'
import type { Request, Response } from '../exchange.ts'
import type { Address } from '../../config/config.ts'

/**
 * The tunnel always leads to this node's own API, whatever host the request names. It counts as one of its connections.
 * @param api - the address at which this host reaches that API.
 */
export function serveTunnel(request: Request, response: Response, api: Address): void {
  const socket = connect({ ...api, noDelay: true })
  response.writeHead(200, {})
  response.on('close', () => socket.destroy())
  request.pipe(socket)
  // The TLS connection inside reports an early end to the client.
  pipeline(socket, response, () => undefined)
}
