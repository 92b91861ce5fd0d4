/**
 * The routes of the port for clients: the Connect API (Connect, gRPC, gRPC-Web) with gRPC's health service, `/trail/`,
 * `/ceremony/`, `/healthz`, `/readyz`, `/findings`, `/metrics`, `/history`, `/namespaces`, and the web page at `/`.
 *
 * Every request is bounded in size before it is read. Web pages of any origin may read
 * (`Access-Control-Allow-Origin: *`), because no request carries credentials that a browser adds by itself. Only pages of
 * the allowed origins may propose.
 */
import { constants, type Http2ServerRequest } from 'node:http2'
import { cors, createConnectRouter, createContextValues } from '@connectrpc/connect'
import { universalRequestFromNodeRequest, universalResponseToNodeResponse } from '@connectrpc/connect-node'
import type { UniversalHandler, UniversalServerRequest } from '@connectrpc/connect/protocol'
import { errorToJson } from '@connectrpc/connect/protocol-connect'
import {
  CipherlogService,
  envelopeContentType,
  followedHeader,
  groupHeader,
  Health,
  proposeStreamPath,
  readProposeRequest,
  readValuesRequest,
  replicaHeader,
  toConnectError,
  valuesStreamPath,
  witnessedHeader,
  writeProposeResponse,
  writeValuesResponse,
} from '@cipherlog/api'
import { RefusedError, type Logger } from '@cipherlog/core'
import type { NodeApi } from '../../node-api.ts'
import type { Address } from '../config/config.ts'
import type { Forwarder } from './forwarding/forwarder.ts'
import { serveTunnel } from './forwarding/tunnel.ts'
import type { Metrics } from '../telemetry/metrics.ts'
import { AnswerBudget, unreadAnswerKey, type AnswerLimits } from './answer-budget.ts'
import { createApiService, createPropose, type Propose } from './api-service.ts'
import type { CeremonyFiles } from './ceremony-files.ts'
import { boundDeadlines } from './deadlines.ts'
import { serveDirectly } from './direct-stream.ts'
import { inPieces, reply, sendFile, unreadAnswer, type Request, type Response } from './exchange.ts'
import { createHealthService } from './health-service.ts'
import { isPageFile, pageResponse } from './page.ts'
import { proposalsCall } from './propose-stream.ts'
import { RequestBudget, UndecodedBytes, undecodedBytesKey } from './request-budget.ts'
import { routeToGroup, witnessedNode, type NodeOfGroup } from './route-group.ts'
import { jsonResponse, trailResponse } from './trail-http.ts'
import type { TrailOfLog } from './trail-of-log.ts'
import { valuesCall, valuesRequestBytesMax } from './values-stream.ts'
import { isWatch, refuseWatch } from './watch-refusal.ts'

/** A full bundle with all its bodies is below 9.1 MiB. */
const messageBytesMax = 10_485_760
/**
 * Bound for requests and answers in JSON. Base64 is slow: a full bundle as JSON would block this node for more than a
 * second. 256 commands with small values fit.
 */
const jsonMessageBytesMax = 262_144
/** Longer than the longest wait for a receipt. A client may set a shorter deadline. Streams have no limit. */
const unaryMsMax = 60_000
/** Requests in memory over all connections. Reads on streams have a separate budget of the same size. */
const requestBytesMax = 268_435_456
/** Unread answers in memory. A connection may hold a piece of the trail for each of its calls, or seven full leaves. */
const answerLimits: AnswerLimits = { bytesMax: 268_435_456, connectionBytesMax: 67_108_864 }

const proposalPaths: ReadonlySet<string> = new Set([`/${CipherlogService.typeName}/Propose`, proposeStreamPath])
const exposedHeaders = [...cors.exposedHeaders, 'content-range', 'retry-after', followedHeader].join()
const monitoringPaths: ReadonlySet<string> = new Set(['/healthz', '/readyz', '/findings', '/metrics'])
/** The texts of status 415, by kind of call and HTTP method. */
const contentTypeHints = {
  post: 'the header content-type names no format of this call; for JSON: curl -H "content-type: application/json"\n',
  stream: 'the header content-type names no format of a stream, such as application/connect+json or application/grpc\n',
  get: 'add ?connect=v1&encoding=json&message={} to the URL, or ask by POST with the header content-type\n',
} as const

