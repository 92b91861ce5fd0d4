/**
 * The agent: plain HTTP and JSON in front of the SDK, for programs in other languages (docs/coding/agent.md).
 *
 * Invariants: a body is read only after the token, the route and the announced length have passed. A write is never
 * cancelled because its caller has left.
 */
import { hash, timingSafeEqual } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import type { Duplex } from 'node:stream'
import type { Cipherlog, ConnectOptions } from '@cipherlog/client'
import { toStrictJson } from '@cipherlog/common/exact-json'
import { toJson } from '@cipherlog/common/printable-json'
import { CipherlogError, errorCode } from '@cipherlog/core'
import { DigestCheck } from './content-digest.ts'
import { afterRestore, failureOf, RequestError } from './errors.ts'
import { OutOfRoom, type MemoryGuard } from './memory-guard.ts'
import { routes } from './openapi.ts'
import {
  announcedBytes,
  bodyOf,
  checked,
  checkFileSize,
  chunksOf,
  decoded,
  endAfterRequest,
  mediaTypeOf,
  mediaTypes,
  parsedBytesOf,
  queryOf,
  valueOf,
} from './request.ts'
import {
  anyValue,
  fileBody,
  requestHeaders,
  type Answer,
  type HeaderName,
  type Route,
  type ServerEvent,
  type Streamed,
} from './route.ts'
import type { ViewProcess } from './sql/view-process.ts'

/** The bodies of all calls in progress. The SDK holds a few copies of each. */
const heldBytesMax = 32 * 2 ** 20
/** An upload holds two parts of its file at a time. */
const uploadBytes = 2 ** 20
/** The copies that sealing, or opening and answering, makes of a value. */
const copies = 4
const connectionsMax = 2048
/** A connection to a node carries 256 calls, and others must still find room. */
const watchesMax = 128
/** When memory is short, a caller that has left its answer unread for this long loses it. */
const unreadMsMax = 1000
const sweepMs = 50
/** The HTML standard advises a comment about this often, against proxies and clients that end idle streams. */
const commentMs = 15_000
/** The id of an event names a position in each group. */
const headerBytesMax = 64 * 1024

export interface AgentOptions {
  /** Is called at the start, and again after a restore of the cluster. */
  readonly connect: (options: Pick<ConnectOptions, 'admitValue'>) => Promise<Cipherlog>
  readonly memory: Pick<MemoryGuard, 'hasRoom'>
  readonly sql?: ViewProcess | undefined
  /** If set, each request must show it. */
  readonly token?: string | undefined
  /** Receives internal errors, of which callers learn nothing. */
  readonly onError: (error: unknown) => void
}

const patterns = routes.map((route) => {
  const path = route.path.replace('.', '\\.').replace('{namespace}', '([^/]+)').replace('{name}', '(.+)')
  return { route, pattern: new RegExp(`^${path}$`) }
})
/** With the two standard headers that restrict a write, and that no call takes. */
const headerNames = [...Object.keys(requestHeaders), 'if-unmodified-since', 'content-range']
const digestOf = (text: string): Buffer => hash('sha256', text, 'buffer')

const isHead = ({ req }: ServerResponse): boolean => req.method === 'HEAD'

function requireRoom({ memory }: AgentOptions, bytes = 0): void {
  if (!memory.hasRoom(bytes)) throw new OutOfRoom()
}

const connect = (options: AgentOptions) =>
  options.connect({ admitValue: (bytes) => requireRoom(options, copies * bytes) })

export class Agent {
  /** It does not listen yet. */
  readonly server: Server
  readonly #options: AgentOptions
  readonly #token: Buffer | undefined
  readonly #watches = new Map<ServerResponse, AbortController>()
  /** The answers to reads that are being sent, each with the time from which it may be cut off. */
  readonly #sending = new Map<ServerResponse, number>()
  #sweeping: NodeJS.Timeout | undefined
  #log: Cipherlog
  #reconnecting: Promise<void> | undefined
  #heldBytes = 0
  #isStopping = false

  static async start(options: AgentOptions): Promise<Agent> {
    return new Agent(options, await connect(options))
  }

