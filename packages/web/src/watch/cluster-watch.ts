/**
 * Polls each node of a cluster independently. A node's status is shown as its claim; its checkpoints are verified.
 */
import { CipherlogError, toHex } from '@cipherlog/core'
import type { Peer, StatusResponse } from '@cipherlog/api'
import { membersAmong } from '@cipherlog/api/members'
import { hasDirectory, type VerifiedCheckpoint } from '@cipherlog/registry'
import { pollGroup, readGroups, unaskedGroup, type ReadGroups, type WatchedGroup } from './groups.ts'
import { knownLogs, type KnownLog } from './known-logs.ts'
import { Load } from './load.ts'
import { LogEndReader, type LogEnds, type LogSource } from './log-ends.ts'
import { NodeClient, originOf, type Finding } from './node-client.ts'
import { parseMetrics, type Samples } from './metrics-text.ts'
import type { RootProof } from './root-proof.ts'

/** The time between two polls of a node. It grows with the number of nodes. */
const pollMs = 2_000
const pollMsPerNode = 100
/** The number of polls between two samples of the command rate. */
const pollsPerSample = 2
/** The time between two reads of the newest records. */
const readingMs = 4_000
/** The retry interval until the first node answers. */
const soonMs = 250
/** The time between two polls of the groups. */
const groupsMs = 10_000
/** A cluster has at most 256 nodes. */
const nodesMax = 256
/** The number of groups in one poll. The next poll continues with the others. */
const askedGroupsMax = 64

const nothingRead: LogEnds = { newest: [], rejecting: [], leaves: 0 }

/** Port 7102 comes before port 17101. */
const inOrder = new Intl.Collator('en', { numeric: true })

const wantedSeries: ReadonlySet<string> = new Set(
  [
    'stage_duration_seconds_bucket',
    'proposals_applied_total',
    'proposals_refused_total',
    'proposals_rejected_total',
  ].map((name) => `cipherlog_${name}`),
)

/** The verified checkpoint of a node, or the reason why verification failed. */
export type Checked = { readonly checkpoint: VerifiedCheckpoint } | { readonly problem: CipherlogError }

export interface WatchedNode {
  readonly client: NodeClient
  /** `waiting` before the first answer or failure; `silent`: this browser gets no answer. */
  readonly answer: 'waiting' | 'here' | 'silent'
  /** The last status, which is kept when the node becomes unreachable. */
  readonly status: StatusResponse | undefined
  /** By the clock of this browser, milliseconds. */
  readonly answeredAt: number | undefined
  /** The last conclusive result of verification. */
  readonly checked: Checked | undefined
  /**
   * The time in milliseconds since which its newest checkpoint could be neither verified nor refuted, because requests
   * fail.
   */
  readonly uncheckedSince?: number | undefined
  readonly findings: readonly Finding[]
  readonly metrics: Samples
}

/** Updates the verification state of a node after a poll that may have failed. */
export function checkedAfter(
  { checked, uncheckedSince }: Pick<WatchedNode, 'checked' | 'uncheckedSince'>,
  poll: PromiseSettledResult<Checked | undefined>,
  now: number,
): Pick<WatchedNode, 'checked' | 'uncheckedSince'> {
  if (poll.status === 'fulfilled') return { checked: poll.value, uncheckedSince: undefined }
  return { checked, uncheckedSince: uncheckedSince ?? now }
}

/** One node's report about another, which may not have answered this browser yet. */
export function peerOf({ answer, status }: WatchedNode, other: WatchedNode): Peer | undefined {
  if (answer !== 'here') return undefined
  const { client, status: known } = other
  return membersAmong(status?.peers ?? []).find(({ peerId, apiAddress }) =>
    known === undefined ? originOf(apiAddress) === client.address : peerId === known.peerId,
  )
}

/** Whether a node that does not answer has left the cluster: no other one names it as a member any more. */
export function hasLeft(node: WatchedNode, nodes: readonly WatchedNode[]): boolean {
  const here = nodes.filter(({ answer }) => answer === 'here')
  return node.answer === 'silent' && here.length > 0 && here.every((other) => peerOf(other, node) === undefined)
}

export interface ClusterWatchOptions {
  /** The first node to contact. The others are discovered from its list of peers. */
  readonly home: string
  /** Verifies what nodes publish. Called when the first node has answered. */
  readonly proofFor: (status: StatusResponse) => RootProof
  readonly onChange: () => void
}

export class ClusterWatch {
  readonly #options: ClusterWatchOptions
  /** By address. The first node is stored under the address of the page, even if it reports another. */
  readonly #nodes = new Map<string, WatchedNode>()
  readonly load = new Load()
  #proof: RootProof | undefined
  #groups: readonly WatchedGroup[] = []
  /** The newest list of groups. */
  #list: ReadGroups | undefined
  /** The total of groups polled so far, which selects the groups of the next poll. */
  #askedGroups = 0
  #ends: LogEnds = nothingRead

  constructor(options: ClusterWatchOptions) {
    this.#options = options
  }

