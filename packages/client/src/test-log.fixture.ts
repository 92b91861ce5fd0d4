/**
 * A log in memory: the real ledger, real keys, real checkpoints and tiles, behind several endpoints without sockets.
 * Faults are injected between client and replica.
 */
import {
  NotLeaderError,
  RefusedError,
  toHex,
  CipherlogError,
  type Clock,
  type Random,
  type TimedClock,
  concatBytes,
  equalBytes,
  decode,
  encode,
  systemRandom,
} from '@cipherlog/core'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import { loadBfvEvaluator } from '@cipherlog/crypto/evaluate/bfv'
import { publicKeyOf, signLabelled } from '@cipherlog/crypto/signature'
import {
  applied,
  cellProof,
  type Circuit,
  commandBundle,
  groupEntry,
  groupReceipt,
  keyEnvelope,
  leafKinds,
  receipt,
  roles,
  signedApplied,
  signedCommandBundle,
  splitBodies,
  storedValue,
  successorStart,
  type EntryProof,
  type NodeKeys,
  type TrustPolicy,
} from '@cipherlog/format'
import {
  checkpointsProposal,
  createMemoryState,
  handOverProposal,
  Ledger,
  membersProposal,
  orderProposal,
  registryProposal,
  type ClosedBatch,
  type EntryPlace,
  type Leaf,
  type LedgerOptions,
  type State,
} from '@cipherlog/machine'
import { rootOfBatch } from '@cipherlog/merkle/batch'
import { assembleNote, cosignCheckpoint, signCheckpoint } from '@cipherlog/merkle/tree'
import { cosignerName, formatCheckpoint, formatTlogProof } from '@cipherlog/merkle/verify'
import { createInlineVerifier } from '@cipherlog/proof'
import {
  buildGroupStart,
  cosignerMemberOf,
  majorityOf,
  possessionOf,
  signGroupStart,
  type OperatorSigner,
} from '@cipherlog/registry'
import { Cipherlog, type ConnectOptions } from './cipherlog.ts'
import {
  type Connection,
  type Dial,
  type Proposal,
  type RangeQuery,
  type SignRead,
  type WatchQuery,
} from './connection.ts'
import { createGenesis, type CreatedGenesis } from './operator/genesis.ts'
import { TestTrail } from './test-trail.fixture.ts'

type ReplicaKeys = Omit<NodeKeys, 'version'>

/** One call on its way to a replica. */
export interface Call {
  /** Undefined: about the root log. */
  readonly group?: TestLog
  readonly endpoint: string
  readonly method: string
  readonly args: readonly unknown[]
}

/** Passes a call on, or not, and may change its result. */
export type Intercept = (call: Call, next: () => Promise<unknown>) => Promise<unknown>

const pass: Intercept = (_call, next) => next()

export interface TestGenesis extends CreatedGenesis {
  readonly keys: readonly ReplicaKeys[]
  readonly operator: OperatorSigner
}

/** A clock that tests move, without timers. Cosignatures and openings take their time from it. */
export class TestClock implements Clock {
  time = 1_700_000_000_000
  now(): number {
    return this.time
  }
  monotonic(): number {
    return performance.now()
  }
}

/** A clock on which nobody waits: it jumps to the next timer. */
export class JumpingClock implements TimedClock {
  ms = 0
  now(): number {
    return this.ms
  }
  monotonic(): number {
    return this.ms
  }
  after(ms: number, run: () => void): () => void {
    const due = this.ms + ms
    const soon = setImmediate(() => {
      this.ms = Math.max(this.ms, due)
      run()
    })
    return () => clearImmediate(soon)
  }
}

function newReplica(): ReplicaKeys {
  const random: Random = systemRandom
  const [log, cosigner, answer, tls] = [random.bytes(32), random.bytes(32), random.bytes(32), random.bytes(32)]
  return { peerId: concatBytes(random.bytes(12), new Uint8Array(4)), log, cosigner, answer, tls }
}

