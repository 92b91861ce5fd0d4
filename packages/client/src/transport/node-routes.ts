/**
 * Finds a route to each node that this client cannot reach directly: through an endpoint that forwards its requests
 * (docs/reference/protocol.md "Forwarding"). So the rest of the SDK has one address for each node, also behind a load balancer.
 *
 * A route is an address, or `endpoint#peerId`. Replicas are not trusted here: a wrong route only makes a node unavailable.
 */
import { CipherlogError, doubledPause, type TimedClock } from '@cipherlog/core'
import { withDeadline } from '../model/deadline.ts'
import { isAddress } from './addresses.ts'
import type { Connection, ReplicaStatus } from './connection.ts'

/** A firewall may drop packets without an answer, and writes wait for this long before they are forwarded. */
const directMsMax = 1_000
const forwardedMsMax = 5_000
/** The least time between two searches for a route to one node. */
const searchPauseMs = 1_000
/** The interval at which a node that was cut off is tried directly again. */
const returnMs = 60_000
const nodesMax = 512
/** A node that has just died is still reported as connected. Of seven members, three may be down. */
const probedNodesMax = 4

export interface NamedNode {
  readonly peerId: string
  readonly apiAddress: string
}

export interface NodeRoutesOptions {
  /** The endpoints that the application has named. Only these are asked to forward. */
  readonly endpoints: readonly string[]
  readonly clock: TimedClock
  /** The connection in use for an address. */
  readonly connection: (address: string) => Pick<Connection, 'status'>
  /** Opens another connection. */
  readonly dial: (route: string) => Pick<Connection, 'status' | 'close'>
  /** The route to an address has changed. */
  readonly onChanged: (address: string) => void
}

export class NodeRoutes {
  readonly #options: NodeRoutesOptions
  readonly #peerIds = new Map<string, string>()
  /** The endpoint that forwards to each address. */
  readonly #through = new Map<string, string>()
  /** By address, on the monotonic clock; `Infinity` during a search. */
  readonly #searchedAt = new Map<string, number>()
  readonly #probes = new Set<Pick<Connection, 'close'>>()
  /** The endpoint behind which all nodes are hidden. */
  #balancer: string | undefined
  /** The survey that runs, or that has reached no other node. `repeatAt` is on the monotonic clock. */
  #undecided: { readonly endpoint: string; pauseMs: number; repeatAt: number } | undefined
  /** Resolves once {@link NodeRoutes.survey} has made its first attempt, or its endpoint has proved slow. */
  settled: Promise<void> | undefined
  /** Called when the nodes turn out to be hidden, which changes the results of {@link NodeRoutes.addressOf}. */
  onBalancer: (() => void) | undefined

  constructor(options: NodeRoutesOptions) {
    this.#options = options
  }

  routeTo(address: string): string {
    const endpoint = this.#through.get(address)
    return endpoint === undefined ? address : `${endpoint}#${this.#peerIds.get(address)!}`
  }

  isForwarded(address: string): boolean {
    return this.#through.has(address)
  }

  /** Whether two requests to this address may reach different nodes. */
  isBalancer(address: string): boolean {
    return this.#balancer !== undefined && this.#options.endpoints.includes(address)
  }

