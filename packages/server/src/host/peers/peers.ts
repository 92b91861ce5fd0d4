/**
 * The transport between replicas: framed TCP under mutual TLS, pinned to the keys of the members
 * (docs/reference/formats/peer-frame.md). Each replica dials every other one, and sends on the connection that it
 * dialled.
 *
 * The transport may lose frames (no connection, full queue, broken connection). It never reorders or repeats the frames
 * of one connection. Raft needs no more. The sender of a frame is authenticated; the content is untrusted.
 */
import { equalBytes, fromHex, systemClock, type Logger } from '@cipherlog/core'
import { group0 } from '@cipherlog/format'
import { Gauge, type Registry } from 'prom-client'
import type { Address } from '../config/config.ts'
import type { Metrics } from '../telemetry/metrics.ts'
import type { TLSSocket } from 'node:tls'
import {
  defaultPeerTiming,
  helloOf,
  PeerLink,
  type Introduction,
  type NotMember,
  type PeerMember,
  type PeerTiming,
} from './peer-link.ts'
import { PeerListener, type PeerMessageHeader } from './peer-listener.ts'
import { PeerOrigins } from './peer-origins.ts'
import { pinnedTlsIdentity } from '../net/tls.ts'

export type { PeerMessageHeader } from './peer-listener.ts'

/**
 * Bytes that may wait for one peer. Raft sends dropped messages again, so a longer queue would only hold outdated ones.
 */
const defaultQueueBytesMax = 33_554_432

export interface PeerTransportOptions {
  readonly self: {
    /** Lowercase hex of 16 bytes. */
    readonly peerId: string
    /** Ed25519 seed, 32 bytes. */
    readonly tlsSeed: Uint8Array
  }
  /** SHA-256 of the genesis, 32 bytes. */
  readonly cluster: Uint8Array
  /** Newest rules that this replica can apply, which it tells its peers. Default: the lowest number that they accept. */
  readonly rulesVersionMax?: number
  readonly listen: Address
  readonly logger: Logger
  readonly metrics?: Metrics | undefined
  readonly queueBytesMax?: number
  readonly timing?: Partial<PeerTiming>
}

/** The callbacks through which a started transport queries and notifies the replica. */
export interface PeerHandlers {
  /** The current members, with or without this replica. A member without an address can only dial. */
  readonly members: () => readonly TransportMember[]
  /** Replicas that the log lists. One that is not a member is told so instead of being cut off. */
  readonly listed?: () => readonly Pick<PeerMember, 'peerId' | 'tlsKey'>[]
  /** The last frame to replicas that are not members of the group. */
  readonly notMember?: () => NotMember
  /** Sent to each peer that this replica dials: a peer that lags may not know this replica yet. */
  readonly introduction: () => Introduction
  /**
   * Called with the introduction of a replica that is not in `members`. Returns whether it is a member from now on.
   * Without this function it stays an unknown peer. @throws CipherlogError: its connection ends.
   */
  readonly introduced?: (peerId: string, tlsKey: Uint8Array, said: Introduction) => boolean
  /** Called when a dialled peer says that this replica is not a member. */
  readonly onNotMember?: (from: string, said: NotMember) => void
  /**
   * Called with a TLS connection of ALPN `h2` and its key, which is not checked yet. Without this function such
   * connections are refused.
   */
  readonly onAdmin?: (socket: TLSSocket, key: Uint8Array) => void
  /** Called with a connection on which a member forwards requests of clients. Without it, these are refused. */
  readonly onForwarding?: (socket: TLSSocket) => void
  /**
   * Called with a frame of an authenticated peer. `bodies` are the payloads of an append's entries in order, else
   * empty. If it throws a `CipherlogError`, the connection ends; any other error is not caught.
   */
  readonly onFrame: (from: string, header: PeerMessageHeader, bodies: Uint8Array) => void
  /** Whether frames can be sent to a peer. When a connection is lost, its queue is lost too. */
  readonly onStateChange: (peerId: string, connected: boolean) => void
}

export type TransportMember = Omit<PeerMember, 'address'> & { readonly address: Address | undefined }

/** Before its start a transport has no peers: it sends nothing, and drops what it is given. */
export interface PeerTransport {
  /** Listens, then dials the members. Returns the bound address. @throws CipherlogError `ERR_LISTEN_*` */
  start(handlers: PeerHandlers): Promise<Address>
  /**
   * Queues one frame; the bytes of `bodies` must not change afterwards.
   * @returns false if it was dropped: unknown peer, not connected, or its queue is full.
   */
  send(to: string, header: PeerMessageHeader, bodies?: readonly Uint8Array[]): boolean
  connected(peerId: string): boolean
  /** Whether the last attempt to connect to the peer has failed. */
  isUnreachable(peerId: string): boolean
  /** Whether a frame of the peer is arriving at the minimum rate, so that its answers may be waiting for the line. */
  isReceiving(peerId: string): boolean
  readonly origins: Pick<PeerOrigins, 'of' | 'problems'>
  /** Newest rules that a peer claims to support; undefined before it was connected. */
  rulesVersionMax(peerId: string): number | undefined
  /** The generation of a peer's log, as the peer claims; undefined until it has sent it. */
  generation(peerId: string): number | undefined
  /** The key event that lists a peer, as the peer has sent it. It is not verified. */
  listing(peerId: string): Uint8Array | undefined
  /** Call this when the result of `members` has changed. Opens and closes connections accordingly. */
  membersChanged(): void
  close(): Promise<void>
}