/** New logs take these in turn, because the check of a new public key takes milliseconds. */
const knownReplicas = Array.from({ length: 30 }, newReplica)
let taken = 0
const nextReplica = (): ReplicaKeys => knownReplicas[taken++ % knownReplicas.length]!

export async function testGenesis(
  options: {
    readonly replicas?: number
    readonly circuits?: readonly Circuit[]
    readonly clock?: Clock
    readonly rulesVersion?: number
  } = {},
): Promise<TestGenesis> {
  const random: Random = systemRandom
  const keys = Array.from({ length: options.replicas ?? 3 }, nextReplica)
  const secretKey = random.bytes(32)
  const created = await createGenesis({
    name: 'test.example/client',
    mode: 'development',
    members: keys.map(cosignerMemberOf),
    answerPossession: ({ cluster, index }) => possessionOf(keys[index]!.answer, roles.answer, cluster),
    operators: { threshold: 1, secretKeys: [secretKey] },
    circuits: options.circuits ?? [],
    ...(options.rulesVersion === undefined ? {} : { rulesVersion: options.rulesVersion }),
    clock: options.clock ?? new TestClock(),
  })
  return { ...created, keys, operator: { index: 0, secretKey } }
}

const verifier = createInlineVerifier()
const ledgerOptions: LedgerOptions = {
  rootOfBatch,
  evaluator: {
    add: async (suite, sum, contributions) => {
      const evaluator = await loadBfvEvaluator(suite as 3 | 4 | 5)
      return contributions.reduce<Uint8Array | undefined>((total, next) => evaluator.add(total, next), sum)!
    },
    switchKey: async (suite, keySwitch, sums) =>
      (await loadBfvEvaluator(suite as 3 | 4 | 5)).switchKey(keySwitch, sums),
  },
}

export class TestLog {
  readonly genesis: TestGenesis
  readonly clock: TestClock
  readonly ledger: Ledger
  /** Index of the endpoint that leads. */
  leader = 0
  intercept: Intercept = pass
  /**
   * How far each replica's clock is ahead, in milliseconds and in order; default 0. `down`: it neither signs nor
   * answers.
   */
  clocksAhead: readonly (number | 'down')[] = []
  /** Calls that arrived, such as `propose`, those for groups too. */
  readonly calls: Call[] = []
  /** The same for all logs of a cluster. */
  #cluster: { readonly root: TestLog; readonly groups: TestLog[]; nextOrder: number }
  /** False: batches stay open until a client asks for a receipt. */
  closeAtOnce = true
  readonly #state: State
  /** The logs that this one continues after a restore or as a group, and the last batch of each. */
  #older: readonly { readonly log: TestLog; readonly end: ClosedBatch }[] = []
  readonly #trail: TestTrail
  /** Applied proposals, and the places at which batches were closed. */
  readonly #entries: { readonly proposal: Proposal | undefined; readonly place: EntryPlace }[] = []
  /** The ledger takes one entry at a time. */
  #applying: Promise<unknown> = Promise.resolve()

  private constructor(
    genesis: TestGenesis,
    clock: TestClock,
    begun: { ledger: Ledger; leaf: Leaf; closed: ClosedBatch },
    state: State,
  ) {
    this.#state = state
    this.genesis = genesis
    this.clock = clock
    this.ledger = begun.ledger
    this.#cluster = { root: this, groups: [], nextOrder: 1 }
    this.#trail = new TestTrail(begun)
  }

  /** Creates a log from a genesis. Two logs of one genesis are a fork. */
  static async create(genesis?: TestGenesis, clock = new TestClock()): Promise<TestLog> {
    const from = genesis ?? (await testGenesis({ clock }))
    const state = createMemoryState()
    return new TestLog(from, clock, await Ledger.create(state, from.signedGenesis, ledgerOptions), state)
  }

