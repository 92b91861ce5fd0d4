/**
 * The connections that peers dial to this replica. It reads frames from them, and answers with one hello and with
 * pongs.
 *
 * Invariants:
 * - If the TLS key of a connection is not that of the member which the hello names, only that hello and one short frame
 *   are read. With that frame the sender may show that it is a member after all.
 * - There is one connection per peer. A newer connection replaces the older one, which is most likely dead.
 */
import type { Socket } from 'node:net'
import { createServer, type Server, type TLSSocket } from 'node:tls'
import { CipherlogError, equalBytes, InvariantViolation, Line, systemClock, toHex } from '@cipherlog/core'
import { encodePeerFrameHead, peerFrameBytesMax, PeerFrameReader, type PeerHeader } from '@cipherlog/format/peer-frame'
import { parseAddress, type Address } from '../config/config.ts'
import { listen } from '../net/listen.ts'
import { forwardingProtocol } from '../net/peer-port.ts'
import {
  checkHello,
  shortFrameBytesMax,
  type Introduction,
  type NotMember,
  type PeerLinkOptions,
  type PeerMember,
} from './peer-link.ts'
import type { Origin, PeerOrigins } from './peer-origins.ts'
import { peerTlsKey, peerTlsOptions } from '../net/tls.ts'

/** Open sockets at one time: one for each of the other nodes, and those of unknown peers during their handshake. */
const connectionsMax = 512
/** Bytes of unread pongs above which the connection ends: the peer does not read. */
const answerBytesMax = 65_536

/** Longest introduction: a listing and an address. */
const introductionFrameBytesMax = 8192

/** The headers of frames between peers that do not maintain the connection. */
export type PeerMessageHeader = Exclude<
  PeerHeader,
  { readonly type: 'hello' | 'introduction' | 'ping' | 'pong' | 'notMember' }
>

export interface PeerListenerOptions extends Pick<
  PeerLinkOptions,
  'identity' | 'hello' | 'timing' | 'logger' | 'metrics'
> {
  /** Without this replica itself. */
  readonly members: () => readonly Pick<PeerMember, 'peerId' | 'tlsKey'>[]
  /** Replicas that the log lists. One that is not a member is told so. The connection of an unknown peer is closed. */
  readonly listed: () => readonly Pick<PeerMember, 'peerId' | 'tlsKey'>[]
  readonly notMember: () => NotMember
  /**
   * Called with the introduction of a replica and its TLS key, member or not. Returns whether `members` contains it
   * now. @throws CipherlogError: its connection ends.
   */
  readonly introduced: (peerId: string, tlsKey: Uint8Array, said: Introduction) => boolean
  /** Called with a connection of ALPN `h2` and its Ed25519 key. It comes from an administrator, and not from a peer. */
  readonly onAdmin: (socket: TLSSocket, key: Uint8Array) => void
  /** Called with a connection on which a member forwards requests of clients. Default: it is refused. */
  readonly onForwarding?: ((socket: TLSSocket) => void) | undefined
  readonly listen: Address
  readonly origins: PeerOrigins
  readonly onFrame: (from: string, header: PeerMessageHeader, bodies: Uint8Array) => void
}

export class PeerListener {
  readonly #options: PeerListenerOptions
  readonly #server: Server
  /** All open sockets, including those in their handshake: the server closes only when none is left. */
  readonly #sockets = new Set<Socket>()
  readonly #byPeer = new Map<string, TLSSocket>()
  readonly #lines = new WeakMap<object, Line>()

