/**
 * The TLS port for clients, over HTTP/2 and HTTP/1.1: the Connect API (Connect, gRPC, gRPC-Web) with gRPC's health
 * service, `/trail/`, `/healthz`, `/readyz`, `/findings`, `/metrics`, and the page for people at `/`.
 *
 * Anybody may connect, and no client is trusted. Every request is bounded in size and number before it is read, and no
 * error leaves the handler of its request. Web pages of any origin may read (`Access-Control-Allow-Origin: *`), because
 * no request carries credentials that a browser adds by itself.
 */
import { type IncomingMessage, type ServerResponse } from 'node:http'
import {
  constants,
  createSecureServer,
  type Http2SecureServer,
  type Http2ServerRequest,
  type Http2ServerResponse,
  type ServerHttp2Session,
} from 'node:http2'
import { type Socket } from 'node:net'
import { Code, ConnectError, cors, createConnectRouter, createContextValues } from '@connectrpc/connect'
import { universalRequestFromNodeRequest, universalResponseToNodeResponse } from '@connectrpc/connect-node'
import { type UniversalHandler, type UniversalServerRequest } from '@connectrpc/connect/protocol'
import {
  CipherlogService,
  envelopeContentType,
  groupHeader,
  Health,
  proposeStreamPath,
  witnessedHeader,
} from '@cipherlog/api'
import { errorCode, type Logger } from '@cipherlog/core'
import { type NodeApi } from '../../node-api.ts'
import { AnswerBudget, UnreadAnswer, unreadAnswerKey, type AnswerLimits } from './answer-budget.ts'
import { createApiService, createPropose } from './api-service.ts'
import { askedNode, type NodeOfGroup } from './route-group.ts'
import { type Address } from '../config/config.ts'
import { type CeremonyFiles } from './ceremony-files.ts'
import { boundDeadlines } from './deadlines.ts'
import { FairBound } from './fair-limiter.ts'
import { createHealthService } from './health-service.ts'
import { endWhenGone, pingIntervalMs } from '../net/keepalive.ts'
import { listen } from '../net/listen.ts'
import { type Metrics } from '../telemetry/metrics.ts'
import { isPageFile, pageResponse } from './page.ts'
import { oneAtATime } from './pipelining.ts'
import { serveProposals } from './propose-call.ts'
import { RequestBudget, UndecodedBytes, undecodedBytesKey } from './request-budget.ts'
import { apiTlsOptions, type TlsIdentity } from '../net/tls.ts'
import { chunkBytes, trailResponse, type TrailResponse } from './trail-http.ts'
import { type TrailOfLog } from './trail-of-log.ts'

/** A full bundle with all its bodies is below 9.1 MiB. */
const messageBytesMax = 10_485_760
/**
 * Bound for requests and answers in JSON. Base64 is slow: a full bundle as JSON would block this node for more than a
 * second. 256 commands with small values fit.
 */
const jsonMessageBytesMax = 262_144
/** Longer than the longest wait for a receipt. A client may set a shorter deadline. Streams have no limit. */
const unaryMsMax = 60_000
const connectionsMax = 1024
/** Calls at once on one HTTP/2 connection. */
const callsPerConnectionMax = 256
/** Calls in progress, watches included. Each takes about 40 KB from its beginning. */
const callsMax = 8192
/**
 * HTTP/2 flow-control window of a stream and of a connection: the bytes that a client may send before they are read.
 */
const windowBytes = 1_048_576
/**
 * Answers are written in pieces, since Node counts the bytes that were written but not yet sent against the
 * connection's memory.
 */
const pieceBytes = 65_536
/** Above this size Node refuses every new call of a connection. One piece for each call takes half of it. */
const connectionMbMax = 32
/**
 * Node never stops counting the unsent bytes of an answer that broke off. Above this number the client must connect
 * anew.
 */
const leftoverBytesMax = 8_388_608
/** Requests in memory over all connections. */
const requestBytesMax = 268_435_456
/** Unread answers in memory. A connection may hold a piece of the trail for each of its calls, or seven full leaves. */
const answerLimits: AnswerLimits = { bytesMax: 268_435_456, connectionBytesMax: 67_108_864 }
/** How long streams may take to end when the server closes. */
const closeMsMax = 2_000

const plainPaths: ReadonlySet<string> = new Set(['/healthz', '/readyz', '/findings', '/metrics'])
/** By kind of call and HTTP method. */
const contentTypeWanted = {
  post: 'the header content-type names no format of this call; for JSON: curl -H "content-type: application/json"\n',
  stream: 'the header content-type names no format of a stream, such as application/connect+json or application/grpc\n',
  get: 'add ?connect=v1&encoding=json&message={} to the URL, or ask by POST with the header content-type\n',
} as const