  private constructor(options: AgentOptions, log: Cipherlog) {
    this.#options = options
    this.#log = log
    this.#token = options.token === undefined ? undefined : digestOf(options.token)
    const serve = (request: IncomingMessage, response: ServerResponse): void => void this.#serve(request, response)
    this.server = createServer({ maxHeaderSize: headerBytesMax, requireHostHeader: false }, serve)
    // A client that reuses a connection just as it is closed cannot tell whether its write has arrived.
    this.server.keepAliveTimeout = 0
    // A file may take any time, so the readers of bodies have their own limits.
    this.server.requestTimeout = 0
    this.server.maxConnections = connectionsMax
    this.server.on('checkContinue', serve).on('clientError', refuseMalformed)
  }

  /** Ends the watches, and gives the other calls `graceMs` to finish. */
  async stop(graceMs: number): Promise<void> {
    this.#isStopping = true
    for (const watch of this.#watches.values()) watch.abort()
    const late = setTimeout(() => this.server.closeAllConnections(), graceMs)
    await new Promise((resolve) => this.server.close(resolve))
    clearTimeout(late)
    await this.#reconnecting
    await this.#log.close()
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    try {
      await this.#send(await this.#answer(request, response), request, response)
    } catch (thrown) {
      const { status, headers, error } = failureOf(thrown)
      if (status === 500) this.#options.onError(thrown)
      if (afterRestore.has(error.code)) await this.#reconnect()
      if (response.headersSent) response.end(`event: error\ndata: ${toJson({ error })}\n\n`)
      else this.#end(response, status, { ...headers, 'content-type': mediaTypes.json }, `${toJson({ error })}\n`)
    }
    if (this.#isStopping) request.socket.end()
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<Answer> {
    this.#checkToken(request)
    const [, path = '', queryText = ''] = /^([^?]*)\??(.*)$/s.exec(request.url!)!
    const { route, namespace, name } = routeOf(isHead(response) ? 'GET' : request.method!, path)
    const query = checked(route.query, queryOf(queryText), 'The query')
    const headers = headersOf(response, route)
    let bytes = 0
    const hold = (length: number): void => {
      requireRoom(this.#options)
      if (length <= bytes) return
      if (this.#heldBytes + length - bytes > heldBytesMax)
        throw new CipherlogError(
          'ERR_BUSY',
          `The agent has reached its limit of ${heldBytesMax} bytes for buffered bodies; try again.`,
        )
      this.#heldBytes += length - bytes
      bytes = length
    }
    try {
      hold(route.body === fileBody ? uploadBytes : announcedBytes(request))
      if (route.body === undefined) await requireNoBody(response, hold)
      const body = route.body && checked(route.body, await this.#readValue(response, route, hold), 'The body')
      const untilLeft = () => this.#untilLeft(response)
      return await route.handle({
        log: this.#log,
        sql: this.#options.sql,
        namespace,
        name,
        query,
        headers,
        body,
        isHead: isHead(response),
        untilLeft,
      })
    } finally {
      this.#heldBytes -= bytes
    }
  }

  async #readValue(response: ServerResponse, route: Route, hold: (length: number) => void): Promise<unknown> {
    const { req: request } = response
    const digests = new DigestCheck(request)
    if (route.body === fileBody) {
      checkFileSize(request)
      // `curl --upload-file` names no type.
      mediaTypeOf(request, [mediaTypes.bytes], mediaTypes.bytes)
      return chunksOf(response, digests)
    }
    const mediaType = mediaTypeOf(request, route.body === anyValue ? Object.values(mediaTypes) : [mediaTypes.json])
    if (request.headers.expect !== undefined) response.writeContinue()
    const body = await bodyOf(request, hold)
    digests.update(body).finish()
    requireRoom(this.#options, copies * body.length + (mediaType === mediaTypes.json ? parsedBytesOf(body) : 0))
    return valueOf(body, mediaType)
  }

  /** Cuts off the callers that do not read, while memory is short. The node keeps sending to a watch that nobody reads. */
  #sweep(): void {
    const now = performance.now()
    const unread = [...this.#sending].filter(([response, from]) => from <= now && response.writableLength > 0)
    if (unread.length > 0 && !this.#options.memory.hasRoom(heldBytesMax))
      for (const [response] of unread) response.destroy()
    this.#sweeping = this.#sending.size === 0 ? undefined : this.#sweeping!.refresh()
  }

  #checkToken({ headers }: IncomingMessage): void {
    if (this.#token === undefined) return
    const [, shown = ''] = /^bearer +(.*)$/i.exec(headers.authorization ?? '') ?? []
    if (timingSafeEqual(digestOf(shown), this.#token)) return
    const message = 'Send the header `Authorization: Bearer TOKEN`, with the token of this agent.'
    throw new RequestError(401, message, { 'www-authenticate': 'Bearer' })
  }

  #untilLeft(response: ServerResponse): AbortSignal {
    const known = this.#watches.get(response)
    if (known !== undefined) return known.signal
    if (response.closed) return AbortSignal.abort()
    if (this.#watches.size >= watchesMax)
      throw new CipherlogError(
        'ERR_BUSY',
        `An agent serves ${watchesMax} watches at a time; end one, or start another agent.`,
      )
    const watch = new AbortController()
    this.#watches.set(response, watch)
    response.once('close', () => {
      this.#watches.delete(response)
      watch.abort()
    })
    if (this.#isStopping) watch.abort()
    return watch.signal
  }

  async #send(answer: Answer, request: IncomingMessage, response: ServerResponse): Promise<void> {
    // The answer to a write must not look like a refusal.
    if ((request.method === 'GET' || 'isRead' in answer) && !response.closed) {
      requireRoom(this.#options)
      this.#sending.set(response, performance.now() + ('events' in answer || 'chunks' in answer ? 0 : unreadMsMax))
      response.once('close', () => this.#sending.delete(response))
      this.#sweeping ??= setTimeout(() => this.#sweep(), sweepMs).unref()
    }
    if ('events' in answer) return sendEvents(answer.events, response, this.#untilLeft(response))
    if ('chunks' in answer) return sendChunks(answer, response, this.#untilLeft(response))
    const value = 'json' in answer ? answer.json : answer.value
    const etag = answer.position !== undefined && { etag: `"${answer.position}"` }
    const end = (type: string, body: string | Uint8Array) =>
      this.#end(response, 200, { ...etag, 'content-type': type }, body)
    if (value instanceof Uint8Array) end(mediaTypes.bytes, value)
    else if (typeof value === 'string' && request.headers.accept?.startsWith(mediaTypes.text) === true)
      end(`${mediaTypes.text}; charset=utf-8`, value)
    else end(mediaTypes.json, `${toStrictJson(value)}\n`)
  }

  #end(response: ServerResponse, status: number, headers: Record<string, string>, body: string | Uint8Array): void {
    // A socket would keep the text, and a copy that no statistic counts, until the caller has read it.
    const bytes = typeof body === 'string' ? Buffer.from(body) : body
    endAfterRequest(response.writeHead(status, { ...headers, 'content-length': bytes.length }), bytes)
  }

  /** A caller can cause the same error by a position that it has made up, so the connection itself is asked first. */
  #reconnect(): Promise<void> {
    const replace = async (): Promise<void> => {
      const old = this.#log
      const code = await old.view.refresh().then(() => undefined, errorCode)
      if (!afterRestore.has(code) || this.#isStopping) return
      this.#log = await connect(this.#options)
      await old.close()
    }
    return (this.#reconnecting ??= replace()
      .catch(this.#options.onError)
      .finally(() => (this.#reconnecting = undefined)))
  }
}

function routeOf(method: string, path: string): { route: Route; namespace: string; name: string } {
  const allowed: string[] = []
  for (const { route, pattern } of patterns) {
    const [found, namespace = '', name = ''] = pattern.exec(path) ?? []
    if (found === undefined) continue
    if (route.method === method) return { route, namespace: decoded(namespace), name: decoded(name) }
    allowed.push(route.method)
  }
  if (allowed.length === 0) throw new RequestError(404, 'The agent has no such path. GET /v1/openapi.json lists them.')
  throw new RequestError(405, `This path takes ${allowed.join(' or ')}, not ${method}.`, {
    allow: allowed.join(', ').replace('GET', 'GET, HEAD'),
  })
}

/** A write whose condition or idempotency key were ignored would do harm, so such a header is refused. A read only warns. */
function headersOf(response: ServerResponse, route: Route): Partial<Record<HeaderName, string>> {
  const { req: request } = response
  const headers: Partial<Record<HeaderName, string>> = {}
  for (const name of headerNames) {
    const value = request.headers[name]
    if (typeof value !== 'string') continue
    const taken = route.headers?.find((each) => each === name)
    if (taken !== undefined) headers[taken] = value
    else if (route.method === 'GET') response.appendHeader('cipherlog-warning', `The header ${name} has no effect.`)
    else throw new RequestError(400, `This call does not take the header ${name}.`)
  }
  return headers
}

/** A partition in the body of a DELETE would be ignored, and another value deleted. Some clients always send an empty object. */
async function requireNoBody(response: ServerResponse, hold: (length: number) => void): Promise<void> {
  const { req: request } = response
  if (announcedBytes(request) === 0 && request.headers['transfer-encoding'] === undefined) return
  if (request.headers.expect !== undefined) response.writeContinue()
  if (['', '{}', 'null'].includes(new TextDecoder().decode(await bodyOf(request, hold)).trim())) return
  throw new RequestError(400, 'This call takes no body. Send its parameters in the query.')
}

/** The status waits for the first event, so that a wrong namespace or position is an ordinary error. */
async function sendEvents(events: AsyncIterable<ServerEvent>, response: ServerResponse, signal: AbortSignal) {
  const begin = () => response.headersSent || response.writeHead(200, { 'content-type': 'text/event-stream' })
  const comments = setInterval(() => {
    if (signal.aborted || response.writableEnded) clearInterval(comments)
    // No empty line follows, so that a simple parser sees no empty event.
    else if (response.headersSent) response.write(':\n')
  }, commentMs).unref()
  for await (const { event, id, data } of events) {
    if (isHead(response)) break
    begin()
    if (
      response.write(
        Buffer.from(`event: ${event}\n${id === undefined ? '' : `id: ${id}\n`}data: ${toStrictJson(data)}\n\n`),
      )
    )
      continue
    // The log is read no faster than the caller reads. An abort ends the wait, and then the events.
    await once(response, 'drain', { signal }).catch(() => undefined)
  }
  begin()
  response.end()
}

/** The status waits for the first chunk. A later failure breaks the connection, so that no caller takes a part for the file. */
async function sendChunks({ chunks, headers, status = 200 }: Streamed, response: ServerResponse, signal: AbortSignal) {
  const begin = () =>
    response.headersSent || response.writeHead(status, { ...headers, 'content-type': mediaTypes.bytes })
  try {
    for await (const chunk of chunks) {
      if (isHead(response)) break
      begin()
      if (!response.write(typeof chunk === 'string' ? Buffer.from(chunk) : chunk))
        await once(response, 'drain', { signal })
    }
  } catch (error) {
    if (response.headersSent || signal.aborted) response.destroy()
    // A caller that leaves, or an agent that stops, is no fault.
    if (signal.aborted) return
    throw error
  }
  begin()
  response.end()
}

function refuseMalformed(cause: Error, socket: Duplex): void {
  const code = (cause as NodeJS.ErrnoException).code ?? ''
  if (!socket.writable || !code.startsWith('HPE_')) return void socket.destroy()
  const { status, error } = failureOf(
    code === 'HPE_HEADER_OVERFLOW'
      ? new RequestError(431, `The URL and the headers exceed ${headerBytesMax} bytes; shorten them.`)
      : new RequestError(400, `The request is not HTTP/1.1 (${cause.message}). A space in a URL is written %20.`),
  )
  const body = `${toJson({ error })}\n`
  const head = `content-type: ${mediaTypes.json}\r\ncontent-length: ${Buffer.byteLength(body)}\r\nconnection: close`
  socket.end(`HTTP/1.1 ${status} Refused\r\n${head}\r\n\r\n${body}`)
}
