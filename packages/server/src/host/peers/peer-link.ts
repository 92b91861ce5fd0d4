/**
 * The connection that this replica dials to one peer and sends on. It redials forever, with exponential back-off and
 * jitter. It also ends a connection whose peer went silent, which TCP alone would notice only after minutes.
 *
 * Invariant: this replica sends nothing but its own introduction before the peer has shown the listed key and answered
 * with a hello of the same cluster.
 */
import { connect, type TLSSocket } from 'node:tls'
import { CipherlogError, doubledPause, equalBytes, slowestBytesPerMs, toHex, type Logger } from '@cipherlog/core'
import {
  encodePeerFrameHead,
  PeerFrameReader,
  peerProtocolVersion,
  type PeerHeader,
} from '@cipherlog/format/peer-frame'
import type { Address } from '../config/config.ts'
import type { Metrics } from '../telemetry/metrics.ts'
import { peerTlsKey, peerTlsOptions, type PinnedTlsIdentity } from '../net/tls.ts'

/** Length of the longest hello, ping or pong. No longer frame is accepted until the hellos are exchanged. */
export const shortFrameBytesMax = 1024

export interface PeerTiming {
  /** Time from the first packet to the peer's hello. */
  readonly handshakeMsMax: number
  readonly pingIntervalMs: number
  /** The peer counts as gone after this time without a pong and without progress in sending. */
  readonly silenceMsMax: number
  /** The dialled side closes the connection after this time without a frame, and the other side without a pong. */
  readonly idleMsMax: number
  readonly redialMsMin: number
  readonly redialMsMax: number
}

export const defaultPeerTiming: PeerTiming = {
  handshakeMsMax: 5_000,
  pingIntervalMs: 1_000,
  silenceMsMax: 3_000,
  idleMsMax: 10_000,
  redialMsMin: 50,
  redialMsMax: 2_000,
}

/** Joining parts of this mean length costs more than a write for each. */
const largePartBytes = 65_536
/** Time for about the largest append that is sent at once. */
const underWayMsMax = 30_000

export interface PeerMember {
  /** Lowercase hex of 16 bytes. */
  readonly peerId: string
  /** Raw Ed25519 key, 32 bytes. */
  readonly tlsKey: Uint8Array
  readonly address: Address
}

/** Releases that know fewer rules lack calls and frames on which this one relies (docs/operating/upgrade.md). */
const peerRulesVersionMin = 7

/** The last frame to a replica that is not a member of the group. */
export type NotMember = PeerHeader & { readonly type: 'notMember' }

/** Address and log position of the dialling replica. It is sent after its hello. */
export type Introduction = PeerHeader & { readonly type: 'introduction' }

export interface PeerLinkOptions {
  readonly identity: PinnedTlsIdentity
  readonly hello: PeerHeader & { readonly type: 'hello' }
  readonly introduction: () => Introduction
  readonly peer: PeerMember
  readonly queueBytesMax: number
  readonly timing: PeerTiming
  readonly onStateChange: (connected: boolean) => void
  /** Called when the peer has answered. The peer claims to support rules up to `rulesVersionMax`. */
  readonly onHello: (rulesVersionMax: number) => void
  readonly onNotMember: (said: NotMember) => void
  readonly logger: Logger
  readonly metrics: Metrics | undefined
}

export class PeerLink {
  readonly #options: PeerLinkOptions
  #socket: TLSSocket | undefined
  #connected = false
  #isUnreachable = false
  #closed = false
  #failures = 0
  #lastProblem: string | undefined
  /** The one timer of this state: handshake limit, next ping, or next dial. */
  #timer: NodeJS.Timeout | undefined
  /** The parts of the frames of this tick of the event loop. */
  #unsent: Uint8Array[] = []
  #unsentBytes = 0
  #unsentFrames = 0
  /** Bytes handed to the socket since it was opened. */
  #written = 0
  /** The last ping, and the bytes that were handed to the socket before it. */
  #ping = { sequence: 0, sentAt: 0, behind: 0, isAnswered: true }
  /** The bytes that the last pong proved to have arrived. */
  #arrived = 0
  /** When the peer last sent a frame or took bytes. */
  #aliveAt = 0
  /** Bytes that had been handed to the socket at the last check, and those that the system had taken. */
  #checked = { written: 0, taken: 0 }
  /** The last time that a pong arrived, or that frames still waited for space in the system's buffer. */
  #progressAt = 0