  /** In order of their addresses, without those that have left the cluster. */
  get nodes(): readonly WatchedNode[] {
    const all = [...this.#nodes].toSorted(([a], [b]) => inOrder.compare(a, b)).map(([, node]) => node)
    return all.filter((node) => !hasLeft(node, all))
  }

  /** The newest records of all logs that have data. */
  get ends(): LogEnds {
    return this.#ends
  }

  /** The number of verified records in all logs, which the Log tab searches. */
  get recordCount(): number {
    return this.logs?.reduce((sum, { size }) => sum + size, 0) ?? this.#proof?.proven?.checkpoint.size ?? 0
  }

  /** How many nodes apply each command. */
  get replicas(): number {
    const members = this.#groups.map(({ entry }) => entry.members.members.length)
    if (members.length > 0) return members.reduce((sum, count) => sum + count, 0) / members.length
    return Math.max(1, this.nodes.filter(({ answer }) => answer === 'here').length)
  }

  get proof(): RootProof | undefined {
    return this.#proof
  }

  /** In order of their ranges; none in a cluster with one log. */
  get groups(): readonly WatchedGroup[] {
    return this.#groups
  }

  /** All logs, including those that have ended; undefined until they are verified. */
  get logs(): readonly KnownLog[] | undefined {
    const proven = this.#proof?.proven
    if (proven === undefined || (hasDirectory(proven.batchRecord) && this.#list === undefined)) return undefined
    return knownLogs(proven, this.#list?.entries ?? [], this.#groups)
  }

  start(): void {
    this.#add(this.#options.home)
    void this.#keepPollingGroups()
    void this.#keepCounting()
    void this.#keepReading()
  }

  /** Discards all verified state. Call it after another trust policy was pinned. */
  resetProof(): void {
    this.#proof = undefined
    this.#groups = []
    this.#list = undefined
    this.#ends = nothingRead
    const nothing = { checked: undefined, uncheckedSince: undefined }
    for (const [address, node] of this.#nodes) this.#nodes.set(address, { ...node, ...nothing })
  }

  get #pollMs(): number {
    return Math.max(pollMs, pollMsPerNode * this.#nodes.size)
  }

  #add(address: string): void {
    if (this.#nodes.has(address) || this.#nodes.size >= nodesMax) return
    const client = new NodeClient(address)
    const nothing = { status: undefined, answeredAt: undefined, checked: undefined, findings: [], metrics: new Map() }
    this.#nodes.set(address, { client, answer: 'waiting', ...nothing })
    void this.#keepPolling(client)
  }

  async #keepPolling(client: NodeClient): Promise<void> {
    for (;;) {
      const seen = await this.#poll(client)
      const node = { ...this.#nodes.get(client.address)!, ...seen }
      this.#nodes.set(client.address, node)
      // Nodes of groups are named by the directory.
      const isFixed = client.address === this.#options.home || this.#groups.length > 0
      const isOver = !isFixed && hasLeft(node, this.nodes)
      if (isOver) this.#nodes.delete(client.address)
      this.#options.onChange()
      if (isOver) return
      await pause(this.#pollMs)
    }
  }

  async #poll(client: NodeClient): Promise<Partial<WatchedNode>> {
    let status: StatusResponse
    try {
      status = await client.status()
    } catch {
      // A browser does not reveal whether the certificate or the connection was refused. The other nodes know more.
      return { answer: 'silent', uncheckedSince: undefined }
    }
    this.#addPeers(status)
    const [checked, findings, metrics] = await Promise.allSettled([
      this.#check(client, status),
      client.findings(),
      client.metrics(),
    ])
    return {
      answer: 'here',
      status,
      answeredAt: Date.now(),
      ...checkedAfter(this.#nodes.get(client.address)!, checked, Date.now()),
      // If a request failed, its previous result is kept.
      ...(findings.status === 'fulfilled' ? { findings: findings.value ?? [] } : {}),
      ...(metrics.status === 'fulfilled' ? { metrics: parseMetrics(metrics.value, wantedSeries) } : {}),
    }
  }

  /** Returns undefined if another trust policy was pinned meanwhile, because the result does not apply to it. */
  async #check(client: NodeClient, status: StatusResponse): Promise<Checked | undefined> {
    let proof: RootProof | undefined
    try {
      // Throws if the node reports a malformed cluster id.
      proof = this.#proof ??= this.#options.proofFor(status)
      const checkpoint = await proof.check(client)
      return proof === this.#proof ? { checkpoint } : undefined
    } catch (problem) {
      if (!(problem instanceof CipherlogError)) throw problem
      return proof === this.#proof ? { problem } : undefined
    }
  }

  /** Adds the peers that a node reports. */
  #addPeers({ peerId, peers }: StatusResponse): void {
    const known = new Set(this.nodes.map(({ status }) => status?.peerId))
    for (const peer of membersAmong(peers)) {
      if (peer.peerId !== peerId && !known.has(peer.peerId)) this.#addNamed(peer.apiAddress)
    }
  }

  #addNamed(address: string): void {
    const origin = originOf(address)
    if (origin !== undefined) this.#add(origin)
  }

  async #keepCounting(): Promise<void> {
    for (;;) {
      const here = this.nodes.filter(({ answer, metrics }) => answer === 'here' && metrics.size > 0)
      const counting = here.map(({ client, metrics, answeredAt: at }) => ({
        address: client.address,
        at: at!,
        metrics,
      }))
      if (counting.length > 0) this.load.record(counting, Date.now())
      // Each node has been asked again by then.
      await pause(counting.length > 0 ? pollsPerSample * this.#pollMs : soonMs)
    }
  }

  async #keepReading(): Promise<void> {
    const reader = new LogEndReader()
    for (;;) {
      const sources = this.#logSources()
      try {
        const proof = this.#proof
        const ends = await reader.read(sources)
        if (proof === this.#proof) this.#ends = ends
        this.#options.onChange()
      } catch {
        // The node or its files are gone. The next round asks another node.
      }
      await pause(sources.length > 0 ? readingMs : soonMs)
    }
  }

  /** Picks, for each log with data, a node that has all its records. */
  #logSources(): LogSource[] {
    const here = this.nodes.filter(({ answer }) => answer === 'here')
    if (this.#groups.length > 0) {
      return this.#groups.flatMap(({ id: group, checkpoint, leaderId }) => {
        const node = here.find(({ status }) => status?.peerId === leaderId)?.client
        return checkpoint === undefined || node === undefined ? [] : [{ node, checkpoint, group }]
      })
    }
    const proven = this.#proof?.proven
    if (proven === undefined || hasDirectory(proven.batchRecord)) return []
    const { checkpoint } = proven
    const node = here.find(({ checked }) => sizeOf(checked) >= checkpoint.size)?.client
    return node === undefined ? [] : [{ node, checkpoint }]
  }

