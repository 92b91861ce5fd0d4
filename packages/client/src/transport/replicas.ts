/**
 * The replicas of a cluster: their addresses, the choice of the next one, and the errors after which another one is
 * tried.
 *
 * Reads and proposals both go to the replica that last led. If a replica cannot be reached, lags or returns invalid
 * data, the next one is asked. Invariant: once keys are pinned, no connection to another key stays open.
 */
import type { Proposal, ProposalAnswer } from '@cipherlog/api'
import {
  CipherlogError,
  doubledPause,
  equalBytes,
  errorCode,
  extendingBytesMax,
  limitClock,
  NotLeaderError,
  PolicyError,
  ProposalOutcomeUnknownError,
  toHex,
  type Random,
  type TimedClock,
  type Traffic,
} from '@cipherlog/core'
import type { ReadSigner } from '../keys/read-signer.ts'
import { noteAnswer, noteFault } from '../model/deadline.ts'
import { noteFailedRequest } from '../model/value-problems.ts'
import { checkedAddress, isAddress } from './addresses.ts'
import { ConnectionEvents, type ConnectionEvent } from './connection-events.ts'
import type { Connection, Dial, ReplicaStatus } from './connection.ts'
import { faultOf, noteVerified, WithoutAnswer } from './faults.ts'
import { Answers, HedgeDelay, LostRequests, SignsOfLife } from './hedged-request.ts'
import { NodeRoutes, type NamedNode } from './node-routes.ts'
import { signing } from './signed-connection.ts'

/** The maximum number of known addresses: seven replicas, those from before a membership change, and some to spare. */
const addressesMax = 64
/** The members that one answer to a poll may name. Voters come first, and the directory names the members of groups. */
const polledMembersMax = 16
const backoffMsMin = 25
const backoffMsMax = 1_000
/**
 * How long a read is retried while every endpoint refuses the connection. No process listens there, and an application
 * should learn that before its own caller gives up. A restarted replica listens again sooner, unless its log is long.
 * Writes wait longer, because their bytes must be resent.
 */
const refusedMsMax = 5_000
/** How long a replica is asked last after it has failed to answer a request that another one answered. */
const silentMsMax = 10_000
/** Time to wait for the last replica that may have an answer, once all others have failed. */
const lastMsMax = 5_000
/**
 * After this time without an answer to a proposal, the other replicas are asked whether one of them is the new leader.
 */
const successorMsMin = 500
const successorMsMax = 2_000

/** Time in which a healthy cluster publishes a checkpoint that covers what it has just applied. */
export const publishingMs = 1_000

type LimitName = 'readMsMax' | 'proposeMsMax'

export interface ReplicasOptions {
  /** `https://host:port`, at least one. */
  readonly endpoints: readonly string[]
  readonly dial: Dial
  readonly clock: TimedClock
  readonly random: Random
  /** Time for which a read tries one replica after another, in milliseconds. */
  readonly readMsMax: number
  /** The limits that the application has set. They do not extend on a slow line. */
  readonly fixedLimits?: Readonly<Partial<Record<LimitName, number | undefined>>>
  readonly onConnection?: ((event: ConnectionEvent) => void) | undefined
  /** Called whenever all known addresses have failed, so that the owner can look for others. */
  readonly onExhausted?: () => void
  /** `own` if `dial` takes routes; for a group, those of the root log. Default: no request is forwarded. */
  readonly routes?: 'own' | NodeRoutes | undefined
  /** For a group, the replicas of the root log. */
  readonly root?: Replicas
}

/** The replica answers correctly but lags. Wait, or ask another one. */
export class BehindError extends CipherlogError {
  override readonly name = 'BehindError'
  constructor(message: string, details: Readonly<Record<string, unknown>> = {}) {
    super('ERR_REPLICA_BEHIND', message, { details })
  }
}

export function olderState(namespace: string): BehindError {
  return new BehindError(`The replica has an older state of ${namespace} than this client has seen.`)
}

type Ask<T> = (connection: Connection, address: string) => Promise<T>