export function createPeerTransport(options: PeerTransportOptions): PeerTransport {
  const { self, cluster, logger, metrics } = options
  const timing = { ...defaultPeerTiming, ...options.timing }
  const identity = pinnedTlsIdentity(self.tlsSeed, `cipherlog-peer-${self.peerId}`)
  const hello = helloOf(cluster, fromHex(self.peerId), options.rulesVersionMax)
  const introductions = new Map<string, Introduction>()
  const origins = new PeerOrigins(systemClock)
  const links = new Map<string, PeerLink>()
  const rulesVersions = new Map<string, number>()
  let running: { readonly listener: PeerListener; readonly handlers: PeerHandlers } | undefined
  if (metrics !== undefined) observeLinks(metrics.registry, self.peerId, links)

  const membersOf = (handlers: PeerHandlers) => handlers.members().filter(({ peerId }) => peerId !== self.peerId)

  function listenerFor(handlers: PeerHandlers): PeerListener {
    return new PeerListener({
      identity,
      hello,
      members: () => membersOf(handlers),
      listed: handlers.listed ?? (() => []),
      notMember: handlers.notMember ?? (() => ({ type: 'notMember', group: group0, index: 0 })),
      introduced: (peerId, tlsKey, said) => {
        const isMember = membersOf(handlers).some(
          (member) => member.peerId === peerId && equalBytes(member.tlsKey, tlsKey),
        )
        if (!isMember && handlers.introduced?.(peerId, tlsKey, said) !== true) return false
        introductions.set(peerId, said)
        if (!isMember) reconcile(handlers)
        return true
      },
      onAdmin: handlers.onAdmin ?? ((socket) => socket.destroy()),
      onForwarding: handlers.onForwarding,
      listen: options.listen,
      origins,
      timing,
      onFrame: handlers.onFrame,
      logger,
      metrics,
    })
  }

  function reconcile(handlers: PeerHandlers): void {
    const wanted = new Map(
      membersOf(handlers).flatMap(({ address, ...member }) =>
        address === undefined ? [] : [[member.peerId, { ...member, address }] as const],
      ),
    )
    for (const [peerId, link] of links) {
      const member = wanted.get(peerId)
      if (member !== undefined && isSame(member, link.peer)) continue
      link.close()
      links.delete(peerId)
    }
    for (const [peerId, peer] of wanted) {
      if (links.has(peerId)) continue
      const link = new PeerLink({
        identity,
        hello,
        introduction: handlers.introduction,
        peer,
        queueBytesMax: options.queueBytesMax ?? defaultQueueBytesMax,
        timing,
        onHello: (rulesVersionMax) => rulesVersions.set(peerId, rulesVersionMax),
        onStateChange: (connected) => handlers.onStateChange(peerId, connected),
        onNotMember: (said) => handlers.onNotMember?.(peerId, said),
        logger,
        metrics,
      })
      links.set(peerId, link)
    }
  }

  return {
    async start(handlers) {
      const listener = listenerFor(handlers)
      running = { listener, handlers }
      const address = await listener.start()
      reconcile(handlers)
      return address
    },
    send: (to, header, bodies = []) => links.get(to)?.send(header, bodies) ?? false,
    isReceiving: (peerId) => running?.listener.isReceiving(peerId) ?? false,
    connected: (peerId) => links.get(peerId)?.connected ?? false,
    isUnreachable: (peerId) => links.get(peerId)?.isUnreachable ?? false,
    origins,
    rulesVersionMax: (peerId) => rulesVersions.get(peerId),
    generation: (peerId) => introductions.get(peerId)?.generation,
    listing: (peerId) => introductions.get(peerId)?.listing,
    membersChanged() {
      running?.listener.membersChanged()
      if (running !== undefined) reconcile(running.handlers)
    },
    async close() {
      for (const link of links.values()) link.close()
      links.clear()
      await running?.listener.close()
    },
  }
}

function observeLinks(registry: Registry, self: string, links: ReadonlyMap<string, PeerLink>): void {
  const common = { labelNames: ['peer'] as const, registers: [registry] }
  new Gauge({
    ...common,
    name: 'cipherlog_node_info',
    help: '1, with the id by which the series of other replicas name this one.',
  }).set({ peer: self }, 1)
  new Gauge({
    ...common,
    name: 'cipherlog_peer_connected',
    help: '1 while this replica can send to the peer.',
    collect() {
      this.reset()
      for (const [peer, { connected }] of links) this.set({ peer }, connected ? 1 : 0)
    },
  })
  new Gauge({
    ...common,
    name: 'cipherlog_peer_queue_bytes',
    help: 'Bytes that wait to be sent to the peer.',
    collect() {
      this.reset()
      for (const [peer, { queuedBytes }] of links) this.set({ peer }, queuedBytes)
    },
  })
}

const isSame = (a: PeerMember, b: PeerMember): boolean =>
  equalBytes(a.tlsKey, b.tlsKey) && a.address.host === b.address.host && a.address.port === b.address.port