type Request = IncomingMessage | Http2ServerRequest
type Response = (ServerResponse | Http2ServerResponse) & {
  // The two classes declare these methods with incompatible overloads.
  writeHead(status: number, headers: Readonly<Record<string, string>>): unknown
  write(chunk: Uint8Array): boolean
  end(text?: string): unknown
}

export interface ApiServerOptions {
  readonly node: NodeApi
  /** The groups that this node has, in a cluster with many logs. */
  readonly nodeOfGroup?: NodeOfGroup
  /** Without it only the present log has URLs. */
  readonly trailOfLog?: TrailOfLog
  readonly ceremonies?: CeremonyFiles
  /** What `/findings` tells of the configuration. */
  readonly settings?: Readonly<Record<string, number>>
  readonly metrics: Metrics
  readonly listen: Address
  /** One certificate for each type of key. TLS picks one that the client supports. */
  readonly tls: readonly TlsIdentity[]
  readonly logger: Logger
  readonly connectionsMax?: number
  readonly callsMax?: number
  readonly requestBytesMax?: number
  readonly answerLimits?: AnswerLimits
  readonly closeMsMax?: number
  readonly pingIntervalMs?: number
}

export interface ApiServer {
  /** Listens, and returns the bound address. @throws CipherlogError `ERR_LISTEN_*` */
  start(): Promise<Address>
  /** Uses these certificates for new connections. */
  setTls(identities: readonly TlsIdentity[]): void
  /**
   * Accepts no more connections, ends the streams, waits a short time for calls in progress, and then cuts the rest.
   */
  close(): Promise<void>
}