export interface RoutesOptions {
  /** Serves the root log. */
  readonly node: NodeApi
  /** Finds the groups of this node, in a cluster with many logs. */
  readonly nodeOfGroup?: NodeOfGroup
  /** Without it, only the current log has URLs. */
  readonly trailOfLog?: TrailOfLog
  readonly ceremonies?: CeremonyFiles
  /** Without it, this node answers every request itself. */
  readonly forwarding?: { readonly selfId: string; readonly forwarder: Forwarder; readonly ownApi: () => Address }
  /** The JSON answers of `/history` and `/namespaces`, by path. */
  readonly statistics?: ReadonlyMap<string, () => object>
  /** The settings that `/findings` reports. */
  readonly settings?: Readonly<Record<string, number>>
  /** The origins of web pages that may propose. A reload can change them. Default: all. */
  readonly allowedOrigins?: () => readonly string[] | undefined
  readonly metrics: Metrics
  readonly logger: Logger
  readonly requestBytesMax?: number
  readonly answerLimits?: AnswerLimits
}

export class Routes {
  readonly #options: RoutesOptions
  readonly #draining: AbortSignal
  readonly #requests: RequestBudget
  /** A small read counts for much and may wait long for a quorum, so it must not take the budget of proposals. */
  readonly #reads: RequestBudget
  readonly #answers: AnswerBudget
  readonly #propose: Propose
  /** The handlers of RPCs by path. Those for JSON have a lower size limit. */
  readonly #binaryHandlers: ReadonlyMap<string, UniversalHandler>
  readonly #jsonHandlers: ReadonlyMap<string, UniversalHandler>

  /** @param draining - aborted when the host stops: streams then end. */
  constructor(options: RoutesOptions, draining: AbortSignal) {
    this.#options = options
    this.#draining = draining
    this.#requests = new RequestBudget(options.requestBytesMax ?? requestBytesMax)
    this.#reads = new RequestBudget(options.requestBytesMax ?? requestBytesMax)
    this.#answers = new AnswerBudget(options.answerLimits ?? answerLimits)
    this.#propose = createPropose({ node: options.node, budget: this.#requests, logger: options.logger })
    this.#binaryHandlers = this.#rpcHandlers(messageBytesMax)
    this.#jsonHandlers = this.#rpcHandlers(jsonMessageBytesMax)
  }

