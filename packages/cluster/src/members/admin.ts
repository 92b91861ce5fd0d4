/**
 * Administers a running cluster (`ClusterService`). It connects over TLS to the address where replicas listen for each
 * other, with the key of one of them. The holder of such a key is a member of the group already, so this gives no new
 * rights.
 *
 * Reads go to any replica that answers. Changes go to the leader, even if it has changed meanwhile.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { GetPlacementResponse, StatusResponse } from '@cipherlog/api'
import {
  CipherlogError,
  equalBytes,
  errorCode,
  pollUntil,
  ProposalOutcomeUnknownError,
  systemClock,
} from '@cipherlog/core'
import type { CosignerMember, NodeKeys } from '@cipherlog/format'
import {
  connectCluster,
  parseAddress,
  type ClusterClient,
  type ClusterClientOptions,
  type TrailHealth,
} from '@cipherlog/server'

/** Time to wait for a leader: longer than an election. */
const leaderMsMax = 30_000
const statusMsMax = 3_000
const pollMs = 150

export interface ClusterStatus {
  readonly peerId: string
  readonly role: string
  readonly membership: string
  readonly leaderId: string
  readonly term: number
  readonly commitIndex: number
  readonly appliedIndex: number
  readonly compactedIndex: number
  readonly snapshotIndex: number
  readonly damagedEntries: number
  readonly inDoubt: boolean
  readonly trailFrom: number
  /** Undefined if the replica does not report it. */
  readonly trails?: TrailHealth | undefined
  readonly treeSize: number
  readonly publishedSize: number
  readonly rulesVersion: number
  readonly rulesVersionMax: number
  readonly version: string
  /** Sentences for an operator. */
  readonly warnings?: readonly string[]
  readonly configuration: {
    readonly voters: readonly string[]
    readonly learners: readonly string[]
    readonly votersOutgoing: readonly string[]
  }
  readonly peers: readonly PeerStatus[]
}

export interface PeerStatus {
  readonly peerId: string
  readonly peers: string
  readonly api: string
  readonly connected: boolean
  readonly voter: boolean
  readonly learner: boolean
  readonly incarnation: number
  /** Only the leader knows the following fields. */
  readonly state: string
  readonly matchIndex: number | undefined
  readonly nextIndex: number | undefined
  readonly paused: boolean
  readonly inflight: number
  readonly pendingSnapshot: number
  readonly trailFrom: number | undefined
  readonly rulesVersionMax: number
}

/** The claims of the nodes about a group's open or last move. Nodes are named by their peer ids. */
export interface MoveReports {
  /** As `GetMoveResponse`. Undefined if the group has no leader that answers. */
  readonly leader:
    | {
        readonly order: number
        readonly stage: string
        readonly comes: string | undefined
        readonly goes: string | undefined
        readonly reason: string
        readonly copiedBytes: number
        readonly totalBytes: number
        readonly lackingEntries: number
      }
    | undefined
  readonly answered: readonly string[]
  /** The nodes that have a replica of the group, or a part of one. */
  readonly holders: readonly string[]
}

type AdminKeys = Pick<NodeKeys, 'peerId' | 'tls'>

export interface ClusterAdminOptions {
  /** Keys of replicas on the log's list, at least one. */
  readonly keys: readonly AdminKeys[]
  /** Addresses at which replicas listen for each other, `host:port`. */
  readonly addresses: readonly string[]
  /** TLS keys of the present replicas, 32 bytes each. There are no connections to others. */
  readonly accept: () => readonly Uint8Array[]
  readonly tunnel?: ClusterClientOptions['tunnel']
}

interface Answer {
  readonly client: ClusterClient
  readonly status: StatusResponse
}

export class ClusterAdmin {
  readonly #options: ClusterAdminOptions
  readonly #clients = new Map<string, Promise<ClusterClient>>()
  readonly #keys: AdminKeys[]
  /**
   * Failed calls by address. The next call to an address uses the next keys, because a replica may no longer be listed.
   */
  readonly #failures = new Map<string, number>()

  constructor(options: ClusterAdminOptions) {
    this.#options = options
    this.#keys = [...options.keys]
  }

