/**
 * An HTTP/2 connection to one replica under TLS. It stays open and is reopened when it is lost.
 *
 * Replicas have self-signed certificates, and are authenticated by the raw Ed25519 key in them, which operators have
 * listed on the log. So by default only such certificates are requested (TLS 1.3, signature algorithm ed25519), and the
 * key is compared before the first byte of HTTP is sent. For clusters whose operators have configured certificates from
 * a CA, Node's usual verification applies instead.
 *
 * With a route `endpoint#peerId`, the endpoint forwards to that replica: each request or, if keys are pinned, the whole TLS connection.
 */
import {
  connect as connectHttp2,
  constants,
  type ClientHttp2Session,
  type ClientHttp2Stream,
  type OutgoingHttpHeaders,
} from 'node:http2'
import { isIP, type Socket } from 'node:net'
import { connect as connectTls, type ConnectionOptions, type TLSSocket } from 'node:tls'
import { CipherlogService, replicaHeader } from '@cipherlog/api'
import { CipherlogError, Line, systemClock } from '@cipherlog/core'
import { watchForSilence } from './silence.ts'

const noPinnedKey =
  "it does not offer a replica's TLS key; behind a proxy that ends TLS, set `ca` in cipherlog.toml, or the option `tls`"
/** Deno ignores `sigalgs`, so it gets the certificate that an operator has configured. */
const noEd25519 = 'it shows no Ed25519 certificate; in Deno, set `ca` in cipherlog.toml, or the option `tls`'
const connectMsMax = 5_000
/** Flow control: bytes that a replica may send before they are read, on a stream and on the connection. */
const windowBytes = 4_194_304
const watchPaths: ReadonlySet<string> = new Set(
  CipherlogService.methods
    .filter(({ methodKind }) => methodKind === 'server_streaming')
    .map(({ name }) => `/${CipherlogService.typeName}/${name}`),
)

/** How a replica's certificate is checked. */
export type TlsTrust =
  /** A self-signed Ed25519 certificate whose key is listed in the cosigner set. */
  | { readonly kind: 'pinned' }
  /** A certificate chain, verified by the given PEM roots or by Node's. */
  | { readonly kind: 'ca'; readonly ca?: string | string[] | undefined }

/** `any` is for answers that are verified in another way. It accepts every certificate, also that of a proxy. */
export type SessionTrust = TlsTrust | { readonly kind: 'any' }

/** Opens the connection to a host that this machine cannot reach directly. TLS still ends at the replica. */
export type Tunnel = (host: string, port: number) => Promise<Socket>

export class Http2Session {
  /** `https://host:port`, in the form that the Connect transport compares. */
  readonly authority: string
  readonly line: Line = new Line(systemClock, () => this.isReady)
  readonly #url: URL
  readonly #trust: SessionTrust
  readonly #checkPeerKey: (key: Uint8Array) => CipherlogError | undefined
  readonly #tunnel: Tunnel | undefined
  #session: Promise<ClientHttp2Session> | undefined
  /** The last attempt to connect that has succeeded. */
  #established: Promise<ClientHttp2Session> | undefined
  #peerKey: Uint8Array | undefined
  /** Names the replica that must answer, if the address is a route. */
  readonly #routeHeader: OutgoingHttpHeaders | undefined
  /** The connection that carries the tunnel to that replica. */
  readonly #outer: Http2Session | undefined
  /** Resolves once the peer of the newest connection has sent its settings. */
  #settings: Promise<unknown> | undefined
  #cancelHandshake: (() => void) | undefined
  #closed = false
  readonly #watches = new Set<ClientHttp2Stream>()