  /** The next generation of the present log, on replicas with new keys. Both logs may continue. */
  async restored(generation = this.ledger.generation + 1): Promise<TestLog> {
    const state = createMemoryState()
    for await (const [key, value] of this.#state.iterate(new Uint8Array(0))) state.put(key, value)
    const keys = this.genesis.keys.map(() => newReplica())
    const { registry, group, origin, logTime } = this.ledger
    const { cluster, operatorSetVersion } = registry
    const start = buildGroupStart({
      log: { cluster, group, generation: this.ledger.generation, origin, operatorSetVersion },
      generation,
      end: { treeSize: this.#trail.closed.size, rootHash: this.#trail.closed.rootHash },
      registryHead: registry.head,
      cosigners: { members: keys.map(cosignerMemberOf), quorum: majorityOf(keys.length) },
      possessions: keys.map(({ answer }, i) => [i, possessionOf(answer, roles.answer, cluster)]),
      startedAt: logTime,
    })
    const signed = signGroupStart(start, [this.genesis.operator])
    const chain = registry.policyChain(() => undefined)
    const begun = await Ledger.startGeneration(state, signed, chain, ledgerOptions)
    const clock = new TestClock()
    clock.time = this.clock.time + 1
    const log = new TestLog({ ...this.genesis, keys }, clock, begun, state)
    // The backup's contents. The old log may continue.
    log.#older = [{ log: this, end: this.#trail.closed }]
    return log
  }

  /**
   * Begins the logs that go on from this one, if it has ended. They have the same replicas, and faults are injected at the
   * root log.
   */
  async #startSuccessors(): Promise<void> {
    const { groups } = this.#cluster
    for (const successor of this.ledger.successors) {
      if (groups.some(({ ledger }) => equalBytes(ledger.group, successor.group))) continue
      const state = createMemoryState()
      for await (const [key, value] of this.#state.iterate(new Uint8Array(0))) state.put(key, value)
      const { predecessors } = decode(successorStart, successor.start)
      const before = [...new Set<TestLog>([this, ...groups])].filter(({ ledger }) =>
        predecessors.some(({ origin }) => origin === ledger.origin),
      )
      const right = before[1] && { state: before[1].#state }
      const begun = await Ledger.startSuccessor(state, successor, ledgerOptions, right)
      const group = new TestLog(this.genesis, this.clock, begun, state)
      group.#cluster = this.#cluster
      group.#older = before.map((log) => ({ log, end: log.#trail.closed }))
      groups.push(group)
    }
  }

  /** What the root log says now, in force in this group. */
  async follow(...neighbours: readonly TestLog[]): Promise<void> {
    const { root } = this.#cluster
    const { registry } = root.ledger
    const { size, leaf } = root.#trail.closed
    const events: Uint8Array[] = []
    for (let number = this.ledger.registry.head.number + 1; number <= registry.head.number; number++) {
      events.push(registry.event(number)!.signed)
    }
    const word = {
      version: 1 as const,
      rootBatchRecord: leaf.record,
      tlogProof: await root.#tlogProof(size - 1),
      entries: [this, ...neighbours].map((log) => log.#entry()),
    }
    await this.#take(registryProposal(word, events))
  }

  /** Splits this group by an order of the root log. @param at - the first place of the upper half. */
  async split(at: Uint8Array): Promise<void> {
    const { root } = this.#cluster
    const number = this.#cluster.nextOrder++
    await root.#take(orderProposal({ version: 1, number, group: this.ledger.group, change: { type: 'split', at } }))
    await this.follow()
    await this.#take(handOverProposal({ version: 1, order: number, accepted: true }))
  }

  /** Merges this group with its right neighbour, whose end the root log records first. */
  async merge(right: TestLog): Promise<void> {
    const { root } = this.#cluster
    const number = this.#cluster.nextOrder++
    const change = { type: 'merge', with: right.ledger.group } as const
    await root.#take(orderProposal({ version: 1, number, group: this.ledger.group, change }))
    const yes = handOverProposal({ version: 1, order: number, accepted: true })
    await right.follow()
    await right.#take(yes)
    await right.record()
    await this.follow(right)
    await this.#take(yes)
  }

  /** A node leaves this group by an order of the root log, which records the members that stay. */
  async leave(goes: Uint8Array): Promise<void> {
    const { root } = this.#cluster
    const number = this.#cluster.nextOrder++
    await root.#take(orderProposal({ version: 1, number, group: this.ledger.group, change: { type: 'move', goes } }))
    await this.follow()
    await this.#take(membersProposal({ version: 1, order: number, accepted: true }))
    await this.record()
  }

  /** The root log records how this group has answered its order. Before that no client believes it. */
  async record(): Promise<void> {
    const { size } = this.#trail.closed
    const { record: leafRecord, signed } = this.#trail.leaves[size - 2]!
    const answer = { leafRecord, signed, path: await this.#trail.inclusion(size - 2, size) }
    const checkpoint = { group: this.ledger.group, checkpoint: this.note(), consistency: [], answer }
    await this.#cluster.root.#take(checkpointsProposal({ version: 1, checkpoints: [checkpoint] }))
  }

  /** Applies an entry of the replicas themselves, and closes its batch. */
  async #take(proposal: Omit<Proposal, 'receipt'>): Promise<void> {
    this.clock.time += 1
    const place = this.#place()
    const plan = this.ledger.plan(proposal, place)
    if (plan.outcome === 'refused') throw plan.error
    if (plan.outcome === 'duplicate') throw new Error('the entry is on the log already')
    this.#trail.record(this.ledger.apply(proposal.kind, plan, [], place))
    await this.#close()
  }

  /** This group's entry in the directory. */
  #entry(): EntryProof {
    const { directory } = this.#cluster.root.ledger
    return directory!.prove(directory!.entries.findIndex(({ group }) => equalBytes(group, this.ledger.group)))!
  }

  /** Another log with the same leaves so far, under the same keys. */
  async fork(): Promise<TestLog> {
    const clock = new TestClock()
    clock.time = this.clock.time
    const copy = await TestLog.create(this.genesis, clock)
    for (const { proposal, place } of this.#entries) {
      if (proposal === undefined) {
        await copy.#closeAt(place)
        continue
      }
      const plan = copy.ledger.plan(proposal, place)
      if (plan.outcome !== 'accepted') throw new Error(`the fork does not take an entry: ${plan.outcome}`)
      const good = plan.proofs.map(() => true)
      copy.#trail.record(copy.ledger.apply(proposal.kind, plan, good, place))
      copy.#entries.push({ proposal, place })
    }
    return copy
  }

  get endpoints(): readonly string[] {
    return this.genesis.keys.map((_, i) => `https://replica-${i}.test:7001`)
  }

  /** Of a cluster with many logs, in the order in which they began. */
  get groups(): readonly TestLog[] {
    return this.#cluster.groups
  }

  get trustPolicy(): TrustPolicy {
    return this.genesis.trustPolicy
  }

  get size(): number {
    return this.#trail.leaves.length
  }

  /** Proposals of one kind that have arrived. */
  proposals(kind: number): Proposal[] {
    return this.calls
      .filter(({ method }) => method === 'propose')
      .map(({ args }) => args[0] as Proposal)
      .filter((proposal) => proposal.kind === kind)
  }

  connect(options: Partial<ConnectOptions> = {}): Promise<Cipherlog> {
    const { endpoints, trustPolicy, clock, dial } = this
    return Cipherlog.connect({ endpoints, trustPolicy, clock, dial, readMsMax: 500, proposeMsMax: 2_000, ...options })
  }

  readonly dial: Dial = (endpoint, _checkPeerKey, onFollowed) => {
    const at = this.endpoints.indexOf(endpoint)
    const sayFollowed = (): void => {
      const { head, nameKeys } = this.ledger.registry
      onFollowed?.(this.#cluster.root === this ? (nameKeys.at(-1)?.eventNumber ?? 0) : head.number)
    }
    async function* saying<T>(leaves: AsyncIterable<T>): AsyncGenerator<T> {
      for await (const leaf of leaves) {
        sayFollowed()
        yield leaf
      }
    }
    const call =
      <A extends readonly unknown[], T>(method: string, answer: (...args: A) => Promise<T>) =>
      async (...args: A): Promise<T> => {
        const { root } = this.#cluster
        const made: Call = { ...(root !== this && { group: this }), endpoint, method, args }
        root.calls.push(made)
        const answered = (await root.intercept(made, () => answer(...args))) as T
        sayFollowed()
        return answered
      }
    const connection: Connection = {
      propose: call('propose', (proposal) => this.#propose(at, proposal)),
      status: call('status', (query) => {
        const { keyUses, ...status } = this.#status(at)
        return Promise.resolve(query?.keyUses === true ? { ...status, keyUses } : status)
      }),
      keyEvents: call('keyEvents', (from, max) => Promise.resolve(this.#keyEvents(from, max))),
      checkpoint: call('checkpoint', () => this.#checkpoint()),
      receipt: call('receipt', (leaf, _waitMs, generation) => this.#receipt(leaf, generation)),
      leaf: call('leaf', (leaf, generation) => Promise.resolve(this.#logOf(generation).log.#trail.stored(leaf))),
      value: call('value', (query) => this.#value(query)),
      cell: call('cell', (query) => this.#cell(query)),
      cells: call('cells', ({ namespace, after, max }) => {
        const found = this.ledger.cellNames(namespace, after, max + 1)
        return Promise.resolve({
          cells: found.slice(0, max),
          more: found.length > max,
          appliedLeafCount: this.size,
        })
      }),
      envelope: call('envelope', (id) => this.#envelope(id)),
      session: call('session', (client, number, ended) => Promise.resolve(this.#session(at, client, number, ended))),
      groups: call('groups', () => this.#groups()),
      inGroup: (id) =>
        this.groups.find(({ ledger }) => equalBytes(ledger.group, id))!.dial(endpoint, () => undefined, onFollowed),
      findCommand: call('findCommand', ({ client, namespace, idempotencyKey }) => {
        const use = this.ledger.firstUse(client, namespace, idempotencyKey)
        return Promise.resolve(use && { generation: use.generation ?? 0, leaf: use.leaf, command: use.command })
      }),
      tile: call('tile', (path) => Promise.resolve(this.#trail.tile(path))),
      watch: (query, signal, sign) => saying(this.#watch(endpoint, query, signal, sign)),
      readLeaves: (query, signal, sign) => saying(this.#readLeaves(endpoint, query, signal, sign)),
      peerKey: publicKeyOf(this.genesis.keys[at]!.tls),
      close: () => undefined,
    }
    return connection
  }

  /** Signs a batch's size, the newest if none is named, as the quorum of all replicas, at the clock's time. */
  note({ size, rootHash } = this.#trail.closed): string {
    const { origin, registry } = this.ledger
    const text = formatCheckpoint({ origin, size, rootHash })
    return assembleNote(text, [
      signCheckpoint(text, { name: origin, secretKey: this.genesis.keys[0]!.log }),
      ...this.genesis.keys.flatMap(({ peerId, cosigner }, at) => {
        const ahead = this.clocksAhead[at] ?? 0
        if (ahead === 'down') return []
        const name = cosignerName(registry.genesis.name, toHex(peerId))
        const timeSeconds = Math.floor((this.clock.time + ahead) / 1000)
        return [cosignCheckpoint(text, { name, secretKey: cosigner, timeSeconds })]
      }),
    ])
  }

  /** Applies a proposal as a leader would. Returns the answer that replica `at` signs. */
  #propose(at: number, proposal: Proposal): Promise<{ applied: Uint8Array; duplicate: boolean }> {
    const done = this.#applying.then(async () => {
      if (at !== this.#cluster.root.leader) throw new NotLeaderError(toHex(this.genesis.keys[this.leader]!.peerId))
      this.clock.time += 1
      const place = this.#place()
      const plan = this.ledger.plan(proposal, place)
      if (plan.outcome === 'refused') throw plan.error
      if (plan.outcome === 'duplicate') return this.#answer(at, plan.answer, true)
      const first = this.ledger.plan(proposal)
      const inadmissible = first.outcome === 'accepted' ? first.admission.inadmissible : undefined
      if (inadmissible !== undefined) throw refusal('ERR_GATE', inadmissible.command)
      const good = await verifier.verify(plan.proofs)
      const bad = plan.proofs[good.indexOf(false)]
      if (bad !== undefined) throw refusal('ERR_PROOF', bad.command)
      const leaf = this.ledger.apply(proposal.kind, plan, good, place)
      this.#entries.push({ proposal, place })
      this.#trail.record(leaf)
      if (this.closeAtOnce || this.ledger.batchDue) await this.#close()
      return this.#answer(at, { leaf: leaf.leafIndex, digest: leaf.digest, verdicts: leaf.verdicts }, false)
    })
    this.#applying = done.catch(() => undefined)
    return done
  }

  #place() {
    return { logIndex: this.ledger.appliedIndex + 1, logTime: this.clock.time }
  }

  async #close(): Promise<void> {
    await this.#closeAt(this.#place())
  }

  async #closeAt(place: EntryPlace): Promise<void> {
    const closed = await this.ledger.close(place)
    if (closed === undefined) return
    this.#entries.push({ proposal: undefined, place })
    this.#trail.close(closed)
    await this.#startSuccessors()
  }

  #answer(
    at: number,
    answer: { readonly leaf: number; readonly digest: Uint8Array; readonly verdicts: readonly number[] },
    duplicate: boolean,
    { origin }: { readonly origin: string } = this.ledger,
  ) {
    const { leaf, digest, verdicts } = answer
    const statement = encode(applied, { version: 1, origin, leaf, digest, verdicts: [...verdicts] })
    const signature = signLabelled(this.genesis.keys[at]!.answer, labels.applied, statement)
    return { applied: encode(signedApplied, [statement, signature]), duplicate }
  }

  #session(at: number, client: Uint8Array, number: number | undefined, ended?: Uint8Array) {
    const last = number === undefined ? undefined : this.ledger.lastAnswer(client, number, ended)
    const log = ended === undefined ? this.ledger : this.#before(ended).ledger
    return { ...this.ledger.sessions(client, ended), lastAnswer: last && this.#answer(at, last, true, log).applied }
  }

  /** An ended log that this one goes on from. */
  #before(group: Uint8Array): TestLog {
    const isBehind = (log: TestLog): boolean =>
      equalBytes(log.ledger.group, group) || log.#older.some((older) => isBehind(older.log))
    return equalBytes(this.ledger.group, group)
      ? this
      : this.#older.find(({ log }) => isBehind(log))!.log.#before(group)
  }

  async #groups() {
    const { checkpoint, lastLeaf, proof } = await this.#checkpoint()
    return {
      ...{ checkpoint, lastLeaf, proof },
      entries: (this.ledger.directory?.entries ?? []).map((entry) => encode(groupEntry, entry)),
      nodes: this.genesis.keys.map(({ peerId }, i) => ({ peerId: toHex(peerId), apiAddress: this.endpoints[i]! })),
    }
  }

  #status(at: number) {
    const ahead = this.clocksAhead[at] ?? 0
    if (ahead === 'down') throw new CipherlogError('ERR_UNAVAILABLE', 'The replica is down.')
    const { origin, registry, group, generation, appliedIndex, logTime } = this.ledger
    const ids = this.genesis.keys.map(({ peerId }) => toHex(peerId))
    return {
      origin,
      cluster: toHex(registry.cluster),
      group: toHex(group),
      generation,
      peerId: ids[at]!,
      role: at === this.leader ? 'leader' : 'follower',
      leaderId: ids[this.leader],
      term: 1,
      commitIndex: appliedIndex,
      appliedIndex,
      treeSize: this.size,
      publishedSize: this.#trail.closed.size,
      registryNumber: registry.head.number,
      logTime,
      peers: ids.map((peerId, i) => ({
        peerId,
        apiAddress: this.endpoints[i]!,
        connected: true,
        matchIndex: undefined,
        learner: false,
      })),
      mode: 'development',
      trailFrom: 0,
      olderGenerations: this.#olderGenerations,
      version: '0.1.0',
      clockMs: this.clock.time + ahead,
      provingKeys: 'none',
      keyUses: this.ledger.usedVersions.map((use) => ({ ...use, keyset: toHex(use.keyset) })),
    }
  }

  #keyEvents(from: number, max: number): Uint8Array[] {
    const { registry } = this.ledger
    const events: Uint8Array[] = []
    for (let number = from; number <= registry.head.number && events.length < max; number++) {
      events.push(number === 0 ? registry.signedGenesis : registry.event(number)!.signed)
    }
    return events
  }

  async #checkpoint() {
    const { size } = this.#trail.closed
    return {
      checkpoint: this.note(),
      policyChain: this.ledger.registry.policyChain(() => undefined),
      lastLeaf: this.#trail.leaves[size - 1]!.record,
      proof: await this.#trail.inclusion(size - 1, size),
    }
  }

  async #tlogProof(leaf: number, closed = this.#trail.closed): Promise<string> {
    const proof = await this.#trail.inclusion(leaf, closed.size)
    return formatTlogProof({ index: leaf, proof, checkpoint: this.note(closed) })
  }

  async #receipt(leaf: number, generation?: number): Promise<Uint8Array> {
    const { log, end } = this.#logOf(generation)
    if (log === this && leaf >= this.#trail.closed.size) await this.#close()
    const proof = {
      leafRecord: log.#trail.leaves[leaf]!.record,
      tlogProof: await log.#tlogProof(leaf, end),
      policyChain: this.#cluster.root.ledger.registry.policyChain(() => undefined),
    }
    const { root } = log.#cluster
    if (root === log) return encode(receipt, { version: 1, ...proof })
    const { size, leaf: last } = root.#trail.closed
    return encode(groupReceipt, {
      version: 2,
      ...proof,
      entry: log.#entry(),
      rootBatchRecord: last.record,
      rootTlogProof: await root.#tlogProof(size - 1),
    })
  }

  async #value({ namespace, key }: { namespace: string; key: Uint8Array }) {
    const bytes = this.ledger.value(namespace, key)
    const appliedLeafCount = this.size
    if (bytes === undefined) return { value: undefined, appliedLeafCount }
    const { leaf, command, generation = 0, removed } = decode(storedValue, bytes)
    const { log: written, end } = this.#logOf(generation)
    const { record, signed, trailBody } = written.#trail.leaves[leaf]!
    const { heads } = decode(commandBundle, decode(signedCommandBundle, signed)[0])
    const bodies = splitBodies(heads, trailBody, ['ciphertext', 'proof'])
    const ciphertext = removed === true ? new Uint8Array(0) : bodies[command]!.ciphertext!
    const tlogProof = leaf < (end ?? written.#trail.closed).size ? await written.#tlogProof(leaf, end) : ''
    return { value: { leaf, command, ciphertext, record, signed, tlogProof }, appliedLeafCount }
  }

  /** Without `end`, the log continues. */
  #logOf(generation = this.ledger.generation): { readonly log: TestLog; readonly end?: ClosedBatch } {
    if (generation === this.ledger.generation) return { log: this }
    const older = this.#older.find(({ log }) => [log.ledger.generation, ...log.#olderGenerations].includes(generation))
    return generation === older!.log.ledger.generation ? older! : older!.log.#logOf(generation)
  }

  get #olderGenerations(): number[] {
    const generations = this.#older.flatMap(({ log }) => [...log.#olderGenerations, log.ledger.generation])
    return [...new Set(generations)].sort((a, b) => a - b)
  }

  async #cell({ namespace, key }: { namespace: string; key: Uint8Array }) {
    await this.#close()
    const proven = this.ledger.cell(namespace, key)
    if (proven === undefined) return undefined
    const { leaf } = this.#trail.closed
    const tlogProof = await this.#tlogProof(leaf.leafIndex)
    return { cellProof: encode(cellProof, proven), batchRecord: leaf.record, tlogProof }
  }

  async #envelope(id: Uint8Array) {
    const stored = this.ledger.envelope(id)!
    if (stored.erased !== undefined) throw new CipherlogError('ERR_ERASED', 'The subject of this envelope was erased.')
    return { fixed: encode(keyEnvelope, stored.envelope), wraps: stored.wraps }
  }

  async *#readLeaves(endpoint: string, query: RangeQuery, signal: AbortSignal, sign: SignRead | undefined) {
    await this.intercept({ endpoint, method: 'readLeaves', args: [query, sign] }, () => Promise.resolve())
    const { fromLeaf, lastLeaf, namespace } = query
    this.#checkServes()
    const { log, end } = this.#logOf(query.generation)
    const size = end?.size ?? log.size
    const isBackwards = lastLeaf < fromLeaf
    const [first, last] = isBackwards
      ? [lastLeaf, Math.min(fromLeaf, size - 1)]
      : [fromLeaf, Math.min(lastLeaf, size - 1)]
    const numbers = Array.from({ length: Math.max(0, last - first + 1) }, (_, i) => first + i)
    for (const leaf of isBackwards ? numbers.reverse() : numbers) {
      if (signal.aborted) return
      const { record, signed, body } = log.#trail.stored(leaf)
      const heads =
        record[2] === leafKinds.commandBundle ? decode(commandBundle, decode(signedCommandBundle, signed)[0]).heads : []
      if (namespace !== undefined && !heads.some((head) => head.namespace === namespace)) continue
      const watched = { leaf, record, signed, body }
      yield (await this.intercept({ endpoint, method: 'watched', args: [leaf, sign] }, () =>
        Promise.resolve(watched),
      )) as typeof watched
    }
    const nothing = new Uint8Array(0)
    if (!isBackwards) yield { leaf: Math.max(fromLeaf, last + 1), record: nothing, signed: nothing, body: nothing }
  }

  /** An ended log is read in the one that goes on from it. */
  #checkServes(): void {
    if (this.ledger.range === undefined) throw new RefusedError('ERR_GROUP_ENDED', 'The log has ended.')
  }

  async *#watch(endpoint: string, query: WatchQuery, signal: AbortSignal, sign: SignRead | undefined) {
    await this.intercept({ endpoint, method: 'watch', args: [query, sign] }, () => Promise.resolve())
    const { log, end } = this.#logOf(query.generation)
    const known = Math.max(query.fromLeaf, query.knownSize ?? 0)
    const size = end?.size ?? log.size
    if (known > size) throw new CipherlogError('ERR_NOT_FOUND', `The log has ${size} leaves, not ${known}.`)
    for (let leaf = query.fromLeaf; !signal.aborted;) {
      if (leaf >= (end?.size ?? Infinity)) return
      if (end === undefined) this.#checkServes()
      if (leaf >= log.size) {
        await log.#trail.more(signal)
        continue
      }
      const { record, signed, body } = log.#trail.stored(leaf)
      const watched = { leaf, record, signed, body }
      yield (await this.intercept({ endpoint, method: 'watched', args: [leaf, sign] }, () =>
        Promise.resolve(watched),
      )) as typeof watched
      leaf++
    }
  }
}

/** A refusal as it arrives over the network, with details as text. */
function refusal(code: string, command: number): CipherlogError {
  return new RefusedError(code, `Command ${command} is refused.`, { details: { command: String(command) } })
}

/** SHA-256 of a text, in place of ids. */
export function idOf(text: string): Uint8Array {
  return sha256(new TextEncoder().encode(text)).slice(0, 16)
}