  /** @param isCrowded - the remaining room of the node is kept for other calls than this client's watches. */
  async handle(request: Request, response: Response, isCrowded: boolean): Promise<void> {
    const path = request.url?.split('?', 1)[0] ?? ''
    response.setHeader('access-control-allow-origin', '*')
    response.setHeader('access-control-expose-headers', exposedHeaders)
    response.setHeader('x-content-type-options', 'nosniff')
    if (request.method === 'OPTIONS') return answerPreflight(response)
    if (isCrowded && isWatch(request)) return refuseWatch(request, response)
    const { origin } = request.headers
    if (origin !== undefined && proposalPaths.has(path)) {
      const allowed = this.#options.allowedOrigins?.() ?? ['*']
      if (!allowed.includes(origin) && !allowed.includes('*')) {
        return refuseOrigin(origin, request, response, this.#options.metrics)
      }
    }
    const { forwarding } = this.#options
    if (forwarding !== undefined) {
      const replica = request.headers[replicaHeader]?.toString() ?? forwarding.selfId
      if (replica !== forwarding.selfId) return forwarding.forwarder.forward(replica, request, response)
      if (request.method === 'CONNECT') return serveTunnel(request, response, forwarding.ownApi())
    }
    if ('stream' in request && isPlainCall(request)) {
      if (path === proposeStreamPath) return this.#handleProposals(request, response)
      if (path === valuesStreamPath) return this.#handleValues(request, response)
    }
    const rpc = this.#binaryHandlers.get(path)
    if (rpc !== undefined) return this.#handleRpc(rpc, request, response)
    const ceremony = this.#options.ceremonies?.answer(request.method, path, request)
    if (ceremony !== undefined) return sendFile(this.#answers, await ceremony, request, response)
    const isTrail = path.startsWith('/trail/')
    const statistics = this.#options.statistics?.get(path)
    if (!isTrail && statistics === undefined && !monitoringPaths.has(path) && !isPageFile(path)) {
      // gRPC and Connect take 404, and no other status, for a call that is not implemented.
      reply(request, response, 404, 'text/plain', 'not found; the API is cipherlog.v1.CipherlogService\n')
      return
    }
    if (request.method !== 'GET' && request.method !== 'HEAD') {
      response.setHeader('allow', 'GET, HEAD, OPTIONS')
      reply(request, response, 405, 'text/plain', 'use GET\n')
      return
    }
    if (isTrail) return this.#handleTrail(path.slice('/trail/'.length), request, response)
    if (statistics !== undefined) return sendFile(this.#answers, jsonResponse(statistics()), request, response)
    if (isPageFile(path))
      return sendFile(this.#answers, await pageResponse(path, request.headers['if-none-match']), request, response)
    return this.#handleMonitoring(path, request, response)
  }

  #handleProposals(request: Http2ServerRequest, response: Response): void {
    const { node, nodeOfGroup } = this.#options
    response.writeHead(200, { 'content-type': envelopeContentType })
    const group = groupOf(request)
    serveDirectly(request.stream, {
      // If the group is not here, the stream stays open and each proposal gets the error.
      call: proposalsCall((proposal) => this.#propose(proposal, routeToGroup(group, node, nodeOfGroup))),
      decode: readProposeRequest,
      encode: writeProposeResponse,
      messageBytesMax,
      budget: this.#requests,
      draining: this.#draining,
    })
  }

  #handleValues(request: Http2ServerRequest, response: Response): void {
    const { node, nodeOfGroup, logger } = this.#options
    response.writeHead(200, { 'content-type': envelopeContentType })
    const [budget, unread] = [this.#reads, unreadAnswer(this.#answers, request, response)]
    const nodeFor = (group = groupOf(request)): NodeApi => {
      const target = routeToGroup(group, node, nodeOfGroup)
      return request.headers[witnessedHeader] === undefined ? target : witnessedNode(target)
    }
    serveDirectly(request.stream, {
      call: valuesCall({ nodeFor, budget, unread, answerBytesMax: messageBytesMax, logger }),
      decode: readValuesRequest,
      encode: writeValuesResponse,
      messageBytesMax: valuesRequestBytesMax,
      budget,
      draining: this.#draining,
      onProgress: () => unread.progress(),
    })
  }

  async #handleRpc(rpc: UniversalHandler, request: Request, response: Response): Promise<void> {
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
    // nginx would hold back the messages of a stream until its buffer is full.
    if (!isUnary) response.setHeader('x-accel-buffering', 'no')
    const undecoded = new UndecodedBytes(this.#requests)
    response.on('close', () => undecoded.settle())
    const unread = unreadAnswer(this.#answers, request, response)
    const contextValues = createContextValues().set(undecodedBytesKey, undecoded).set(unreadAnswerKey, unread)
    // An answer may be meant for one reader only, and the newest state changes. Answers to a POST are never cached.
    if (request.method === 'GET') response.setHeader('cache-control', 'no-store')
    const universal = universalRequestFromNodeRequest(request, response, undefined, contextValues)
    const body = undecoded.count(universal.body as AsyncIterable<Uint8Array>)
    const handler = isBinary(universal) ? rpc : this.#jsonHandlers.get(rpc.requestPath)!
    const answer = await handler({ ...universal, body })
    if (answer.status === 415) {
      const wanted = request.method === 'GET' ? 'get' : isUnary ? 'post' : 'stream'
      response.setHeader('accept-post', 'application/json, application/proto, application/grpc, application/grpc-web')
      reply(request, response, 415, 'text/plain', contentTypeHints[wanted])
      return
    }
    // Answers to proposals are small, and there are too many to split each into pieces.
    const isSmall = rpc.requestPath === proposeStreamPath
    const pieces = isSmall || answer.body === undefined ? answer.body : inPieces(answer.body, unread)
    // Rejects if the response breaks off. Over HTTP/1.1 it never resolves, so no statement may follow it.
    await universalResponseToNodeResponse({ ...answer, body: pieces }, response)
  }

  async #handleTrail(path: string, request: Request, response: Response): Promise<void> {
    const { node, nodeOfGroup, trailOfLog = () => undefined } = this.#options
    const group = groupOf(request)
    const target = group === undefined ? node : nodeOfGroup?.(group)
    if (target === undefined) {
      reply(request, response, 404, 'text/plain', 'this replica has no such group; ask a member of the group\n')
      return
    }
    // Ranges are for GET alone (RFC 9110 §14.2).
    const range = request.method === 'GET' ? request.headers.range : undefined
    await sendFile(this.#answers, await trailResponse(target, trailOfLog, path, range), request, response)
  }

  async #handleMonitoring(path: string, request: Request, response: Response): Promise<void> {
    const { node, settings, metrics } = this.#options
    switch (path) {
      case '/healthz':
        reply(request, response, 200, 'text/plain', 'ok\n')
        return
      case '/readyz': {
        const readiness =
          (request.url?.endsWith('?whole') === true ? node.readyForRollout?.() : undefined) ?? node.ready()
        reply(request, response, readiness.ok ? 200 : 503, 'application/json', JSON.stringify(readiness))
        return
      }
      case '/findings': {
        const answer = {
          peerId: node.status().peerId,
          findings: node.findings?.() ?? [],
          settings,
          trails: node.trails?.(),
        }
        reply(request, response, 200, 'application/json', JSON.stringify(answer))
        return
      }
      case '/metrics':
        reply(request, response, 200, metrics.registry.contentType, await metrics.registry.metrics())
    }
  }

  #rpcHandlers(bytesMax: number): ReadonlyMap<string, UniversalHandler> {
    const { node, nodeOfGroup, logger } = this.#options
    const draining = this.#draining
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
      propose: this.#propose,
      readBudget: this.#reads,
      answerBytesMax: bytesMax,
      draining,
      logger,
    })
    router.service(CipherlogService, service)
    // Replaces the handler for the same path with one that has the size limit of the direct stream.
    router.rpc(CipherlogService.method.getValuesStream, service.getValuesStream, {
      readMaxBytes: Math.min(bytesMax, valuesRequestBytesMax),
    })
    router.service(
      Health,
      createHealthService(() => node.ready(), draining),
    )
    return new Map(router.handlers.map((handler) => [handler.requestPath, handler]))
  }
}

/** The node refuses the request itself, and not its preflight, because a page cannot learn why a preflight has failed. */
function refuseOrigin(origin: string, request: Request, response: Response, metrics: Metrics): void {
  const message = `Pages of ${origin.slice(0, 200)} may not write to this node; add the origin to allowed_origins in its configuration.`
  const refused = new RefusedError('ERR_ORIGIN', message)
  metrics.proposalsRefused.inc({ code: refused.code })
  const error = toConnectError(refused)
  reply(request, response, 403, 'application/json', JSON.stringify(errorToJson(error, undefined)))
}

function answerPreflight(response: Response): void {
  response.writeHead(204, {
    'access-control-allow-methods': [...cors.allowedMethods, 'HEAD'].join(),
    'access-control-allow-headers': [
      ...cors.allowedHeaders,
      'range',
      'traceparent',
      groupHeader,
      replicaHeader,
      witnessedHeader,
    ].join(),
    'access-control-max-age': '7200',
  })
  response.end()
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