  constructor(options: PeerLinkOptions) {
    this.#options = options
    this.#dial()
  }

  get peer(): PeerMember {
    return this.#options.peer
  }

  get connected(): boolean {
    return this.#connected
  }

  /** Whether the last dial has failed, and not just a connection has ended. */
  get isUnreachable(): boolean {
    return this.#isUnreachable
  }

  get queuedBytes(): number {
    return this.#socket === undefined ? 0 : this.#socket.writableLength + this.#unsentBytes
  }

  /**
   * Queues one frame. The bytes must not change afterwards.
   * @returns false if it was dropped: not connected, or the queue would exceed its bound.
   */
  send(header: PeerHeader, bodies: readonly Uint8Array[]): boolean {
    const { peer, metrics, queueBytesMax } = this.#options
    const socket = this.#socket
    const bodiesBytes = bodies.reduce((sum, { length }) => sum + length, 0)
    const head = encodePeerFrameHead(header, bodiesBytes)
    const queued = this.queuedBytes
    // A frame longer than the bound is accepted if the queue is empty.
    const full = queued > 0 && queued + head.length + bodiesBytes > queueBytesMax
    if (socket === undefined || !this.#connected || full) {
      metrics?.peerDroppedFrames.inc({ peer: peer.peerId })
      return false
    }
    this.#write(socket, head, bodies)
    return true
  }