export class Replicas {
  /** Code that calls a replica without going through this class reports the outcome here. */
  readonly events: ConnectionEvents
  readonly routes: NodeRoutes | undefined
  readonly #options: ReplicasOptions
  readonly #addresses: string[]
  /** For each address from a poll, the address of the replica that has named it first. The oldest comes first. */
  readonly #namedBy = new Map<string, string>()
  readonly #connections = new Map<string, Connection>()
  /** The same connections for {@link Replicas.read}, which itself knows whether it still waits for an answer. */
  readonly #forReads = new WeakMap<Connection, Connection>()
  #preferred = 0
  /** The newest key event that any group has synced, according to the answers so far. */
  #syncedEvent = 0
  #pinned: ReadonlySet<string> | undefined
  /** Whether a replica was asked for the addresses of the pinned keys. */
  #addressesAsked = false
  #renewPins: (() => void) | undefined
  #signer: ReadSigner | undefined
  readonly #closed = new AbortController()
  #restored: PolicyError | undefined
  readonly #hedgeDelay = new HedgeDelay()
  readonly #life = new SignsOfLife()
  readonly #lost = new LostRequests((address) => {
    if (!this.isOver) this.#connections.get(address)?.cancelReads?.()
  })
  /** The sum over all replicas, because they may share one line. */
  readonly #traffic: Traffic
  /**
   * Replicas that stayed silent while another one answered, each with the monotonic time until which it is asked last.
   */
  readonly #silent = new Map<string, number>()

  constructor(options: ReplicasOptions) {
    this.#options = options
    const sum = (of: keyof Traffic): number => {
      let total = 0
      for (const { line } of (options.root ?? this).#connections.values()) total += line?.[of] ?? 0
      return total
    }
    this.#traffic = {
      get busyMs() {
        return sum('busyMs')
      },
      get bytes() {
        return sum('bytes')
      },
    }
    this.events = new ConnectionEvents(
      options.onConnection,
      options.onExhausted,
      (address, error) => {
        noteFailedRequest(error)
        if (faultOf(error) === 'transient') noteFault(options.clock, address, error)
        if (this.events.isLost(address)) this.routes?.lost(address)
      },
      () => noteAnswer(options.clock),
    )
    const shared = options.routes === 'own' ? undefined : options.routes
    this.#addresses = [
      ...new Set(options.endpoints.map((each) => (shared?.isForwarded(each) ? each : checkedAddress(each)))),
    ]
    if (this.#addresses.length === 0) throw new TypeError('name at least one endpoint, such as https://127.0.0.1:7001')
    this.routes = options.routes === 'own' ? this.#createRoutes() : shared
  }

  #createRoutes(): NodeRoutes {
    const routes = new NodeRoutes({
      endpoints: [...this.#addresses],
      clock: this.clock,
      connection: (address) => this.connection(address),
      dial: (route) => {
        this.#requireOpen()
        return this.#options.dial(route, (key) => this.#problemOfKey(route, key))
      },
      onChanged: (address) => {
        this.#connections.get(address)?.close()
        this.#connections.delete(address)
        this.learn([address])
      },
    })
    this.closed.addEventListener('abort', () => routes.close())
    return routes
  }

  #requireOpen(): void {
    if (this.#closed.signal.aborted) throw new CipherlogError('ERR_CLOSED', 'This log handle is closed; connect again.')
    if (this.restored !== undefined) throw this.restored
  }

  /** The error of every request, once the client has verified that a restore has ended the generation of this handle. */
  get restored(): PolicyError | undefined {
    return (this.#options.root ?? this).#restored
  }

  endGeneration(error: PolicyError): void {
    noteVerified(error)
    this.#restored = error
  }

  /** Whether no replica will ever be asked again. */
  get isOver(): boolean {
    return this.closed.aborted || this.restored !== undefined
  }

  get clock(): TimedClock {
    return this.#options.clock
  }

  get random(): Random {
    return this.#options.random
  }

  /** Time for which a read tries one replica after another, in milliseconds. */
  get readMsMax(): number {
    return this.#options.readMsMax
  }

  /** A clock for one time limit, which stands still while a slow line is busy. @param name - the option that sets the limit. */
  limitClock(name?: LimitName): TimedClock {
    const isFixed = name !== undefined && (this.#options.root ?? this).#options.fixedLimits?.[name] !== undefined
    return isFixed ? this.clock : limitClock(this.clock, this.#traffic)
  }

  /** For one read: tells whether a replica is sending at the minimum rate, until so much has moved that it must have answered. */
  watchLines(): (address: string) => boolean {
    const bytesEnd = this.#traffic.bytes + extendingBytesMax
    return (address) =>
      (this.#options.root ?? this).#connections.get(address)?.line?.isReceiving === true &&
      this.#traffic.bytes < bytesEnd
  }

  get addresses(): readonly string[] {
    return this.#addresses
  }

  get areSeveral(): boolean {
    return Math.min(this.#addresses.length, this.#pinned?.size ?? Infinity) > 1
  }

  /** The addresses at which always the same node answers. */
  get nodeAddresses(): readonly string[] {
    return this.#addresses.filter((address) => this.routes?.isBalancer(address) !== true)
  }

  /** The addresses to give to another client in the same network. */
  get endpoints(): string[] {
    return this.#addresses.filter((address) => this.routes?.isForwarded(address) !== true)
  }

  /** The routes to all nodes, for transfers that open their own connections. */
  get nodeRoutes(): string[] {
    return this.nodeAddresses.map((address) => this.routes?.routeTo(address) ?? address)
  }

  /** The address to dial. */
  #routeTo(address: string): string {
    return this.#options.routes === 'own' ? this.routes!.routeTo(address) : address
  }

  /** The address under which this client knows a node that a replica has named. */
  addressOf(node: NamedNode): string {
    return this.routes?.addressOf(node) ?? node.apiAddress
  }

  /** The number of the newest key event that any group has synced, as replicas claim. 0 if none has reported one. */
  get syncedEvent(): number {
    return this.#syncedEvent
  }

  noteSyncedEvent(number: number): void {
    this.#syncedEvent = Math.max(this.#syncedEvent, number)
  }

  /** Discards a claim that no replica of the root log could prove. */
  forgetSyncedEvent(): void {
    this.#syncedEvent = 0
  }

  /** Aborts with {@link close}. */
  get closed(): AbortSignal {
    return this.#closed.signal
  }

  /** The address that is asked next. */
  get preferred(): string {
    return this.#addresses[this.#preferred % this.#addresses.length]!
  }

  /** Identifies the replica at an address by its TLS key, because it can have several. With certificates of a CA, by the address. */
  replicaAt(address: string): string {
    const peerKey = this.#connections.get(address)?.peerKey
    return peerKey === undefined ? address : toHex(peerKey)
  }

  connection(address: string = this.preferred): Connection {
    this.#requireOpen()
    this.routes?.used(address)
    let connection = this.#connections.get(address)
    if (connection === undefined) {
      const dialled = this.#options.dial(
        this.#routeTo(address),
        (key) => {
          const problem = this.#problemOfKey(address, key)
          // The replica may have joined after the keys were pinned. Meanwhile the caller continues with the next one.
          if (problem !== undefined) this.#renewPins?.()
          return problem
        },
        (event) => this.noteSyncedEvent(event),
      )
      connection = signing(dialled, () => this.#signer)
      this.#forReads.set(connection, this.#lost.countCalls(address, connection))
      this.#connections.set(address, connection)
    }
    return connection
  }

  /**
   * Restricts connections to these TLS keys. If some are new, the addresses of the replicas are requested in the
   * background.
   * @param keys - raw Ed25519, 32 bytes each.
   */
  pin(keys: readonly Uint8Array[]): void {
    const before = this.#pinned
    this.#pinned = new Set(keys.map(toHex))
    if (keys.some((key) => !before?.has(toHex(key)))) this.#addressesAsked = false
    for (const [address, connection] of [...this.#connections]) {
      const { peerKey } = connection
      if (peerKey !== undefined && this.#problemOfKey(address, peerKey) !== undefined) {
        connection.close()
        this.#connections.delete(address)
        if (address === this.preferred) this.next(address)
      }
    }
    if (!this.#addressesAsked) void this.#askAddresses(this.#pinned.size)
  }

  /**
   * Learns addresses, so that this client works even if its first endpoints go away. Never rejects: without an answer,
   * the next proof asks again.
   * @param peersMax - bounds the list, in case the replica lies.
   */
  async #askAddresses(peersMax: number): Promise<void> {
    this.#addressesAsked = true
    try {
      const address = this.preferred
      const asking = this.connection(address).status()
      this.routes?.survey(address, asking)
      const { peerId: self, peers } = await asking
      for (const peer of peers.slice(0, peersMax)) if (peer.peerId !== self) this.#indexOf(this.addressOf(peer))
    } catch {
      this.#addressesAsked = false
    }
  }

  /** Adds addresses that a replica has named. They are not verified: the replica there must still show a listed key. */
  learn(addresses: readonly string[]): void {
    for (const address of addresses) this.#indexOf(address)
  }

  /** As {@link Replicas.learn}, for the members in the status of the replica at `from`. They get room if the list is full. */
  learnMembers(from: string, { peerId: self, peers }: ReplicaStatus): void {
    for (const peer of peers.slice(0, polledMembersMax)) {
      const address = peer.peerId === self ? '' : this.addressOf(peer)
      if (!isAddress(address) && this.routes?.isForwarded(address) !== true) continue
      const known = this.#addresses.length
      let at = this.#indexOf(address)
      if (at === -1 && this.#makeRoom()) at = this.#indexOf(address)
      else if (at < known) continue
      this.#namedBy.set(this.#addresses[at]!, from)
    }
  }

  /** The replica from which a poll has learned an address. */
  namedBy(address: string): string | undefined {
    return this.#namedBy.get(address)
  }

  /** Forgets the oldest address from the replica that has named the most, so that one replica cannot crowd out the others. */
  #makeRoom(): boolean {
    const { preferred } = this
    const lists = new Map<string, string[]>()
    for (const [address, by] of this.#namedBy)
      if (address !== preferred) lists.set(by, [...(lists.get(by) ?? []), address])
    const address = [...lists.values()].sort((a, b) => b.length - a.length)[0]?.[0]
    if (address === undefined) return false
    this.#namedBy.delete(address)
    this.#addresses.splice(this.#addresses.indexOf(address), 1)
    this.#preferred = this.#addresses.indexOf(preferred)
    return true
  }

  /**
   * The open connection to an address, or else one that lasts until the caller closes it, so that no socket is left behind. That
   * one accepts any key, because the replica may have joined after the keys were pinned.
   */
  borrow(address: string): Pick<Connection, 'status' | 'close'> {
    const open = this.#connections.get(address)
    if (open?.isOpen === true) return { status: () => open.status(), close: () => undefined }
    return this.#options.dial(this.#routeTo(address), () => undefined)
  }

  /** The index of an address, which is added if it is new. -1 if it is invalid or the list is full. */
  #indexOf(address: string): number {
    const isForwarded = this.routes?.isForwarded(address) === true
    if (!isForwarded && !isAddress(address)) return -1
    const origin = isForwarded ? address : new URL(address).origin
    const at = this.#addresses.indexOf(origin)
    return at === -1 && this.#addresses.length < addressesMax ? this.#addresses.push(origin) - 1 : at
  }

  #problemOfKey(address: string, key: Uint8Array): CipherlogError | undefined {
    if (this.#pinned === undefined || this.#pinned.has(toHex(key))) return undefined
    return new PolicyError(
      'ERR_POLICY_ENDPOINT',
      `${address} shows a TLS key that the cosigner set does not list; nothing was sent there. Check the address.`,
      { details: { address, key } },
    )
  }

  /** Moves on to the next address, unless another caller has done so already. */
  next(from: string): void {
    if (this.preferred === from) this.#preferred = (this.#preferred + 1) % this.#addresses.length
  }

  /**
   * Prefers the leader that `from` names. The address is not verified. A wrong one costs one attempt, because the
   * replica there must still show a listed key.
   */
  async follow(leaderId: string | undefined, from: string): Promise<void> {
    if (leaderId === undefined) return this.next(from)
    let status: ReplicaStatus
    try {
      status = await this.connection(from).status()
    } catch (error) {
      if (!(error instanceof CipherlogError)) throw error
      return this.next(from)
    }
    await this.routes?.settled
    const leader = status.peers.find(({ peerId }) => peerId === leaderId)
    const at = leader === undefined ? -1 : this.#indexOf(this.addressOf(leader))
    const address = this.#addresses[at] ?? from
    const isShared = status.peers.some((peer) => peer !== leader && peer.connected && this.addressOf(peer) === address)
    // Another address may then be the leader's proxy, so each gets its turn.
    if (address === from || isShared || this.events.isLost(address)) return this.next(from)
    this.#preferred = at
  }

  /**
   * A replica that refuses a proposal may only pose as the leader. Unless it has applied the last one, the others are asked.
   * @returns whether another replica says that it leads, and is now preferred.
   */
  async leaveIfPosing(address: string): Promise<boolean> {
    if (address === this.events.leader || this.#addresses.length === 1 || this.isOver) return false
    const leader = await this.#otherLeader(address, true)
    if (leader !== undefined) this.#preferred = this.#addresses.indexOf(leader)
    return leader !== undefined
  }

  /**
   * Runs `ask` on one replica after another until it succeeds. If an answer is late, the next one is asked too, and the
   * first answer counts. An answer is not late while the replica's line is receiving. Faults of single replicas are retried until `readMsMax` has passed. A replica that refuses, has sent
   * invalid data, or does not know the call, is not asked again.
   * @param ask - may run on several replicas at a time.
   * @param options.worksMs - time that a healthy replica may need for the answer, such as for the next checkpoint.
   * @throws the last error; `ERR_CLOSED` after {@link Replicas.close}.
   */
  read<T>(ask: Ask<T>, { worksMs = 0 }: { readonly worksMs?: number } = {}): Promise<T> {
    const { clock } = this.#options
    const start = clock.monotonic()
    const hedgeMs = this.#hedgeDelay.ms + worksMs
    const address = this.#nextToAsk([], start)!
    const answer = this.#timed(address, ask, worksMs === 0, start)
    return new Promise((resolve, reject) => {
      let isLate = false
      const turnToOthers = (): void => {
        const answers = new Answers<T>(clock)
        answers.add(address, answer, start)
        this.#readFromOthers(ask, { answers, start, isLate }, { hedgeMs, worksMs })
          .finally(() => this.#drop(answers, answers.awaited))
          .then(resolve, reject)
      }
      const cancel = clock.after(hedgeMs, () => {
        isLate = true
        turnToOthers()
      })
      answer.then(
        (value) => {
          if (isLate) return
          cancel()
          this.#lost.endWait(address)
          resolve(value)
        },
        () => {
          if (isLate) return
          cancel()
          turnToOthers()
        },
      )
    })
  }

  /** Continues a {@link Replicas.read} whose first answer is late or has failed. */
  async #readFromOthers<T>(
    ask: Ask<T>,
    { answers, start, isLate }: { readonly answers: Answers<T>; readonly start: number; readonly isLate: boolean },
    { hedgeMs, worksMs }: { readonly hedgeMs: number; readonly worksMs: number },
  ): Promise<T> {
    const { clock, readMsMax } = this.#options
    const limit = this.limitClock('readMsMax')
    const isReceiving = this.watchLines()
    /** Endpoints that have refused the connection since the last other event. */
    const refused = new Set<string>()
    const noLeader = new NoLeader()
    const without = new WithoutAnswer(this.areSeveral)
    let waitMs = hedgeMs
    for (let attempt = 0, hasWaited = isLate; ; hasWaited = false) {
      const answer = hasWaited || waitMs === 0 ? undefined : await answers.next(waitMs)
      if (answer === undefined) {
        // A replica that poses as a slow line must not hold a read beyond the limit that the application has set.
        const isOverdue = limit === clock && clock.monotonic() > start + readMsMax
        const receiving = isOverdue ? [] : answers.awaited.filter(isReceiving)
        // Two copies would share the line.
        this.#drop(answers, receiving.slice(1))
        if (waitMs > 0 && (receiving.length > 0 || this.#isBusy(answers, hedgeMs))) continue
        const address = this.#nextToAsk([...answers.awaited, ...without.done])
        if (address === undefined) {
          if (without.error !== undefined && waitMs === lastMsMax) throw without.error
          waitMs = without.error === undefined ? Infinity : lastMsMax
          continue
        }
        waitMs = hedgeMs
        answers.add(address, this.#timed(address, ask, worksMs === 0))
        continue
      }
      this.#lost.endWait(answer.address)
      if ('value' in answer) {
        const now = clock.monotonic()
        // A replica that has held a read up for long does not get the next one soon.
        for (const silent of answers.awaited)
          this.#silent.set(silent, now + Math.max(silentMsMax, now - answers.askedAt(silent)))
        return answer.value
      }
      const { address, error } = answer
      const fault = faultOf(error)
      if (fault === 'final' || error === this.restored) throw error
      noLeader.record(address, error)
      without.record(address, this.replicaAt(address), error, fault === 'invalid')
      const isLast = answers.awaited.length === 0 && this.#nextToAsk(without.done) === undefined
      if (without.error !== undefined && isLast) throw without.error
      if (error instanceof NotLeaderError) await this.follow(leaderIdOf(error), address)
      else if (errorCode(error) !== 'ERR_UNIMPLEMENTED') this.next(address)
      if (isRefused(error)) refused.add(address)
      else refused.clear()
      const isNobodyThere = this.#addresses.every((each) => refused.has(each))
      waitMs = this.backoff(attempt++, error)
      const msMax = isNobodyThere ? Math.min(readMsMax, refusedMsMax) : readMsMax
      if (limit.monotonic() + waitMs > start + msMax) {
        throw (
          noLeader.explain('so the newest value cannot be confirmed', 'Start them, or read without `linearizable`.') ??
          error
        )
      }
    }
  }

  #drop(answers: Answers<unknown>, addresses: readonly string[]): void {
    for (const address of addresses) {
      answers.drop(address)
      this.#lost.endWait(address, true)
    }
  }

  /** Whether a replica that was asked is busy with other requests, so that its answer can still be expected. */
  #isBusy(answers: Answers<unknown>, hedgeMs: number): boolean {
    const now = this.#options.clock.monotonic()
    return answers.awaited.some((address) => this.#life.isBusy(address, answers.askedAt(address), now, hedgeMs))
  }

  /** The preferred replica, or the next one that was not asked yet. Silent ones come last. */
  #nextToAsk(asked: readonly string[], now = this.#options.clock.monotonic()): string | undefined {
    const { length } = this.#addresses
    let firstSilent: string | undefined
    for (let i = 0; i < length; i++) {
      const address = this.#addresses[(this.#preferred + i) % length]!
      if (asked.includes(address)) continue
      if ((this.#silent.get(address) ?? 0) <= now) return address
      firstSilent ??= address
    }
    return firstSilent
  }

  /** Runs `ask` on one replica, times it, and reports to {@link ReplicasOptions.onConnection} whether it answers. */
  async #timed<T>(address: string, ask: Ask<T>, isUsual: boolean, start = this.clock.monotonic()): Promise<T> {
    let value: T
    this.#lost.wait(address)
    try {
      value = await ask(this.#forReads.get(this.connection(address))!, address)
    } catch (error) {
      this.events.failed(address, error, this.#addresses)
      throw error
    }
    this.events.answered(address)
    const now = this.clock.monotonic()
    this.#life.record(address, start, now)
    if (isUsual) this.#hedgeDelay.record(now - start)
    this.#silent.delete(address)
    return value
  }

  /**
   * As {@link read}, but also accepts replicas whose TLS key is not pinned, for data that carries its own proof.
   * Otherwise a client that was offline while every replica was replaced could never learn of the new ones.
   */
  readProof<T>(ask: (connection: Connection, address: string) => Promise<T>): Promise<T> {
    return this.read(async (connection, address) => {
      try {
        return await ask(connection, address)
      } catch (error) {
        if (!(error instanceof CipherlogError) || error.code !== 'ERR_POLICY_ENDPOINT') throw error
        const other = this.#options.dial(this.#routeTo(address), () => undefined)
        try {
          return await ask(other, address)
        } finally {
          other.close()
        }
      }
    })
  }

  /**
   * Proposes to one replica. Throws as {@link Connection.propose}, and also as soon as another replica is the leader.
   */
  async propose(address: string, proposal: Proposal): Promise<ProposalAnswer> {
    let sent: (() => void) | undefined
    try {
      const connection = this.connection(address)
      sent = connection.line?.sending(proposal.signed.length + proposal.body.length)
      const answer = await this.#unlessReplaced(address, connection.propose(proposal))
      this.events.led(address)
      return answer
    } catch (error) {
      this.events.failed(address, error, this.#addresses)
      throw error
    } finally {
      sent?.()
    }
  }

  /**
   * Waits for the leader's answer. If another replica becomes leader first, the wait ends and that replica is
   * preferred.
   * @throws CipherlogError `ERR_TIMEOUT`: the proposal may have arrived.
   */
  #unlessReplaced<T>(address: string, answer: Promise<T>): Promise<T> {
    const { clock } = this.#options
    return new Promise((resolve, reject) => {
      let isAnswered = false
      // The error of a restore alone would say that nothing was sent.
      const fail = (cause: Error): void =>
        reject(cause === this.restored ? new ProposalOutcomeUnknownError(cause.message) : cause)
      const askAfter = (ms: number) => clock.after(ms, () => void askOthers(ms).catch(fail))
      const askOthers = async (waitedMs: number): Promise<void> => {
        const successor = await this.#otherLeader(address)
        if (isAnswered) return
        if (successor !== undefined) {
          this.#preferred = this.#addresses.indexOf(successor)
          throw new CipherlogError('ERR_TIMEOUT', `The replica at ${address} did not answer, and no longer leads.`)
        }
        cancel = askAfter(doubledPause(waitedMs, successorMsMax))
      }
      let cancel = askAfter(successorMsMin)
      const end = (): void => {
        isAnswered = true
        cancel()
      }
      answer.then(end, end)
      answer.then(resolve, reject)
    })
  }

  /**
   * The address of another replica that is leader, provided that the current one does not answer or led in an earlier
   * term.
   * @param isDoubted - the current one is not asked.
   */
  async #otherLeader(address: string, isDoubted = false): Promise<string | undefined> {
    const { clock } = this.#options
    const current = this.connection(address)
    const own = new Answers<ReplicaStatus>(clock)
    if (!isDoubted) own.add(address, current.status())
    const answers = new Answers<ReplicaStatus>(clock)
    for (const other of this.#addresses) if (other !== address) answers.add(other, this.connection(other).status())
    while (answers.awaited.length > 0) {
      const answer = await answers.next(successorMsMax)
      if (answer === undefined) return undefined
      if (!('value' in answer) || answer.value.role !== 'leader') continue
      const { peerKey } = this.connection(answer.address)
      // One replica may have two addresses.
      if (peerKey !== undefined && current.peerKey !== undefined && equalBytes(peerKey, current.peerKey)) continue
      if (isDoubted) return answer.address
      const known = await own.next(successorMsMin)
      const leads = known !== undefined && 'value' in known && known.value.role === 'leader' ? known.value : undefined
      return leads === undefined || leads.term < answer.value.term ? answer.address : undefined
    }
    return undefined
  }

  /** @param renewPins - fetches the current keys. It is called whenever a replica presents an unknown key. */
  renewWith(renewPins: () => void): void {
    this.#renewPins = renewPins
  }

  /** Signs read requests from now on, where replicas require it. */
  signWith(signer: ReadSigner): void {
    this.#signer = signer
  }

  /** Time to wait before the next attempt: what the replica asks for, or else exponential backoff with jitter. */
  backoff(attempt: number, error?: unknown): number {
    const asked = error instanceof CipherlogError ? error.details['retryAfterMs'] : undefined
    if (typeof asked === 'number') return Math.min(asked, backoffMsMax)
    // The first round over all replicas is fast, because often only one of them is down.
    const round = Math.floor(attempt / this.#addresses.length)
    const most = doubledPause(backoffMsMin, backoffMsMax, round)
    return most / 2 + (most / 2) * (this.#options.random.bytes(1)[0]! / 255)
  }

  close(): void {
    this.#closed.abort()
    for (const connection of this.#connections.values()) connection.close()
    this.#connections.clear()
  }
}

/** Whether the connection was refused, at any depth of the error's causes. */
export function isRefused(error: unknown): boolean {
  for (let at = error; at instanceof Error; at = at.cause) {
    if ((at as NodeJS.ErrnoException).code === 'ECONNREFUSED') return true
  }
  return false
}

/**
 * Remembers that a replica answered but knew no leader. When the quorum is lost, this explains more than the last
 * error, which may come from a replica that is down.
 */
export class NoLeader {
  #said: { readonly address: string; readonly cause: NotLeaderError } | undefined

  record(address: string, error: unknown): void {
    if (error instanceof NotLeaderError) this.#said = { address, cause: error }
    else if (this.#said?.address === address) this.#said = undefined
  }

  /** The error to throw at the deadline. Undefined if no replica has reported a missing leader. */
  explain(consequence: string, advice: string): CipherlogError | undefined {
    if (this.#said === undefined) return undefined
    const { cause } = this.#said
    const message = `No replica leads, ${consequence}: too few replicas are running or can reach each other. ${advice}`
    return new CipherlogError('ERR_UNAVAILABLE', message, { cause })
  }
}

/** `leaderId` of the error, if it is one. */
export function leaderIdOf(error: NotLeaderError): string | undefined {
  const { leaderId } = error.details
  return typeof leaderId === 'string' ? leaderId : undefined
}