  constructor(options: PeerListenerOptions) {
    this.#options = options
    const { identity, timing, logger } = options
    this.#server = createServer({
      ...peerTlsOptions(identity),
      // Connections between peers use no ALPN.
      ALPNProtocols: ['h2', forwardingProtocol],
      handshakeTimeout: timing.handshakeMsMax,
    })
    this.#server.maxConnections = connectionsMax
    this.#server.on('connection', (socket: Socket) => {
      this.#sockets.add(socket)
      socket.on('close', () => this.#sockets.delete(socket))
    })
    this.#server.on('secureConnection', (socket) => this.#accept(socket))
    this.#server.on('tlsClientError', (error) =>
      logger.debug({ error }, 'A TLS handshake with an unknown peer failed.'),
    )
  }

  /** @throws CipherlogError `ERR_LISTEN_*` */
  start(): Promise<Address> {
    return listen(this.#server, this.#options.listen)
  }

  /** Whether a frame of the peer is arriving at the minimum rate. */
  isReceiving(peerId: string): boolean {
    const socket = this.#byPeer.get(peerId)
    return socket !== undefined && this.#lines.get(socket)!.isReceiving
  }

  /** Ends the connections of peers that are no longer members, or have another key. */
  membersChanged(): void {
    const members = this.#options.members()
    for (const [peerId, socket] of this.#byPeer) {
      const key = peerTlsKey(socket)
      const stays = members.some(
        (member) => member.peerId === peerId && key !== undefined && equalBytes(member.tlsKey, key),
      )
      if (!stays) this.#dismiss(socket)
    }
  }

  /** Tells the other side that it is not a member, and ends the connection. */
  #dismiss(socket: TLSSocket): void {
    socket.removeAllListeners('data')
    // Frames that still arrive are read and dropped, so that the other side reads this frame before it sees the end.
    socket.resume()
    socket.end(encodePeerFrameHead(this.#options.notMember(), 0))
    setTimeout(() => socket.destroy(), this.#options.timing.silenceMsMax).unref()
  }

  close(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy()
    return new Promise((resolve) => this.#server.close(() => resolve()))
  }

  #accept(socket: TLSSocket): void {
    const { members, listed, introduced, hello, timing, logger, onAdmin, onForwarding, origins } = this.#options
    let peerId: string | undefined
    const origin: Origin = { host: socket.remoteAddress ?? 'an unknown host', heardAt: 0 }
    const fail = (error: CipherlogError): void => {
      logger.warn({ peer: peerId, address: socket.remoteAddress, error }, `Closed a connection: ${error.message}`)
      socket.destroy()
    }
    socket.on('error', (error) => logger.debug({ peer: peerId, error }, 'A connection of a peer failed.'))
    socket.on('close', () => {
      if (peerId !== undefined && this.#byPeer.get(peerId) === socket) this.#byPeer.delete(peerId)
      if (peerId !== undefined) origins.closed(peerId, origin)
    })
    const key = peerTlsKey(socket)
    if (socket.alpnProtocol === 'h2' && key !== undefined) {
      onAdmin(socket, key)
      return
    }
    if (key === undefined) {
      fail(unknownPeerError(key))
      return
    }
    if (socket.alpnProtocol === forwardingProtocol) {
      if (onForwarding !== undefined && members().some(({ tlsKey }) => equalBytes(tlsKey, key))) onForwarding(socket)
      else fail(unknownPeerError(key))
      return
    }
    const peerIds = [...members(), ...listed()].flatMap((member) =>
      equalBytes(member.tlsKey, key) ? [member.peerId] : [],
    )
    /** Tells the other side why no more frames are read. */
    const turnAway = (): void => {
      if (peerIds.length > 0) this.#dismiss(socket)
      else fail(unknownPeerError(key))
    }
    socket.setNoDelay(true)
    /** The peer id in the hello, while this replica does not know it as a member. */
    let claimed: string | undefined
    const deadline = setTimeout(() => {
      if (claimed !== undefined) turnAway()
      else fail(new CipherlogError('ERR_PEER_TIMEOUT', 'The peer did not say hello in time.'))
    }, timing.handshakeMsMax)
    socket.on('close', () => clearTimeout(deadline))
    socket.setTimeout(timing.idleMsMax, () => {
      fail(new CipherlogError('ERR_PEER_TIMEOUT', 'The peer went silent.'))
    })
    const reader = new PeerFrameReader(shortFrameBytesMax)
    const line = new Line(systemClock)
    this.#lines.set(socket, line)
    let endWait: (() => void) | undefined
    let answeredAt = performance.now()
    const receive = (chunk: Uint8Array): void => {
      origin.heardAt = performance.now()
      endWait?.()
      line.received(chunk.length)
      for (const { header, bodies } of reader.push(chunk)) {
        if (socket.destroyed) return
        if (header.type === 'introduction' && parseAddress(header.peers ?? '') !== undefined)
          origin.peers = header.peers
        if (peerId !== undefined) {
          if (header.type === 'ping') answeredAt = origin.heardAt
          this.#receive(socket, peerId, header, bodies)
          continue
        }
        const saidId = claimed ?? checkHello(header, hello.cluster, peerIds.length > 0 ? peerIds : undefined).peerId
        if (!members().some((member) => member.peerId === saidId && equalBytes(member.tlsKey, key))) {
          if (claimed === undefined) {
            claimed = saidId
            reader.frameBytesMax = introductionFrameBytesMax
            continue
          }
          if (header.type !== 'introduction' || !introduced(saidId, key, header)) {
            clearTimeout(deadline)
            turnAway()
            return
          }
        }
        clearTimeout(deadline)
        peerId = saidId
        reader.frameBytesMax = peerFrameBytesMax
        this.#byPeer.get(peerId)?.destroy()
        this.#byPeer.set(peerId, socket)
        origins.opened(peerId, origin)
        socket.write(encodePeerFrameHead(hello, 0))
      }
      endWait = reader.isInFrame ? line.awaitPiece() : undefined
      if (peerId === undefined || socket.destroyed) return
      this.#options.metrics?.peerReceivedBytes.inc({ peer: peerId }, chunk.length)
      // On a slow line the ping waits behind other frames, and the sender cannot see that these arrive.
      if (origin.heardAt - answeredAt > 1.5 * timing.pingIntervalMs) {
        answeredAt = origin.heardAt
        this.#receive(socket, peerId, { type: 'ping', sequence: 0 }, chunk)
      }
    }
    socket.on('data', (chunk: Buffer) => {
      try {
        receive(chunk)
      } catch (error) {
        // A faulty frame throws a typed error, and ends the connection. A broken invariant or a bug must stop the node.
        if (!(error instanceof CipherlogError) || error instanceof InvariantViolation) throw error
        fail(error)
      }
    })
  }

  #receive(
    socket: TLSSocket,
    peerId: string,
    header: PeerHeader | { readonly type: 'unknown'; readonly tag: number },
    bodies: Uint8Array,
  ): void {
    if (header.type === 'unknown') {
      this.#options.metrics?.peerUnknownFrames.inc({ peer: peerId })
    } else if (header.type === 'ping') {
      if (socket.writableLength > answerBytesMax) {
        throw new CipherlogError('ERR_PEER_TIMEOUT', 'The peer does not read its answers.')
      }
      socket.write(encodePeerFrameHead({ type: 'pong', sequence: header.sequence }, 0))
    } else if (header.type === 'introduction') {
      this.#options.introduced(peerId, peerTlsKey(socket)!, header)
    } else if (header.type === 'hello' || header.type === 'pong' || header.type === 'notMember') {
      throw new CipherlogError(
        'ERR_PEER_PROTOCOL',
        `The peer sent ${header.type} where the protocol does not allow it.`,
      )
    } else {
      this.#options.onFrame(peerId, header, bodies)
    }
  }
}

function unknownPeerError(key: Uint8Array | undefined): CipherlogError {
  return new CipherlogError('ERR_PEER_KEY', 'An unknown peer connected: its TLS key is not listed for any peer.', {
    details: { key: key === undefined ? 'none' : toHex(key) },
  })
}