  /** Notes a node that a replica has named. @returns its address, which is its route if it has none of its own. */
  addressOf({ peerId, apiAddress }: NamedNode): string {
    const own = isAddress(apiAddress) ? new URL(apiAddress).origin : undefined
    const balancer = this.#balancer
    const address =
      balancer !== undefined && (own === undefined || this.isBalancer(own)) ? `${balancer}#${peerId}` : own
    if (address === undefined || !/^[0-9a-f]{32}$/.test(peerId)) return apiAddress
    const [before, isNew] = [this.routeTo(address), !this.#peerIds.has(address)]
    if (isNew && this.#peerIds.size >= nodesMax) return apiAddress
    this.#peerIds.set(address, peerId)
    const isHidden = isNew && balancer !== undefined
    if (isHidden) this.#through.set(address, balancer)
    if (isHidden || this.routeTo(address) !== before) this.#options.onChanged(address)
    return address
  }

  /** Finds out whether the nodes are hidden behind an endpoint, which was asked for this status. */
  survey(endpoint: string, asking: Promise<ReplicaStatus>): void {
    const answered = this.#status(() => ({ status: () => asking }), directMsMax)
    const surveyed = this.#survey(endpoint, asking, searchPauseMs)
    this.settled = answered.then((status) => status && surveyed)
  }

  /**
   * Repeats in the background a survey that has reached no other node, if its pause is over.
   * @returns whether more addresses may still be found.
   */
  continueSurvey(): boolean {
    const undecided = this.#undecided
    if (undecided === undefined) return false
    const { clock, connection } = this.#options
    if (clock.monotonic() >= undecided.repeatAt) {
      undecided.repeatAt = Infinity
      const asking = this.#status(() => connection(undecided.endpoint), forwardedMsMax)
      void this.#survey(undecided.endpoint, asking, undecided.pauseMs)
    }
    return true
  }

  async #survey(endpoint: string, asking: Promise<ReplicaStatus | undefined>, pauseMs: number): Promise<void> {
    const survey = { endpoint, pauseMs, repeatAt: Infinity }
    this.#undecided = survey
    // The calls of the application report an endpoint that does not answer.
    const status = await asking.catch(() => undefined)
    if (status !== undefined && (await this.#decides(endpoint, status))) this.#undecided = undefined
    // Probes cost connections, and they never succeed with nodes of a release that does not forward.
    else if (status !== undefined && othersOf(status).length > 0) survey.pauseMs = doubledPause(pauseMs, returnMs)
    survey.repeatAt = this.#options.clock.monotonic() + pauseMs
  }

  /** @returns false if no other node answers, either directly or through the endpoint. */
  async #decides(endpoint: string, status: ReplicaStatus): Promise<boolean> {
    const { endpoints } = this.#options
    const { peers } = status
    const isOwnAddress = peers.filter((peer) => this.addressOf(peer) === endpoint).length === 1
    if (isOwnAddress || endpoints.length >= peers.length || !endpoints.includes(endpoint)) return true
    for (const other of othersOf(status)) {
      if (this.#balancer !== undefined) break
      const direct = this.addressOf(other)
      const hasOwnAddress =
        isAddress(direct) && peers.every((peer) => peer === other || peer.apiAddress !== other.apiAddress)
      if (hasOwnAddress && (await this.#reaches(direct, other.peerId, directMsMax))) return true
      if (!(await this.#reaches(`${endpoint}#${other.peerId}`, other.peerId, forwardedMsMax))) continue
      this.#balancer = endpoint
      this.#peerIds.clear()
      this.#through.clear()
      for (const peer of peers) this.addressOf(peer)
      this.onBalancer?.()
    }
    return this.#balancer !== undefined
  }

  /** A request to this address got no answer. */
  lost(address: string): void {
    this.#search(address, searchPauseMs, async (peerId) => {
      const { endpoints, connection } = this.#options
      if ((await this.#status(() => connection(address), directMsMax)) !== undefined) return
      const through = await this.#forwarderTo(
        peerId,
        endpoints.filter((endpoint) => endpoint !== address),
      )
      // This comes last, because the node may have been restarting.
      if ((through !== undefined || this.isForwarded(address)) && (await this.#returnsToDirect(address, peerId))) return
      if (through === undefined || through === this.#through.get(address)) return
      this.#through.set(address, through)
      this.#options.onChanged(address)
    })
  }

  /** A request to this address is about to be sent. */
  used(address: string): void {
    this.continueSurvey()
    if (this.#balancer === undefined && this.isForwarded(address))
      this.#search(address, returnMs, (peerId) => this.#returnsToDirect(address, peerId))
  }

  close(): void {
    for (const probe of this.#probes) probe.close()
  }

  #search(address: string, pauseMs: number, search: (peerId: string) => Promise<unknown>): void {
    const { clock } = this.#options
    const peerId = this.#peerIds.get(address)
    if (peerId === undefined || clock.monotonic() < (this.#searchedAt.get(address) ?? -Infinity) + pauseMs) return
    this.#searchedAt.set(address, Infinity)
    void search(peerId).finally(() => this.#searchedAt.set(address, clock.monotonic()))
  }

  async #forwarderTo(peerId: string, endpoints: readonly string[]): Promise<string | undefined> {
    const statusOf = (endpoint: string) => this.#status(() => this.#options.connection(endpoint), directMsMax)
    const statuses = await Promise.all(endpoints.map(statusOf))
    // Most often the node is down, and that must not cost the others a new connection from every client.
    const connected = endpoints.filter((_, i) =>
      statuses[i]?.peers.some((peer) => peer.peerId === peerId && peer.connected),
    )
    const ownProxies = endpoints.filter((_, i) => statuses[i]?.peerId === peerId)
    for (const endpoint of new Set([...ownProxies, ...connected]))
      if (await this.#reaches(`${endpoint}#${peerId}`, peerId, forwardedMsMax)) return endpoint
    return undefined
  }

  async #returnsToDirect(address: string, peerId: string): Promise<boolean> {
    const isDirect = isAddress(address) && (await this.#reaches(address, peerId, directMsMax))
    if (isDirect && this.#through.delete(address)) this.#options.onChanged(address)
    return isDirect
  }

  async #reaches(route: string, peerId: string, timeoutMs: number): Promise<boolean> {
    let probe: ReturnType<NodeRoutesOptions['dial']> | undefined
    const status = await this.#status(() => {
      this.#probes.add((probe = this.#options.dial(route)))
      return probe
    }, timeoutMs)
    if (probe !== undefined && this.#probes.delete(probe)) probe.close()
    return status?.peerId === peerId
  }

  /** Undefined if there is no answer in time. */
  async #status(connect: () => Pick<Connection, 'status'>, timeoutMs: number): Promise<ReplicaStatus | undefined> {
    try {
      return await withDeadline(this.#options.clock, { timeoutMs }, () => connect().status())
    } catch (error) {
      if (error instanceof CipherlogError) return undefined
      throw error
    }
  }
}

const othersOf = ({ peerId: self, peers }: ReplicaStatus): ReplicaStatus['peers'] =>
  peers.filter(({ peerId, connected }) => connected && peerId !== self).slice(0, probedNodesMax)