  constructor(
    address: string,
    trust: SessionTrust,
    checkPeerKey: (key: Uint8Array) => CipherlogError | undefined,
    tunnel?: Tunnel,
  ) {
    this.#tunnel = tunnel
    this.#url = new URL(address)
    this.authority = this.#url.origin
    this.#trust = trust
    this.#checkPeerKey = checkPeerKey
    if (this.#url.hash === '') return
    if (trust.kind === 'pinned') this.#outer = new Http2Session(address, { kind: 'any' }, checkPeerKey, tunnel)
    else this.#routeHeader = { [replicaHeader]: this.#url.hash.slice(1) }
  }

  get peerKey(): Uint8Array | undefined {
    return this.#peerKey
  }

  /** Whether the connection is open, so that a caller need not wait for {@link Http2Session.ready}. */
  get isReady(): boolean {
    return this.#session !== undefined && this.#session === this.#established
  }

  /** Resolves once connected. @throws CipherlogError `ERR_UNAVAILABLE`, `ERR_POLICY_ENDPOINT`: nothing was sent. */
  async ready(): Promise<void> {
    await this.#connected()
  }

  /** The number of streams that the peer allows at a time. Throws as {@link Http2Session.ready}. */
  protected async streamLimit(): Promise<number> {
    const session = await this.#connected()
    await this.#settings
    if (this.#closed || session.destroyed) throw unavailable(this.authority, 'the connection has ended')
    return session.remoteSettings?.maxConcurrentStreams ?? 100
  }

  /** Opens a request stream. Connect's transport calls it. */
  async request(
    method: string,
    path: string,
    headers: OutgoingHttpHeaders,
    options: object,
  ): Promise<ClientHttp2Stream> {
    const connected = this.#connected()
    const session = await connected
    const target = method === 'CONNECT' ? { ':authority': path } : { ':path': path }
    const stream = session.request({ ...headers, ...this.#routeHeader, ':method': method, ...target }, options)
    if (watchPaths.has(path)) this.#watches.add(stream)
    stream.on('close', () => {
      this.#watches.delete(stream)
      if (stream.rstCode !== constants.NGHTTP2_ENHANCE_YOUR_CALM) return
      // The replica may refuse every further stream. Running ones may end.
      this.#forget(connected)
      session.close()
    })
    return stream
  }

  /** Connect's transport calls this. It is not needed, because only answers to pings count here. */
  notifyResponseByteRead(): void {}

  close(): void {
    this.#closed = true
    this.#cancelHandshake?.()
    this.#session?.then(
      (session) => session.destroy(),
      () => undefined,
    )
    this.#session = undefined
    this.#outer?.close()
  }

  #connected(): Promise<ClientHttp2Session> {
    if (this.#closed) return Promise.reject(unavailable(this.authority, 'this client is closed'))
    if (this.#session === undefined) {
      const session = this.#connect()
      this.#session = session
      session.then(
        () => (this.#established = session),
        // A failed attempt is not kept, so the next call tries again.
        () => this.#forget(session),
      )
    }
    return this.#session
  }

  #isWatched(): boolean {
    // A stream whose answer has arrived but is never read emits no `close`.
    for (const stream of this.#watches) {
      if (!stream.closed) return true
      this.#watches.delete(stream)
    }
    return false
  }

  #forget(session: Promise<ClientHttp2Session>): void {
    if (this.#session === session) this.#session = undefined
  }

  async #connect(): Promise<ClientHttp2Session> {
    const socket = await this.#handshake()
    const session = connectHttp2(this.#url, {
      createConnection: () => socket,
      settings: { initialWindowSize: windowBytes },
    })
    // Streams report the error. Without a listener it would end the process.
    session.on('error', () => undefined)
    this.#settings = new Promise((resolve) => session.once('remoteSettings', resolve).once('close', resolve))
    const current = this.#session
    const over = (): void => {
      if (current !== undefined) this.#forget(current)
    }
    const gone = (): void => {
      // The connection may close slowly, and takes no requests meanwhile.
      over()
      socket.destroy()
    }
    watchForSilence(session, socket, gone, () => this.#isWatched(), this.line)
    session.on('goaway', over)
    session.on('close', over)
    await new Promise<void>((resolve, reject) => {
      session.once('connect', () => {
        // The connection was lost before its event came. It closes next.
        if (session.destroyed) return
        session.setLocalWindowSize(windowBytes)
        resolve()
      })
      session.once('close', () => reject(unavailable(this.authority, 'it closed the connection')))
    })
    return session
  }

  async #handshake(): Promise<TLSSocket> {
    const { hostname } = this.#url
    const port = this.#url.port === '' ? 443 : Number(this.#url.port)
    const host = hostname.replace(/^\[|\]$/g, '')
    const tunnel = this.#outer === undefined ? this.#tunnel?.(host, port) : this.#outer.#openTunnel()
    const common: ConnectionOptions = {
      host,
      port,
      ...(tunnel && { socket: await tunnel }),
      ALPNProtocols: ['h2'],
      ...(isIP(host) === 0 ? { servername: host } : {}),
    }
    return new Promise((resolve, reject) => {
      const socket = connectTls({ ...common, ...optionsOf(this.#trust) })
      const fail = (error: CipherlogError): void => {
        clearTimeout(timer)
        socket.destroy()
        reject(error)
      }
      const timer = setTimeout(() => fail(unavailable(this.authority, 'it does not answer')), connectMsMax)
      this.#cancelHandshake = () => fail(unavailable(this.authority, 'this client is closed'))
      const onError = (cause: NodeJS.ErrnoException): void => {
        const lacksKey =
          this.#trust.kind === 'pinned' && /ALERT_(HANDSHAKE_FAILURE|PROTOCOL_VERSION)/.test(cause.code ?? '')
        const why = /NO_APPLICATION_PROTOCOL/.test(cause.code ?? '') ? 'it speaks no HTTP/2' : cause.message
        fail(unavailable(this.authority, lacksKey ? noPinnedKey : why, cause))
      }
      socket.once('error', onError)
      socket.once('secureConnect', () => {
        clearTimeout(timer)
        this.#cancelHandshake = undefined
        socket.off('error', onError)
        const problem = this.#problemOf(socket)
        if (problem !== undefined) return fail(problem)
        socket.setNoDelay(true)
        resolve(socket)
      })
    })
  }

  async #openTunnel(): Promise<ClientHttp2Stream> {
    const stream = await this.request('CONNECT', 'replica', {}, {})
    // The TLS connection inside reports it.
    stream.on('error', () => undefined)
    const timer = setTimeout(() => stream.destroy(), connectMsMax)
    const status = await new Promise((resolve) => {
      stream.once('response', (headers) => resolve(headers[':status']))
      stream.once('close', resolve)
    })
    clearTimeout(timer)
    if (status === 200) return stream
    stream.destroy()
    throw unavailable(this.authority, `it cannot forward to replica ${this.#url.hash.slice(1)}`)
  }

  #problemOf(socket: TLSSocket): CipherlogError | undefined {
    if (socket.alpnProtocol !== 'h2') return unavailable(this.authority, 'it speaks no HTTP/2')
    if (this.#trust.kind !== 'pinned') return undefined
    const key = ed25519KeyOf(socket)
    if (key === undefined) return unavailable(this.authority, noEd25519)
    const problem = this.#checkPeerKey(key)
    if (problem === undefined) this.#peerKey = key
    return problem
  }
}

function optionsOf(trust: SessionTrust): ConnectionOptions {
  switch (trust.kind) {
    case 'pinned':
      return { minVersion: 'TLSv1.3', sigalgs: 'ed25519', rejectUnauthorized: false }
    case 'any':
      return { minVersion: 'TLSv1.2', rejectUnauthorized: false }
    case 'ca':
      return { minVersion: 'TLSv1.2', ...(trust.ca === undefined ? {} : { ca: trust.ca }) }
  }
}

/** The raw key of the certificate whose private key the handshake proved. A resumed session proves none. */
function ed25519KeyOf(socket: TLSSocket): Uint8Array | undefined {
  const key = socket.isSessionReused() ? undefined : socket.getPeerX509Certificate()?.publicKey
  if (key?.asymmetricKeyType !== 'ed25519') return undefined
  return new Uint8Array(Buffer.from(key.export({ format: 'jwk' }).x!, 'base64url'))
}

function unavailable(address: string, why: string, cause?: unknown): CipherlogError {
  return new CipherlogError(
    'ERR_UNAVAILABLE',
    `The replica at ${address} cannot be used: ${why.slice(0, 200)}. Check the address, or try another endpoint.`,
    { cause, details: { address } },
  )
}
