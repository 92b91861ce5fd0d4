/**
 * The TLS server for clients, over HTTP/2 and HTTP/1.1. {@link Routes} answers the requests.
 *
 * Anybody may connect, and no client is trusted. The numbers of connections and of calls are bounded, and no error
 * leaves the handler of its request.
 */
import { createSecureServer, createServer, type ServerHttp2Session } from 'node:http2'
import type { Socket } from 'node:net'
import { Code, ConnectError } from '@connectrpc/connect'
import type { Address } from '../config/config.ts'
import { forwardedCallsMax, forwardedMbMax } from './forwarding/forwarder.ts'
import { readOpenFilesMax } from '../health/host-problems.ts'
import { endWhenGone, pingIntervalMs } from '../net/keepalive.ts'
import { listen } from '../net/listen.ts'
import { apiTlsOptions, type TlsIdentity } from '../net/tls.ts'
import { connectionOf, isOver, reply, type Request, type Response } from './exchange.ts'
import { FairLimiter } from './fair-limiter.ts'
import { oneAtATime } from './pipelining.ts'
import { Routes, type RoutesOptions } from './routes.ts'

/** Calls at once on one HTTP/2 connection. */
const callsPerConnectionMax = 256
/** Calls in progress, watches included. Each takes about 40 KB from its beginning. */
const callsMax = 8192
/**
 * HTTP/2 flow-control window of a stream and of a connection: the bytes that a client may send before they are read.
 */
const windowBytes = 1_048_576
/** Above this size Node refuses every new call of a connection. One piece for each call takes half of it. */
const connectionMbMax = 32
/**
 * Some releases of Node never stop counting the unsent bytes of an answer that broke off. Above this number the client must
 * reconnect.
 */
const leftoverBytesMax = 8_388_608
/** How long streams may take to end when the server closes. */
const closeMsMax = 2_000

export interface ApiServerOptions extends RoutesOptions {
  readonly listen: Address
  /** One certificate for each type of key. TLS picks one that the client supports. */
  readonly tls: readonly TlsIdentity[]
  readonly connectionsMax?: number
  readonly callsMax?: number
  readonly closeMsMax?: number
  readonly pingIntervalMs?: number
}

export interface ApiServer {
  /** Listens, and returns the bound address. @throws CipherlogError `ERR_LISTEN_*` */
  start(): Promise<Address>
  /** Serves the requests that a member forwards on this connection, as it serves those of any client. */
  acceptForwarding(socket: Socket): void
  /** Uses these certificates for new connections. */
  setTls(identities: readonly TlsIdentity[]): void
  /**
   * Accepts no more connections, ends the streams, waits a short time for calls in progress, and then closes the
   * remaining connections.
   */
  close(): Promise<void>
}

/** nginx opens a connection for each call. Each is an open file, and clients must not take those that the storage needs. */
export function connectionLimit(openFilesMax = 0): number {
  return Math.min(callsMax, Math.max(1024, Math.floor(openFilesMax / 4)))
}

export function createApiServer(options: ApiServerOptions): ApiServer {
  const { logger } = options
  const draining = new AbortController()
  const routes = new Routes(options, draining.signal)
  const connections = new FairLimiter<Socket>(options.connectionsMax ?? connectionLimit(readOpenFilesMax()))
  const calls = new FairLimiter<Socket | ServerHttp2Session>(options.callsMax ?? callsMax)
  const server = createSecureServer({
    allowHTTP1: true,
    ...apiTlsOptions(options.tls),
    handshakeTimeout: 10_000,
    settings: { maxConcurrentStreams: callsPerConnectionMax, initialWindowSize: windowBytes },
    maxSessionMemory: connectionMbMax,
  })
  server.on('connection', (socket: Socket) => {
    socket.setNoDelay(true)
    // HTTP/1.1 has no pings.
    socket.setKeepAlive(true, pingIntervalMs)
    connections.take(socket, socket.remoteAddress)
    socket.on('close', () => connections.give(socket))
  })
  server.on('tlsClientError', (error) => logger.debug({ error }, 'A TLS handshake of a client failed.'))
  const forwarded = createServer({
    settings: { maxConcurrentStreams: forwardedCallsMax },
    maxSessionMemory: forwardedMbMax,
  })
  for (const each of [server, forwarded]) {
    each.on('session', (session: ServerHttp2Session) => setUpSession(session, options))
    each.on('request', oneAtATime(onRequest))
    each.on('connect', (request: Request, response: Response) => {
      if ('stream' in request) onRequest(request, response)
      else request.socket.destroy()
    })
  }

  function onRequest(request: Request, response: Response): void {
    request.on('error', (error) => logger.debug({ error }, 'A client request was interrupted.'))
    response.on('error', (error: Error) => logger.debug({ error }, 'A response to a client was interrupted.'))
    const connection = connectionOf(request)
    if (connection === undefined || connection.destroyed) return
    const { remoteAddress } = request.socket
    calls.take(connection, remoteAddress)
    response.on('close', () => calls.give(connection))
    const isCrowded = calls.isCrowdedBy(remoteAddress) || connections.isCrowdedBy(remoteAddress)
    routes.handle(request, response, isCrowded).catch((error: unknown) => {
      if (isOver(response) || ConnectError.from(error).code === Code.Aborted) return
      logger.error({ error, path: request.url }, 'A request failed with an internal error.')
      if (response.headersSent) response.destroy()
      else reply(request, response, 500, 'text/plain', 'internal error\n')
    })
  }

  return {
    start: () => listen(server, options.listen),
    acceptForwarding: (socket) => void forwarded.emit('connection', socket.setNoDelay(true)),
    setTls: (identities) => void server.setSecureContext(apiTlsOptions(identities)),
    async close() {
      draining.abort()
      const closed = new Promise<void>((resolve) => server.close(() => resolve()))
      // Ending a connection aborts its calls. One signal for all calls would be slow, since Node searches its listeners
      // at each new call.
      const timer = setTimeout(() => connections.cutOffAll(), options.closeMsMax ?? closeMsMax)
      await closed
      clearTimeout(timer)
    },
  }
}

function setUpSession(session: ServerHttp2Session, options: ApiServerOptions): void {
  session.setLocalWindowSize(windowBytes)
  endWhenGone(session, options.pingIntervalMs)
  let leftoverBytes = 0
  session.on('stream', (stream) => {
    stream.on('close', () => {
      leftoverBytes += stream.writableLength
      // Calls in progress continue.
      if (leftoverBytes > leftoverBytesMax && !session.closed) session.close()
    })
  })
  session.on('error', (error) => options.logger.debug({ error }, 'An HTTP/2 connection of a client broke off.'))
}