  async #keepPollingGroups(): Promise<void> {
    for (;;) {
      const proven = this.#proof?.proven
      if (proven !== undefined && hasDirectory(proven.batchRecord)) await this.#pollGroups()
      await pause(proven === undefined ? soonMs : groupsMs)
    }
  }

  async #pollGroups(): Promise<void> {
    const proof = this.#proof!
    const { policy } = proof.proven!
    const here = this.nodes.filter(({ answer }) => answer === 'here')
    const list = (await this.#readGroups(proof, here)) ?? this.#list
    if (list === undefined) return
    const clients = new Map(here.map(({ client, status }) => [status!.peerId, client]))
    for (const [peerId, address] of list.addresses) if (!clients.has(peerId)) this.#addNamed(address)
    const known = new Map(this.#groups.map((group) => [group.id, group]))
    const { serving } = list
    const groups = await Promise.all(
      serving.map(async (entry, i) => {
        const before = known.get(toHex(entry.group))
        const offset = (i - (this.#askedGroups % serving.length) + serving.length) % serving.length
        if (offset >= askedGroupsMax) return { ...(before ?? unaskedGroup(entry)), entry }
        const ids = entry.members.members.map(({ peerId }) => toHex(peerId))
        const members = new Map(ids.flatMap((id) => (clients.has(id) ? [[id, clients.get(id)!] as const] : [])))
        return pollGroup({ entry, members, policy, trees: proof.trees, before, now: Date.now() })
      }),
    )
    // Another trust policy may have been pinned meanwhile.
    if (proof !== this.#proof) return
    this.#list = list
    this.#groups = groups
    this.#askedGroups += askedGroupsMax
    this.#options.onChange()
  }

  /** Returns the first list of groups that verifies and is not older than the current one, or undefined. */
  async #readGroups({ proven, trees }: RootProof, here: readonly WatchedNode[]): Promise<ReadGroups | undefined> {
    for (const { client } of here) {
      try {
        const list = await readGroups(client, proven!.policy)
        const { checkpoint, note } = list
        await trees.accept(client, checkpoint, note)
        const isOlder =
          this.#list?.checkpoint.origin === checkpoint.origin && this.#list.checkpoint.size > checkpoint.size
        if (!isOlder) return list
      } catch {
        // The next node is asked.
      }
    }
    return undefined
  }
}

const sizeOf = (checked: Checked | undefined): number =>
  checked !== undefined && 'checkpoint' in checked ? checked.checkpoint.size : 0

/** Waits for `ms`, and then until the page is visible. */
async function pause(ms: number): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, ms))
  while (document.hidden) {
    await new Promise((resolve) => document.addEventListener('visibilitychange', resolve, { once: true }))
  }
}

/** The peer id that the node reports, or else the one that another node reports for its address. */
export function peerIdOf(node: WatchedNode, nodes: readonly WatchedNode[]): string | undefined {
  if (node.status !== undefined) return node.status.peerId
  return nodes.flatMap((other) => peerOf(other, node)?.peerId ?? [])[0]
}

/** Whether the other nodes reach a node that does not answer this browser. */
export const isUnseen = (node: WatchedNode, nodes: readonly WatchedNode[]): boolean =>
  node.answer === 'silent' && nodes.some((other) => peerOf(other, node)?.connected === true)
