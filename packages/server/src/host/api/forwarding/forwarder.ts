/**
 * Forwards a request to the node that it names, for a client that cannot reach that node itself, such as one behind a load
 * balancer (docs/reference/protocol.md "Forwarding").
 *
 * Invariants:
 * - A request goes only to a member's peer port, and only after that member has shown its key.
 * - It has the rights of an anonymous client there, and it is never forwarded a second time.
 */
import { connect, constants, type ClientHttp2Session, type IncomingHttpHeaders } from 'node:http2'
import { replicaHeader } from '@cipherlog/api'
import { CipherlogError } from '@cipherlog/core'
import type { NodeKeys } from '@cipherlog/format'
import { isOver, reply, type Request, type Response } from '../exchange.ts'
import { isWatch, refuseWatch } from '../watch-refusal.ts'
import { endWhenGone } from '../../net/keepalive.ts'
import { connectToPeerPort, forwardingProtocol } from '../../net/peer-port.ts'
import type { TransportMember } from '../../peers/peers.ts'

/** Requests that one node forwards at a time. Each can hold about 128 KiB that the other side has not read. */
export const forwardedCallsMax = 2048
/** Watches leave room for the calls of a full connection. */
const forwardedWatchesMax = forwardedCallsMax - 256
export const forwardedMbMax = 256
const windowBytes = 4_194_304

/** The headers that concern one connection (RFC 9110 §7.6.1). HTTP/2 forbids them. */
const ofOneHop = [
  'connection',
  'host',
  'http2-settings',
  'keep-alive',
  'proxy-connection',
  'te',
  'transfer-encoding',
  'upgrade',
]

export interface ForwarderOptions {
  readonly keys: Pick<NodeKeys, 'peerId' | 'tls'>
  /** Undefined unless the node is a member and is connected. */
  readonly find: (peerId: string) => TransportMember | undefined
}

export class Forwarder {
  readonly #options: ForwarderOptions
  /** One connection to each node, so that clients cannot use up the connections of a peer port. */
  readonly #sessions = new Map<string, Promise<ClientHttp2Session>>()
  #calls = 0
  #watches = 0

  constructor(options: ForwarderOptions) {
    this.#options = options
  }

  /** Answers 503 if the node cannot be reached. The request may have arrived there nevertheless. */
  async forward(peerId: string, request: Request, response: Response): Promise<void> {
    const fail = (why: string): void => {
      if (isOver(response) || response.writableEnded) return
      if (response.headersSent) response.destroy(new Error(why))
      else reply(request, response, 503, 'text/plain', `the request cannot be forwarded: ${why}\n`)
    }
    if (isWatch(request)) {
      if (this.#watches >= forwardedWatchesMax) return refuseWatch(request, response)
      this.#watches++
      response.on('close', () => this.#watches--)
    }
    response.on('close', () => this.#calls--)
    if (++this.#calls > forwardedCallsMax) return fail('too many are in progress')
    let session: ClientHttp2Session
    try {
      session = await this.#sessionTo(peerId)
    } catch (error) {
      if (!(error instanceof CipherlogError)) throw error
      return fail(error.message)
    }
    if (isOver(response) || session.closed || session.destroyed) return fail('the connection has ended')
    const stream = session.request(headersOf(request), { endStream: false })
    const cancel = (): void => void stream.destroy(new Error('the client has left'))
    response.on('close', cancel)
    stream.on('error', (error) => fail(error.message))
    stream.on('response', ({ ':status': status, ...headers }) => {
      if (isOver(response)) return
      response.writeHead(status!, headers as Record<string, string>)
      stream.pipe(response, { end: false })
    })
    stream.on('trailers', (trailers: IncomingHttpHeaders) => response.addTrailers(trailers))
    stream.on('end', () => {
      if (response.headersSent && !stream.rstCode) response.end()
      else fail('the connection has ended')
    })
    stream.on('close', () => {
      fail('the connection has ended')
      // Node never stops counting the unsent bytes of a stream that broke off, and then refuses every new one.
      if (stream.rstCode === constants.NGHTTP2_ENHANCE_YOUR_CALM) session.close()
    })
    request.pipe(stream)
  }

  /** Ends the requests to a node, so that their clients turn to another one. */
  disconnect(peerId: string): void {
    // A connection that has failed has reported that to its requests.
    this.#sessions.get(peerId)?.then(
      (session) => session.destroy(),
      () => undefined,
    )
    this.#sessions.delete(peerId)
  }

  close(): void {
    for (const peerId of this.#sessions.keys()) this.disconnect(peerId)
  }

  async #sessionTo(peerId: string): Promise<ClientHttp2Session> {
    const known = this.#sessions.get(peerId)
    const session = known && (await known)
    if (session !== undefined && !session.closed && !session.destroyed) return session
    if (this.#sessions.get(peerId) !== known) return this.#sessionTo(peerId)
    const opening = this.#connect(peerId)
    this.#sessions.set(peerId, opening)
    opening.catch(() => this.#sessions.get(peerId) === opening && this.#sessions.delete(peerId))
    return opening
  }

  async #connect(peerId: string): Promise<ClientHttp2Session> {
    const { keys, find } = this.#options
    const member = find(peerId)
    if (member?.address === undefined)
      throw new CipherlogError('ERR_UNAVAILABLE', 'No such replica is connected to this one.')
    const socket = await connectToPeerPort(
      { address: member.address, keys, accept: [member.tlsKey] },
      forwardingProtocol,
    )
    socket.setNoDelay(true)
    const session = connect('https://replica', { createConnection: () => socket, maxSessionMemory: forwardedMbMax })
    // The streams report the error.
    session.on('error', () => undefined)
    session.on('close', () => socket.destroy())
    session.once('connect', () => {
      if (!session.destroyed) session.setLocalWindowSize(windowBytes)
    })
    endWhenGone(session)
    return session
  }
}

function headersOf({ method, url, headers }: Request): IncomingHttpHeaders {
  const passed = Object.entries(headers).filter(
    ([name]) => !name.startsWith(':') && name !== replicaHeader && !ofOneHop.includes(name),
  )
  const path = method === 'CONNECT' ? {} : { ':path': url }
  return { ...Object.fromEntries(passed), ':method': method, ':authority': 'replica', ...path }
}