  /**
   * Adds the keys of a replica that is being listed. Those of the replica that it replaces will not be accepted any
   * more.
   */
  addKeys(keys: AdminKeys): void {
    this.#keys.push(keys)
  }

  /**
   * The leader's status. If no leader is found in time, that of any replica. @throws CipherlogError `ERR_UNAVAILABLE`
   */
  async status(): Promise<ClusterStatus> {
    const found = await this.#leader(performance.now() + statusMsMax)
    if (found !== undefined) return statusOf(found.status)
    const [any] = await this.#answers(this.#options.addresses)
    if (any === undefined) throw silent(this.#options.addresses)
    return statusOf(any.status)
  }

  /** Connections to all replicas that answer, the leader last: it has the most to do. They are closed with this object. */
  async replicas(): Promise<ClusterClient[]> {
    return (await this.#allAnswers())
      .toSorted((a, b) => Number(a.status.role === 'leader') - Number(b.status.role === 'leader'))
      .map(({ client }) => client)
  }

  async #allAnswers(): Promise<Answer[]> {
    const first = await this.#answers(this.#options.addresses)
    const known = new Set(this.#options.addresses)
    const others = first.flatMap(({ status }) =>
      status.peers.filter(hasAddress).map(({ peersAddress }) => peersAddress),
    )
    return [...first, ...(await this.#answers([...new Set(others)].filter((each) => !known.has(each))))]
  }

  /** Calls every node that runs. @returns the results with the peer id that each node claims. */
  async #onAll<T>(call: (client: ClusterClient) => Promise<T>) {
    const results: (readonly [peerId: string, result: T, tlsKey: Uint8Array])[] = []
    const ask = async ({ client, status: { peerId } }: Answer): Promise<void> => {
      try {
        results.push([peerId, await call(client), client.tlsKey])
      } catch (error) {
        // A code means that this node has just gone down or is faulty, and the others can still answer.
        if (errorCode(error) === undefined) throw error
      }
    }
    await Promise.all((await this.#allAnswers()).map(ask))
    return results
  }

  /** A replica's own status; undefined if it does not answer. */
  async statusAt(address: string): Promise<ClusterStatus | undefined> {
    const [answer] = await this.#answers([address])
    return answer === undefined ? undefined : statusOf(answer.status)
  }

  /** The connection to a replica; undefined if it does not answer. It is closed with this object. */
  async replicaAt(address: string): Promise<ClusterClient | undefined> {
    return (await this.#answers([address]))[0]?.client
  }

  /** @throws CipherlogError `ERR_MEMBERSHIP_*` with the reason, `ERR_UNAVAILABLE` */
  async changeMembership(change: Parameters<ClusterClient['changeMembership']>[0]): Promise<void> {
    await this.#onLeader((client) => client.changeMembership(change))
  }

  /** @param to - peer id; default: the voter with the longest log. @returns the new leader. */
  transferLeadership(to?: string): Promise<string> {
    return this.#onLeader((client) => client.transferLeadership(to))
  }

  /**
   * Orders a group to split. @param at - first routing key of the upper half; default: near the middle.
   * @returns the number of the order. @throws CipherlogError `ERR_GROUP_ORDER`, `ERR_UNAVAILABLE`
   */
  async splitGroup(group: Uint8Array, at?: Uint8Array): Promise<number> {
    const splitPoint = at ?? (await this.#splitPointOf(group))
    return this.#onLeader((client) => client.splitGroup(group, splitPoint))
  }

  /** Only members of a group have its keys. Undefined leaves the search to the leader of the root log. */
  async #splitPointOf(group: Uint8Array): Promise<Uint8Array | undefined> {
    for (const client of await this.replicas()) {
      try {
        const at = await client.findMiddle(group)
        if (at !== undefined) return at
      } catch (error) {
        // This node has just gone down, or its replica has ended. Another one may know.
        if (errorCode(error) === undefined) throw error
      }
    }
    return undefined
  }

  /**
   * Orders two neighbours to become one group. @param right - begins where `left` ends.
   * @returns the number of the order. @throws CipherlogError `ERR_GROUP_ORDER`, `ERR_UNAVAILABLE`
   */
  mergeGroups(left: Uint8Array, right: Uint8Array): Promise<number> {
    return this.#onLeader((client) => client.mergeGroups(left, right))
  }

  /**
   * Orders a group to exchange a node. @param change - peer ids, at least one.
   * @returns the number of the order. @throws CipherlogError `ERR_GROUP_ORDER`, `ERR_UNAVAILABLE`
   */
  moveGroup(group: Uint8Array, change: Parameters<ClusterClient['moveGroup']>[1]): Promise<number> {
    return this.#onLeader((client) => client.moveGroup(group, change))
  }

  /** @param members - as the directory has them. Any other node, such as the joining one, is not believed to lead. */
  async moveReports(group: Uint8Array, members: readonly CosignerMember[]): Promise<MoveReports> {
    const results = await this.#onAll((client) => client.getMove(group))
    const ofMembers = results.filter(([, , key]) => members.some(({ tlsKey }) => equalBytes(tlsKey, key)))
    // A leader with an older term does not know yet that it was deposed.
    const [leader] = ofMembers
      .map(([, move]) => move)
      .filter(({ stage }) => stage !== '')
      .sort((a, b) => Number(b.term - a.term))
    return {
      leader: leader && {
        order: Number(leader.order),
        stage: leader.stage,
        comes: leader.comes || undefined,
        goes: leader.goes || undefined,
        reason: leader.reason,
        copiedBytes: Number(leader.copiedBytes),
        totalBytes: Number(leader.totalBytes),
        lackingEntries: Number(leader.lackingEntries),
      },
      answered: results.map(([peerId]) => peerId),
      holders: results.flatMap(([peerId, { holdsCopy }]) => (holdsCopy ? [peerId] : [])),
    }
  }

  /** Tells all members of a group to refuse a move, because any of them may lead next. {@link moveReports} shows the effect. */
  async cancelMove(group: Uint8Array, order: number): Promise<void> {
    await this.#onAll((client) => client.cancelMove(group, order))
  }

  /** The choice of each node that answers, by peer id. */
  async placementChoices(): Promise<Record<string, string>> {
    const results = await this.#onAll((client) => client.placementChoice())
    return Object.fromEntries(results.map(([peerId, name]) => [peerId, name] as const).sort())
  }

  /** What the placement driver sees and plans. @throws CipherlogError `ERR_UNAVAILABLE` */
  placement(): Promise<GetPlacementResponse> {
    return this.#onLeader((client) => client.placement())
  }

  close(): void {
    for (const client of this.#clients.values()) {
      client.then(
        (open) => open.close(),
        // The connection never opened, and the caller got its error.
        () => undefined,
      )
    }
    this.#clients.clear()
  }

  /** Calls the leader, or its successor if it has lost its role meanwhile. */
  async #onLeader<T>(call: (client: ClusterClient) => Promise<T>): Promise<T> {
    const deadline = performance.now() + leaderMsMax
    for (;;) {
      const found = await this.#leader(deadline)
      if (found === undefined) throw unreachable(this.#options.addresses)
      try {
        return await call(found.client)
      } catch (error) {
        // The node's own advice, to resend the same bytes, is meant for writers.
        if (errorCode(error) === 'ERR_OUTCOME_UNKNOWN') {
          throw new ProposalOutcomeUnknownError(
            'The leader has not confirmed the change, which may still take effect. Check `cipherlog cluster status`, or `cipherlog cluster groups` for a group, and repeat the command if the change is missing.',
          )
        }
        if (errorCode(error) !== 'ERR_NOT_LEADER' || performance.now() > deadline) throw error
        await sleep(pollMs)
      }
    }
  }

  #leader(deadline: number): Promise<Answer | undefined> {
    return pollUntil(systemClock, { msMax: deadline - performance.now(), pollMs }, async () => {
      const answers = await this.#answers(this.#options.addresses)
      const named = answers.flatMap(({ status }) =>
        status.peers.filter((peer) => peer.peerId === status.leaderId && hasAddress(peer)),
      )
      const others = named
        .map(({ peersAddress }) => peersAddress)
        .filter((address) => !this.#options.addresses.includes(address))
      const all = [...answers, ...(await this.#answers([...new Set(others)]))]
      const leaders = all.filter(({ status }) => status.role === 'leader')
      // Prefers the leader with the newer term. The other does not know yet that it was deposed.
      leaders.sort((a, b) => Number(b.status.term - a.status.term))
      return leaders[0]
    })
  }

  async #answers(addresses: readonly string[]): Promise<Answer[]> {
    const answers = await Promise.all(
      addresses.map(async (address) => {
        try {
          const client = await this.#connected(address)
          return { client, status: await client.status() }
        } catch (error) {
          // The next call opens a new connection, because a broken one stays broken and the list of replicas changes.
          this.#clients.delete(address)
          this.#failures.set(address, (this.#failures.get(address) ?? 0) + 1)
          if (!(error instanceof CipherlogError)) throw error
          return undefined
        }
      }),
    )
    return answers.filter((answer) => answer !== undefined)
  }

  #connected(text: string): Promise<ClusterClient> {
    const known = this.#clients.get(text)
    if (known !== undefined) return known
    const address = parseAddress(text)
    if (address === undefined) throw new RangeError(`${text} is not host:port`)
    const keys = this.#keys[(this.#failures.get(text) ?? 0) % this.#keys.length]!
    const client = connectCluster({ address, keys, accept: this.#options.accept(), tunnel: this.#options.tunnel })
    this.#clients.set(text, client)
    return client
  }
}

/** A status is a claim, and one malformed address in it must not end a command. */
const hasAddress = ({ peersAddress }: { readonly peersAddress: string }): boolean =>
  parseAddress(peersAddress) !== undefined

function silent(addresses: readonly string[]): CipherlogError {
  const message = `None of ${addresses.join(', ')} answers this administrator; check that the replicas are running, that these addresses are reachable from here, and that the log lists the key in use. Administration needs the peer port of each node, which a proxy or load balancer does not provide.`
  return new CipherlogError('ERR_UNAVAILABLE', message, { details: { addresses: [...addresses] } })
}

function unreachable(addresses: readonly string[]): CipherlogError {
  const message = `No leader was found among ${addresses.join(', ')}; check that a majority of the replicas is running.`
  return new CipherlogError('ERR_UNAVAILABLE', message, { details: { addresses: [...addresses] } })
}

function statusOf(status: StatusResponse): ClusterStatus {
  const { configuration } = status
  return {
    peerId: status.peerId,
    role: status.role,
    membership: status.membership,
    leaderId: status.leaderId,
    term: Number(status.term),
    commitIndex: Number(status.commitIndex),
    appliedIndex: Number(status.appliedIndex),
    compactedIndex: Number(status.compactedIndex),
    snapshotIndex: Number(status.snapshotIndex),
    damagedEntries: Number(status.damagedEntries),
    inDoubt: status.inDoubt,
    trailFrom: Number(status.trailFrom),
    trails: status.trails && {
      leaves: Number(status.trails.leaves),
      missingLeaves: Number(status.trails.missingLeaves),
      scrubbedLeaves: Number(status.trails.scrubbedLeaves),
      scrubbedAt: optional(status.trails.scrubbedAt),
      scrubbedBytes: Number(status.trails.scrubbedBytes),
      repairedFiles: Number(status.trails.repairedFiles),
      damagedTiles: Number(status.trails.damagedTiles),
    },
    treeSize: Number(status.treeSize),
    publishedSize: Number(status.publishedSize),
    rulesVersion: status.rulesVersion,
    rulesVersionMax: status.rulesVersionMax,
    version: status.version,
    warnings: status.warnings,
    configuration: {
      voters: configuration?.voters ?? [],
      learners: configuration?.learners ?? [],
      votersOutgoing: configuration?.votersOutgoing ?? [],
    },
    peers: status.peers.map((peer) => ({
      peerId: peer.peerId,
      peers: peer.peersAddress,
      api: peer.apiAddress,
      connected: peer.connected,
      voter: peer.voter,
      learner: peer.learner,
      incarnation: peer.incarnation,
      state: peer.state,
      matchIndex: optional(peer.matchIndex),
      nextIndex: optional(peer.nextIndex),
      paused: peer.paused,
      inflight: peer.inflight,
      pendingSnapshot: Number(peer.pendingSnapshot),
      trailFrom: optional(peer.trailFrom),
      rulesVersionMax: peer.rulesVersionMax,
    })),
  }
}

const optional = (value: bigint | undefined): number | undefined => (value === undefined ? undefined : Number(value))