  close(): void {
    this.#closed = true
    clearTimeout(this.#timer)
    this.#socket?.destroy()
  }

  /** Frames of one tick of the event loop are sent together. */
  #write(socket: TLSSocket, head: Uint8Array, bodies: readonly Uint8Array[]): void {
    if (this.#unsent.length === 0) {
      const parts = this.#unsent
      process.nextTick(() => {
        // A new connection has a list of its own.
        if (parts !== this.#unsent) return
        const [bytes, frames] = [this.#unsentBytes, this.#unsentFrames]
        this.#unsent = []
        this.#unsentBytes = this.#unsentFrames = 0
        // TLS would join the parts anyway, and each write to a stream has its own cost.
        if (bytes >= parts.length * largePartBytes) for (const part of parts) socket.write(part)
        else socket.write(parts.length === 1 ? parts[0]! : Buffer.concat(parts, bytes))
        const labels = { peer: this.#options.peer.peerId }
        this.#options.metrics?.peerSentBytes.inc(labels, bytes)
        this.#options.metrics?.peerSentFrames.inc(labels, frames)
      })
    }
    this.#unsent.push(head)
    let bytes = head.length
    for (const body of bodies) {
      this.#unsent.push(body)
      bytes += body.length
    }
    this.#unsentBytes += bytes
    this.#unsentFrames++
    this.#written += bytes
  }

  #dial(): void {
    const { identity, hello, introduction, peer, timing } = this.#options
    const socket = connect({ ...peerTlsOptions(identity), host: peer.address.host, port: peer.address.port })
    this.#socket = socket
    this.#written = 0
    this.#checked = { written: 0, taken: 0 }
    this.#arrived = 0
    this.#unsent = []
    this.#unsentBytes = this.#unsentFrames = 0
    let problem: Error | undefined
    const fail = (error: Error): void => {
      problem ??= error
      socket.destroy()
    }
    this.#timer = setTimeout(
      () => fail(new CipherlogError('ERR_PEER_TIMEOUT', 'The peer did not finish the handshake in time.')),
      timing.handshakeMsMax,
    )
    socket.setNoDelay(true)
    socket.on('error', (error) => (problem ??= error))
    socket.on('close', () => this.#onClose(problem))
    socket.on('secureConnect', () => {
      const key = peerTlsKey(socket)
      if (key === undefined || !equalBytes(key, peer.tlsKey)) {
        fail(
          new CipherlogError(
            'ERR_PEER_KEY',
            'The address answers with a TLS key that is not the one listed for this peer; check the address.',
            { details: { key: key === undefined ? 'none' : toHex(key), expected: toHex(peer.tlsKey) } },
          ),
        )
        return
      }
      const reader = new PeerFrameReader(shortFrameBytesMax)
      socket.on('data', (chunk: Buffer) => {
        try {
          for (const { header } of reader.push(chunk)) this.#receive(header)
        } catch (error) {
          if (!(error instanceof CipherlogError)) throw error
          fail(error)
        }
      })
      this.#write(socket, encodePeerFrameHead(hello, 0), [])
      this.#write(socket, encodePeerFrameHead(introduction(), 0), [])
    })
  }

  /**
   * Handles the frames that a peer sends on this connection: one hello and then pongs, or the message that this replica
   * is not a member. @throws CipherlogError `ERR_PEER_*`
   */
  #receive(header: PeerHeader | { readonly type: 'unknown' }): void {
    const { hello, peer, metrics } = this.#options
    if (header.type === 'unknown') {
      metrics?.peerUnknownFrames.inc({ peer: peer.peerId })
      return
    }
    if (header.type === 'notMember') {
      this.#options.onNotMember(header)
      throw new CipherlogError('ERR_PEER_NOT_MEMBER', 'The peer says that this replica is not a member of the group.')
    }
    if (!this.#connected) {
      const { rulesVersionMax } = checkHello(header, hello.cluster, [peer.peerId])
      this.#options.onHello(rulesVersionMax)
      this.#onConnected()
      return
    }
    if (header.type !== 'pong')
      throw new CipherlogError('ERR_PEER_PROTOCOL', `The peer sent ${header.type} as an answer.`)
    const ping = this.#ping
    const now = performance.now()
    // The peer reports that frames are arriving, although the ping has not.
    if (header.sequence === 0) this.#aliveAt = this.#progressAt = now
    if (ping.isAnswered || header.sequence !== ping.sequence) return
    ping.isAnswered = true
    this.#arrived = ping.behind
    this.#aliveAt = this.#progressAt = now
    metrics?.peerRoundTripTime.observe({ peer: peer.peerId }, (now - ping.sentAt) / 1000)
  }

  #onConnected(): void {
    const { peer, timing, logger, onStateChange } = this.#options
    clearTimeout(this.#timer)
    this.#connected = true
    this.#isUnreachable = false
    this.#failures = 0
    this.#lastProblem = undefined
    this.#ping.isAnswered = true
    this.#aliveAt = performance.now()
    this.#progressAt = this.#aliveAt
    this.#timer = setInterval(() => this.#check(), timing.pingIntervalMs)
    logger.info({ peer: peer.peerId }, 'Connected to peer.')
    onStateChange(true)
  }

  /** Ends the connection of a silent peer, or sends the next ping. */
  #check(): void {
    const socket = this.#socket!
    const now = performance.now()
    const taken = this.#written - this.queuedBytes
    if (taken > this.#checked.taken) this.#aliveAt = now
    // The buffer takes small frames for minutes although the link is down. Only a queue behind the buffer shows whether
    // it drains. A frame that was sent a moment ago does not count as a queue.
    if (taken < this.#checked.written) this.#progressAt = now
    this.#checked = { written: this.#written, taken }
    const { sequence, behind, isAnswered } = this.#ping
    if (!isAnswered) {
      const { silenceMsMax, idleMsMax } = this.#options.timing
      // A slow link must get large frames across, or the peer would never catch up.
      const underWayMs = Math.min((behind - this.#arrived) / slowestBytesPerMs, underWayMsMax)
      if (now - this.#aliveAt > silenceMsMax || now - this.#progressAt > idleMsMax + underWayMs) {
        socket.destroy(new CipherlogError('ERR_PEER_TIMEOUT', 'The peer went silent.'))
      }
      return
    }
    this.#ping = { sequence: sequence + 1, sentAt: now, behind: this.#written, isAnswered: false }
    this.#write(socket, encodePeerFrameHead({ type: 'ping', sequence: sequence + 1 }, 0), [])
  }

  #onClose(problem: Error | undefined): void {
    const { peer, timing, logger, onStateChange } = this.#options
    clearTimeout(this.#timer)
    this.#socket = undefined
    const wasConnected = this.#connected
    this.#connected = false
    this.#isUnreachable = !wasConnected
    if (!this.#closed) {
      // A random delay between half and all of the back-off, so that peers that lost their connections together do not
      // dial together.
      const backOffMs = doubledPause(timing.redialMsMin, timing.redialMsMax, this.#failures)
      this.#failures++
      this.#timer = setTimeout(() => this.#dial(), backOffMs * (0.5 + Math.random() / 2))
      const text = problem?.message ?? 'The peer closed the connection.'
      // Each problem is logged once, however long the peer is down.
      if (text !== this.#lastProblem) {
        logger.warn({ peer: peer.peerId, ...peer.address, error: problem }, `No connection to peer: ${text}`)
      }
      this.#lastProblem = text
    }
    if (wasConnected) onStateChange(false)
  }
}

/**
 * @param peerIds - the peers that may be on the other side, by its TLS key. Undefined: any peer, which is then checked
 *   further.
 * @returns the peer id, lowercase hex, and the newest rules that it claims to support.
 * @throws CipherlogError `ERR_PEER_PROTOCOL`, `ERR_PEER_CLUSTER`, `ERR_PEER_KEY`, `ERR_PEER_VERSION`
 */
export function checkHello(
  header: PeerHeader | { readonly type: 'unknown' },
  cluster: Uint8Array,
  peerIds: readonly string[] | undefined,
): { readonly peerId: string; readonly rulesVersionMax: number } {
  if (header.type !== 'hello')
    throw new CipherlogError('ERR_PEER_PROTOCOL', `The peer sent ${header.type} before hello.`)
  if (!equalBytes(header.cluster, cluster)) {
    throw new CipherlogError(
      'ERR_PEER_CLUSTER',
      'The peer belongs to another cluster; check addresses and genesis files.',
      { details: { cluster: toHex(header.cluster) } },
    )
  }
  const peerId = toHex(header.peerId)
  if (peerIds?.includes(peerId) === false) {
    throw new CipherlogError(
      'ERR_PEER_KEY',
      'The peer claims an id whose listed TLS key is not the one it presented.',
      {
        details: { peerId },
      },
    )
  }
  const { rulesVersionMax = 1 } = header
  if (rulesVersionMax < peerRulesVersionMin) {
    throw new CipherlogError(
      'ERR_PEER_VERSION',
      `The peer knows only rules ${rulesVersionMax}, so its release is too old to run beside this one. Upgrade all nodes to 0.6.0 first, or stop all nodes, install this release on each, and start them.`,
      { details: { peerId, rulesVersionMax } },
    )
  }
  return { peerId, rulesVersionMax }
}

/** The hello of this replica. `rulesVersionMax`: newest rules that it can apply. */
export function helloOf(
  cluster: Uint8Array,
  peerId: Uint8Array,
  rulesVersionMax = peerRulesVersionMin,
): PeerHeader & { readonly type: 'hello' } {
  return { type: 'hello', cluster, peerId, version: peerProtocolVersion, rulesVersionMax }
}