export function createApiServer(options: ApiServerOptions): ApiServer {
  const { node, nodeOfGroup, ceremonies, metrics, logger } = options
  const draining = new AbortController()
  const budget = new RequestBudget(options.requestBytesMax ?? requestBytesMax)
  const answers = new AnswerBudget(options.answerLimits ?? answerLimits)
  const propose = createPropose({ node, budget, logger })
  const handlers = rpcHandlers(messageBytesMax)
  const jsonHandlers = rpcHandlers(jsonMessageBytesMax)
  const connections = new FairBound<Socket>(options.connectionsMax ?? connectionsMax)
  const calls = new FairBound<Socket | ServerHttp2Session>(options.callsMax ?? callsMax)
  const server: Http2SecureServer = createSecureServer({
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
  server.on('session', onSession)
  server.on('tlsClientError', (error) => logger.debug({ error }, 'A TLS handshake of a client failed.'))
  server.on('request', oneAtATime(onRequest))

  function onRequest(request: Request, response: Response): void {
    request.on('error', (error) => logger.debug({ error }, 'A request of a client broke off.'))
    response.on('error', (error: Error) => logger.debug({ error }, 'A response to a client broke off.'))
    const connection = connectionOf(request)
    if (connection === undefined || connection.destroyed) return
    calls.take(connection, request.socket.remoteAddress)
    response.on('close', () => calls.give(connection))
    handle(request, response).catch((error: unknown) => {
      if (isOver(response) || ConnectError.from(error).code === Code.Aborted) return
      logger.error({ error, path: request.url }, 'A request failed because of a fault of this node.')
      if (response.headersSent) response.destroy()
      else reply(request, response, 500, 'text/plain', 'internal error\n')
    })
  }

  function rpcHandlers(bytesMax: number): ReadonlyMap<string, UniversalHandler> {
    const router = createConnectRouter({
      readMaxBytes: bytesMax,
      // Newer clients may send fields that this version does not know. They are dropped: one message could hold
      // millions of them, each an object of its own.
      binaryOptions: { readUnknownFields: false },
      // JSON is often written by hand, and a misspelt field must not be ignored.
      jsonOptions: { ignoreUnknownFields: false },
      // Sealed content does not compress, and a compressed request could expand to any size.
      acceptCompression: [],
    })
    const service = createApiService({
      node,
      nodeOfGroup,
      propose,
      answerBytesMax: bytesMax,
      draining: draining.signal,
      logger,
    })
    router.service(CipherlogService, service)
    router.service(
      Health,
      createHealthService(() => node.ready(), draining.signal),
    )
    return new Map(router.handlers.map((handler) => [handler.requestPath, handler]))
  }

  function onSession(session: ServerHttp2Session): void {
    session.setLocalWindowSize(windowBytes)
    endWhenGone(session, options.pingIntervalMs)
    let leftoverBytes = 0
    session.on('stream', (stream) => {
      stream.on('close', () => {
        leftoverBytes += stream.writableLength
        // Calls in progress go on.
        if (leftoverBytes > leftoverBytesMax && !session.closed) session.close()
      })
    })
    session.on('error', (error) => logger.debug({ error }, 'An HTTP/2 connection of a client broke off.'))
  }

  async function handle(request: Request, response: Response): Promise<void> {
    const path = request.url?.split('?', 1)[0] ?? ''
    response.setHeader('access-control-allow-origin', '*')
    response.setHeader('access-control-expose-headers', [...cors.exposedHeaders, 'content-range', 'retry-after'].join())
    response.setHeader('x-content-type-options', 'nosniff')
    if (request.method === 'OPTIONS') {
      response.writeHead(204, {
        'access-control-allow-methods': [...cors.allowedMethods, 'HEAD'].join(),
        'access-control-allow-headers': [...cors.allowedHeaders, 'range', groupHeader, witnessedHeader].join(),
        'access-control-max-age': '7200',
      })
      response.end()
      return
    }
    if (path === proposeStreamPath && 'stream' in request && isPlainCall(request)) {
      response.writeHead(200, { 'content-type': envelopeContentType })
      const group = groupOf(request)
      serveProposals(request.stream, {
        // A group that is not here is an answer to each proposal.
        propose: async (proposal) => propose(proposal, askedNode(group, node, nodeOfGroup)),
        messageBytesMax,
        budget,
        draining: draining.signal,
      })
      return
    }
    const rpc = handlers.get(path)
    if (rpc !== undefined) return handleRpc(rpc, request, response)
    const ceremony = ceremonies?.answer(request.method, path, request)
    if (ceremony !== undefined) return deliver(await ceremony, request, response)
    const isTrail = path.startsWith('/trail/')
    if (!isTrail && !plainPaths.has(path) && !isPageFile(path)) {
      // gRPC and Connect take 404, and no other status, for a call that is not implemented.
      reply(request, response, 404, 'text/plain', 'not found; the API is cipherlog.v1.CipherlogService\n')
      return
    }
    if (request.method !== 'GET' && request.method !== 'HEAD') {
      response.setHeader('allow', 'GET, HEAD, OPTIONS')
      reply(request, response, 405, 'text/plain', 'use GET\n')
      return
    }
    if (isTrail) return handleTrail(path.slice('/trail/'.length), request, response)
    if (isPageFile(path)) return deliver(await pageResponse(path, request.headers['if-none-match']), request, response)
    switch (path) {
      case '/healthz':
        reply(request, response, 200, 'text/plain', 'ok\n')
        return
      case '/readyz': {
        const readiness = node.ready()
        reply(request, response, readiness.ok ? 200 : 503, 'application/json', JSON.stringify(readiness))
        return
      }
      case '/findings': {
        const answer = { peerId: node.status().peerId, findings: node.findings?.() ?? [], settings: options.settings }
        reply(request, response, 200, 'application/json', JSON.stringify(answer))
        return
      }
      case '/metrics':
        reply(request, response, 200, metrics.registry.contentType, await metrics.registry.metrics())
    }
  }

  async function handleRpc(rpc: UniversalHandler, request: Request, response: Response): Promise<void> {
    const host = 'authority' in request ? request.authority : request.headers.host
    if (!URL.canParse(`https://${host}`)) {
      reply(request, response, 400, 'text/plain', 'the Host header is not a host\n')
      return
    }
    const isUnary = rpc.method.methodKind === 'unary'
    boundDeadlines(request.headers, isUnary ? unaryMsMax : undefined)
    // Ends unary calls that are idle. HTTP/1.1 has Node's own limits, and streams may be quiet for hours.
    if ('stream' in request && isUnary) {
      request.stream.setTimeout(unaryMsMax, () => request.stream.close(constants.NGHTTP2_CANCEL))
    }
    const undecoded = new UndecodedBytes(budget)
    response.on('close', () => undecoded.settle())
    const unread = unreadAnswer(request, response)
    const contextValues = createContextValues().set(undecodedBytesKey, undecoded).set(unreadAnswerKey, unread)
    // An answer may be meant for one reader only, and the newest state changes. Answers to a POST are never cached.
    if (request.method === 'GET') response.setHeader('cache-control', 'no-store')
    const universal = universalRequestFromNodeRequest(request, response, undefined, contextValues)
    const body = undecoded.count(universal.body as AsyncIterable<Uint8Array>)
    const handler = isBinary(universal) ? rpc : jsonHandlers.get(rpc.requestPath)!
    const answer = await handler({ ...universal, body })
    if (answer.status === 415) {
      const wanted = request.method === 'GET' ? 'get' : isUnary ? 'post' : 'stream'
      response.setHeader('accept-post', 'application/json, application/proto, application/grpc, application/grpc-web')
      reply(request, response, 415, 'text/plain', contentTypeWanted[wanted])
      return
    }
    // Answers to proposals are small, and there are too many to split each into pieces.
    const isSmall = rpc.method.methodKind === 'bidi_streaming'
    const pieces = isSmall || answer.body === undefined ? answer.body : inPieces(answer.body, unread)
    // Rejects if the response breaks off. Over HTTP/1.1 it never resolves, so no statement may follow it.
    await universalResponseToNodeResponse({ ...answer, body: pieces }, response)
  }

  async function handleTrail(path: string, request: Request, response: Response): Promise<void> {
    const group = groupOf(request)
    const asked = group === undefined ? node : nodeOfGroup?.(group)
    if (asked === undefined) {
      reply(request, response, 404, 'text/plain', 'this replica has no such group; ask a member of the group\n')
      return
    }
    // Ranges are for GET alone (RFC 9110 §14.2).
    const range = request.method === 'GET' ? request.headers.range : undefined
    await deliver(await trailResponse(asked, options.trailOfLog ?? (() => undefined), path, range), request, response)
  }

  async function deliver(
    { status, headers, body }: TrailResponse,
    request: Request,
    response: Response,
  ): Promise<void> {
    if (isOver(response)) return
    const unread = unreadAnswer(request, response)
    try {
      unread.hold(Math.min(chunkBytes, Number(headers['content-length'] ?? 0)))
    } catch (error) {
      if (errorCode(error) !== 'ERR_BUSY') throw error
      response.setHeader('retry-after', '1')
      reply(request, response, 503, 'text/plain', 'too many answers wait unread on this connection\n')
      return
    }
    response.writeHead(status, headers)
    if (request.method !== 'HEAD') {
      for await (const chunk of inPieces(body, unread)) {
        if (isOver(response)) return
        if (!response.write(chunk)) await drained(response)
      }
    }
    response.end()
  }

  function unreadAnswer(request: Request, response: Response): UnreadAnswer {
    const unread =
      'stream' in request
        ? new UnreadAnswer(answers, connectionOf(request) ?? request, () =>
            request.stream.close(constants.NGHTTP2_CANCEL),
          )
        : new UnreadAnswer(answers, request.socket, () => response.destroy())
    response.on('close', () => unread.end())
    return unread
  }

  return {
    start: () => listen(server, options.listen),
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

/** The client has gone, or its connection was cut. HTTP/2 responses do not report this themselves. */
function isOver(response: Response): boolean {
  return 'stream' in response ? response.stream.destroyed : response.destroyed
}

/** Undefined if it has closed. */
function connectionOf(request: Request): Socket | ServerHttp2Session | undefined {
  return 'stream' in request ? (request.stream.session as ServerHttp2Session | undefined) : request.socket
}

/** The group whose log the request is about; undefined: the root log. */
function groupOf({ headers }: Request): string | undefined {
  return headers[groupHeader]?.toString()
}

/** Whether the request is a binary Connect stream without compression and without a deadline. */
function isPlainCall({ method, headers }: Http2ServerRequest): boolean {
  const hasOption = headers['connect-content-encoding'] !== undefined || headers['connect-timeout-ms'] !== undefined
  return method === 'POST' && headers['content-type'] === envelopeContentType && !hasOption
}

/** Any content type that is not known to be binary is treated as JSON. */
function isBinary({ method, url, header }: UniversalServerRequest): boolean {
  if (method === 'GET') return new URL(url).searchParams.get('encoding') === 'proto'
  return /^application\/(proto|connect\+proto|grpc(-web)?(\+proto)?)$/i.test(header.get('content-type') ?? '')
}

function reply(request: Request, response: Response, status: number, contentType: string, text: string): void {
  response.writeHead(status, { 'content-type': contentType, 'cache-control': 'no-cache' })
  response.end(request.method === 'HEAD' ? undefined : text)
}

async function* inPieces(body: AsyncIterable<Uint8Array>, unread: UnreadAnswer): AsyncGenerator<Uint8Array> {
  for await (const bytes of body) {
    for (let at = 0; at < bytes.length; at += pieceBytes) {
      yield bytes.subarray(at, at + pieceBytes)
      unread.progress()
    }
  }
}

/** Resolves once `response` accepts more bytes, or has ended. */
function drained(response: Response): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      response.off('drain', done)
      response.off('close', done)
      resolve()
    }
    response.on('drain', done)
    response.on('close', done)
  })
}
