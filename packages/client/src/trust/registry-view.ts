/**
 * The registry as this client has proven it (docs/reference/protocol.md "Registry proof"). Keys, grants and cosigners come from
 * here and never from a server's answer.
 *
 * A view is proven before the first seal, and again when it is older than `registryMaxAgeMs`. Each new checkpoint must
 * extend the earlier ones, which the client verifies with tiles and saves before use. So a client that has seen more of
 * a log notices if it is truncated, forked or rewritten.
 */
import {
  CipherlogError,
  DecodeError,
  decode,
  equalBytes,
  errorCode,
  PolicyError,
  sleep,
  toHex,
  VerificationError,
  type Random,
  type TimedClock,
} from '@cipherlog/core'
import {
  batchRecord as batchRecordCodec,
  group0,
  type BatchRecord,
  type CosignerSet,
  type TrustPolicy,
} from '@cipherlog/format'
import { checkpointIn } from '@cipherlog/merkle/verify'
import {
  openPolicyChain,
  verifyRegistryProof,
  type LaterEvents,
  type PolicyView,
  type Registry,
  type VerifiedCheckpoint,
} from '@cipherlog/registry'
import { explainStale, isRecent } from './clocks.ts'
import type { Connection } from '../transport/connection.ts'
import { checkConsistency } from './consistency.ts'
import { publishedUpTo } from './interim/catch-up.ts'
import { followRescue } from './interim/rescued-tip.ts'
import type { Extension } from './interim/tip.ts'
import type { Position } from './recent-keys.ts'
import { TrustedState, type ClientMemory, type ProvenHead } from './trusted-state.ts'
import { RootLineage, type Lineage } from './lineage.ts'
import type { LogId, LogView } from './log-view.ts'
import { Logs } from './logs.ts'
import { BehindError, publishingMs, type Replicas } from '../transport/replicas.ts'
import { generationOfOrigin } from './positions.ts'
import { checkNothingLost, checkSameBranch } from './restore-losses.ts'

/** Key events in one request. A replica also limits the bytes of its answer. */
const eventsPerAnswerMax = 1000
/** The maximum size of all key events in memory. */
const eventsBytesMax = 268_435_456
/** The maximum number of events beyond the proven head that are read. */
const laterEventsMax = 1024
const receiptWaitMs = 5_000
/** The age that is accepted when outside witnesses must sign, so that they can be down for this long. */
const witnessedMaxAgeMs = 600_000

export interface ProvenView {
  readonly registry: Registry
  readonly policy: PolicyView
  /** The bytes from which `policy` was opened. */
  readonly policyChain?: Uint8Array
  readonly checkpoint: VerifiedCheckpoint
  /** The note of the checkpoint. */
  readonly note: string
  /** The checkpoint's last leaf; its `logTime` is the newest log time known. */
  readonly batchRecord: BatchRecord
  /** Facts from events after the checkpoint. They may restrict the client, but never permit anything. */
  readonly laterEvents: LaterEvents
}

export interface RegistryViewOptions {
  readonly replicas: Replicas
  readonly random: Random
  readonly trustPolicy: TrustPolicy
  readonly memory: ClientMemory
  /** Largest age of a quorum's newest cosignatures, in milliseconds. */
  readonly registryMaxAgeMs: number
  /** Time to wait for a checkpoint that covers a leaf, in milliseconds. */
  readonly readMsMax: number
  readonly clock: TimedClock
  /** Gets each proven registry before it is used. */
  readonly learn?: (registry: Registry) => Promise<void>
}

/** The view of the root log, and of the registry whose events it stores. */
export class RegistryView implements LogView {
  readonly group = group0
  readonly logs: Logs
  /** Called after each proof. */
  onProven: (() => void) | undefined
  readonly #options: RegistryViewOptions
  /** Proven signed events, the genesis first. */
  #events: readonly Uint8Array[] = []
  #trusted: TrustedState | undefined
  #view: ProvenView | undefined
  #policyChain: { readonly bytes: Uint8Array; readonly policy: PolicyView } | undefined
  #refreshing: Promise<ProvenView> | undefined
  /** Set if a replica has shown the operators' signatures for a later generation during the running proof. */
  #superseded: PolicyError | undefined

  constructor(options: RegistryViewOptions) {
    this.#options = options
    const { replicas, memory, random, readMsMax, clock, registryMaxAgeMs } = options
    this.logs = new Logs({ view: this, replicas, memory, random, readMsMax, clock, registryMaxAgeMs })
    // The next caller that needs a proof gets the error.
    replicas.renewWith(() => void this.refresh().catch(() => undefined))
  }

  /** The last proven view. @throws CipherlogError `ERR_KEY_UNPROVEN` before the first proof. */
  get current(): ProvenView {
    return this.#view ?? notProven()
  }

  get generation(): number {
    return this.current.policy.generation
  }

  /** The generations of the policy chain. */
  get lineage(): Lineage {
    const { policy } = this.current
    return new RootLineage(policy, policy.generation)
  }

  get logTime(): number {
    return this.current.batchRecord.logTime
  }

  /** The newest cosigner set. */
  get signers(): CosignerSet {
    return this.current.registry.cosignerSets.at(-1)!.set
  }

  /** What the client has verified in the root log. It exists after the first proof. */
  get trusted(): TrustedState {
    return this.#trusted ?? notProven()
  }

  /** The last proven view, if it is recent enough for sealing. */
  get freshOrUndefined(): ProvenView | undefined {
    const view = this.#view
    return view !== undefined && isRecent(view.checkpoint, this.#options) ? view : undefined
  }

  /** A view that is recent enough for sealing. */
  async fresh(): Promise<ProvenView> {
    return this.freshOrUndefined ?? this.refresh()
  }

  /**
   * Fetches and proves the newest registry.
   * @throws PolicyError `ERR_KEY_UNPROVEN` (`details.reason` says why; if it is `stale`, `details.because` says whether
   *   this clock is wrong, a replica's is, or no quorum signs), `ERR_POLICY_ROLLED_BACK` if the newest checkpoint of
   *   every replica is smaller than one that this client has verified.
   * @throws VerificationError `ERR_VERIFY_CONSISTENCY`, `ERR_VERIFY_SPLIT_VIEW`: evidence of a fork. Stop.
   */
  refresh(): Promise<ProvenView> {
    this.#refreshing ??= this.#refresh().finally(() => (this.#refreshing = undefined))
    return this.#refreshing
  }

  /**
   * The result of `select` in the registry. If it is undefined, the entry may be new, and replicas publish one after
   * the other. So the registry is refreshed from each replica before the entry counts as absent.
   */
  async find<T>(select: (view: ProvenView) => T | undefined): Promise<T | undefined> {
    const { replicas } = this.#options
    let found = select(await this.fresh())
    // A proof that is already running may have begun before the entry was published.
    if (found === undefined && this.#refreshing !== undefined) found = select(await this.#refreshing)
    for (let asked = 0; found === undefined && asked < replicas.addresses.length; asked++) {
      if (asked > 0) replicas.next(replicas.preferred)
      found = select(await this.refresh())
    }
    return found
  }

  /**
   * Proves the key events that groups have reported as synced. The next bundle then names them, and its group syncs
   * them before applying it. So a backup that contains the bundle also contains what the client read before it.
   * @returns undefined if there is nothing to prove.
   */
  catchUp(): Promise<void> | undefined {
    return this.#options.replicas.syncedEvent > this.current.registry.head.number ? this.#catchUp() : undefined
  }

  async #catchUp(): Promise<void> {
    const { replicas, clock } = this.#options
    const deadline = clock.monotonic() + publishingMs
    for (let attempt = 0; (await this.refresh()).registry.head.number < replicas.syncedEvent; attempt++) {
      // A group syncs only published events. So the replica that named this one lied, and it must not block all writes.
      if (clock.monotonic() > deadline && attempt > 0) return replicas.forgetSyncedEvent()
      replicas.next(replicas.preferred)
      await sleep(clock, replicas.backoff(attempt))
    }
  }

  /** A view whose checkpoint covers `leaf`, so that its registry holds everything that was applied there. */
  async past(leaf: number): Promise<ProvenView> {
    const { replicas, clock, readMsMax } = this.#options
    const deadline = clock.monotonic() + readMsMax
    let view = await this.refresh()
    while (view.checkpoint.size <= leaf) {
      if (clock.monotonic() > deadline) {
        throw new CipherlogError('ERR_NOT_PUBLISHED', `No published checkpoint covers leaf ${leaf} yet; try again.`)
      }
      // A request for a receipt closes the batch.
      await replicas.read((connection) => connection.receipt(leaf, receiptWaitMs), { worksMs: publishingMs })
      view = await this.refresh()
    }
    return view
  }

  /**
   * Verifies a checkpoint from a proof: it needs the signatures that the policy demands, and must extend all earlier
   * ones.
   * @param connection - provides the tiles that prove that one tree extends the other.
   */
  async accept(connection: Connection, note: string, extension?: Extension): Promise<VerifiedCheckpoint> {
    const checkpoint = await this.#verifyNote(note)
    if (checkpoint.origin !== this.current.policy.origin) {
      throw new PolicyError(
        'ERR_POLICY_GENERATION',
        'The checkpoint is of a generation that has ended; ask another replica.',
      )
    }
    const offered = { treeSize: checkpoint.size, rootHash: checkpoint.rootHash, checkpoint: note }
    await this.trusted.advance(connection, offered, extension)
    return checkpoint
  }

  /** A log before a restore is proven by the checkpoint from which the cluster was restored. */
  open(connection: Connection, note: string): Promise<VerifiedCheckpoint> {
    const isOlder = checkpointIn(note).origin !== this.trusted.origin
    return isOlder ? Promise.resolve(this.current.policy.verifyEnd(note)) : this.accept(connection, note)
  }

  /**
   * As {@link open}, for the checkpoint at which the root log has handed its data to a group. Outside witnesses have signed
   * only later ones, so it counts if such a checkpoint extends it.
   */
  async openInherited(connection: Connection, note: string): Promise<VerifiedCheckpoint> {
    const { trustPolicy } = this.#options
    const { origin, size } = checkpointIn(note)
    if (trustPolicy.witnessesRequired === 0 || origin !== this.trusted.origin) return this.open(connection, note)
    const {
      policyChain,
      checkpoint: witnessed,
      note: witnessedNote,
    } = size <= this.current.checkpoint.size ? this.current : await this.past(size - 1)
    const checkpoint = openPolicyChain(policyChain!, { ...trustPolicy, witnessesRequired: 0 }).verifyCheckpoint(note)
    await checkConsistency(
      connection,
      { treeSize: size, rootHash: checkpoint.rootHash, checkpoint: note },
      { treeSize: witnessed.size, rootHash: witnessed.rootHash, checkpoint: witnessedNote },
    )
    return checkpoint
  }

  /** The proven signed events, the genesis first. */
  get events(): readonly Uint8Array[] {
    return this.#events
  }

  lastSeen(namespace: string, key: Uint8Array): (Position & LogId) | undefined {
    const seen = this.trusted.position(namespace, key)
    return seen && { ...seen, group: group0, generation: this.generation }
  }

  /** The generations of the root log. */
  logAt(origin: string): LogId | undefined {
    const generation = generationOfOrigin(this.current.policy, origin)
    return generation === undefined ? undefined : { group: group0, generation }
  }

  async #verifyNote(note: string): Promise<VerifiedCheckpoint> {
    const { policy } = this.current
    try {
      return policy.verifyCheckpoint(note)
    } catch (error) {
      if (!(error instanceof CipherlogError) || error instanceof DecodeError) throw error
      if (error.code === 'ERR_VERIFY_SPLIT_VIEW') throw error
      // A newer cosigner set than this view knows may have signed it.
      const renewed = await this.refresh()
      if (renewed.policy === policy) throw error
      return renewed.policy.verifyCheckpoint(note)
    }
  }

  async #refresh(): Promise<ProvenView> {
    const { replicas, clock } = this.#options
    /** Addresses whose newest checkpoint is older than one that this client has verified. */
    const older = new Set<string>()
    /** Addresses that cannot publish the tip. They are believed at their second turn, unless most replicas deny it. */
    const stalled = new Set<string>()
    const prove = (connection: Connection, address: string) =>
      this.#prove(connection, stalled.has(address) && 2 * older.size <= replicas.addresses.length).catch(
        (error: unknown) => {
          if (errorCode(error) === 'ERR_NOT_PUBLISHED') stalled.add(address)
          if (offersOlderLog(error)) older.add(address)
          throw error
        },
      )
    this.#superseded = undefined
    try {
      // Several replicas may be asked at a time. Only the proof of the first one is adopted.
      const adopt = await replicas.readProof(prove)
      return await adopt()
    } catch (error) {
      this.#endIfSuperseded()
      // A replica that has not answered may be the only one that has published the newest checkpoint.
      const replicaCount = Math.min(replicas.addresses.length, this.#view ? this.signers.members.length : Infinity)
      if (offersOlderLog(error) && older.size >= replicaCount) {
        throw new PolicyError(
          'ERR_POLICY_ROLLED_BACK',
          'Every replica offers an older log than this client has verified: it was rolled back. Keep both checkpoints.',
          { cause: error, details: error.details },
        )
      }
      const { reason, because } = error instanceof PolicyError ? error.details : {}
      if (error instanceof PolicyError && reason === 'stale' && because !== 'no-witnesses') {
        throw await explainStale(error, replicas, clock)
      }
      throw error
    }
  }

  /**
   * Operators also sign a generation to rehearse a restore. So one ends this handle only if no replica has proven the
   * present one.
   */
  #endIfSuperseded(): void {
    if (this.#superseded === undefined) return
    this.#options.replicas.endGeneration(this.#superseded)
    throw this.#superseded
  }

  /**
   * @param isStalled - the checkpoint may be older than the tip, because operators must be able to connect to a log that has
   *   paused or lost its quorum. Reads still need the tip.
   * @returns a function that adopts the proof as the current view.
   */
  async #prove(connection: Connection, isStalled: boolean): Promise<() => Promise<ProvenView>> {
    const { trustPolicy, clock, registryMaxAgeMs, replicas } = this.#options
    const newest = this.#trusted?.newest
    const offered = await connection.checkpoint()
    const { trusted, older } = await this.#trustedStateOf(this.#policyOf(offered.policyChain), connection)
    const { origin } = trusted
    const published = isStalled
      ? offered
      : await publishedUpTo(connection, { origin, newest: newest ?? trusted.newest }, offered)
    const policy = this.#policyOf(published.policyChain)
    this.#checkGeneration(policy)
    if (policy.origin !== origin) throw new BehindError('The replica has changed its generation; ask another one.')
    const events = await this.#fetchEvents(connection, published.lastLeaf)
    const known = trusted.head
    let proven
    try {
      proven = verifyRegistryProof({
        events,
        checkpoint: published.checkpoint,
        policyChain: published.policyChain,
        batchRecord: published.lastLeaf,
        inclusionProof: published.proof,
        trustPolicy,
        now: clock.now(),
        registryMaxAgeMs:
          trustPolicy.witnessesRequired > 0 ? Math.max(registryMaxAgeMs, witnessedMaxAgeMs) : registryMaxAgeMs,
        folded: this.#view?.policy === policy ? this.#view.registry : undefined,
        ...(known === undefined ? {} : { remembered: known }),
      })
    } catch (error) {
      if (error instanceof PolicyError && error.details['reason'] === 'went-back') {
        throw new BehindError(error.message, { note: published.checkpoint, knownNote: known?.checkpoint ?? '' })
      }
      throw error
    }
    const { registry, checkpoint, batchRecord, laterEvents, remember } = proven
    const head = { ...remember, checkpoint: published.checkpoint }
    for (const { head: before } of older) checkSameEvent(registry, before, events, published.checkpoint)
    const pinned = policy.generation === trustPolicy.generation ? trustPolicy.start : undefined
    const start = known ?? (pinned === undefined ? undefined : { ...pinned, checkpoint: '' })
    // Such a replica may lack the tiles of the tip. Its checkpoint then must not become the head, which the tip has to extend.
    const keepsHead = isStalled && known !== undefined && head.treeSize < trusted.size
    if (known !== undefined && !keepsHead) await trusted.tip.check(connection, known, head)
    else if (start !== undefined) await checkConsistency(connection, start, head)
    await this.#options.learn?.(registry)
    return async () => {
      // Saved before anything of the new generation is used, so that the client refuses the old one from now on.
      for (const { trusted: ended, next } of older) await ended.setNext(next)
      await trusted.setHead(keepsHead ? { ...trusted.head!, number: head.number, digest: head.digest } : head)
      replicas.pin(tlsKeysOf(registry))
      this.#trusted = trusted
      this.#events = events.slice(0, registry.head.number + 1)
      this.#view = {
        registry,
        policy,
        policyChain: published.policyChain,
        checkpoint,
        note: published.checkpoint,
        batchRecord,
        laterEvents,
      }
      this.onProven?.()
      return this.#view
    }
  }

  /** The proven events and all later ones of the replica, at least as many as its batch record counts. */
  async #fetchEvents(connection: Connection, lastLeaf: Uint8Array): Promise<Uint8Array[]> {
    // Attacker-controlled until it is proven. Here it only bounds the number of events.
    const { number } = decode(batchRecordCodec, lastLeaf, 1024).registryHead
    const events = [...this.#events]
    let bytes = events.reduce((sum, event) => sum + event.length, 0)
    while (events.length <= number + laterEventsMax) {
      const more = await connection.keyEvents(events.length, eventsPerAnswerMax)
      if (more.length === 0) break
      bytes += more.reduce((sum, event) => sum + event.length, 0)
      if (bytes > eventsBytesMax) {
        throw new DecodeError(
          'ERR_DECODE_LIMIT',
          `The key events have over ${eventsBytesMax} bytes; ask another replica.`,
        )
      }
      events.push(...more)
    }
    return events
  }

  /** A handle belongs to one generation, and so do its sessions, positions and bundles. */
  #checkGeneration({ generation }: PolicyView): void {
    const current = this.#view?.policy.generation ?? generation
    if (generation < current) throw new BehindError(`The replica serves generation ${generation}, which has ended.`)
    if (generation === current) return
    this.#superseded = new PolicyError(
      'ERR_POLICY_GENERATION',
      `The cluster was restored from a backup: generation ${generation} succeeds ${current}. Connect again, or restart the program.`,
      { details: { generation, current } },
    )
    throw this.#superseded
  }

  /**
   * Loads the trusted state of the newest generation and of earlier ones, which must not hold more than was restored.
   */
  async #trustedStateOf(
    policy: PolicyView,
    connection: Connection,
  ): Promise<{ trusted: TrustedState; older: OlderState[] }> {
    const { memory, trustPolicy } = this.#options
    if (this.#trusted !== undefined) return { trusted: this.#trusted, older: [] }
    const older: OlderState[] = []
    let session = 0
    for (const opened of policy.groupStarts) {
      const { start } = opened
      const ended = await TrustedState.load(start.oldOrigin, memory)
      session = Math.max(session, ended.session)
      checkSameBranch(ended, opened, policy)
      // An operator who raises the policy's generation has accepted the losses.
      const acknowledged = start.generation <= trustPolicy.generation
      if (!acknowledged) {
        await followRescue(ended, policy, (prove) => prove(connection))
        checkNothingLost(ended, opened)
      }
      older.push({ trusted: ended, next: start.generation, head: acknowledged ? undefined : ended.head })
    }
    const trusted = await TrustedState.load(policy.origin, memory)
    if (trusted.next !== undefined) {
      throw new PolicyError(
        'ERR_POLICY_GENERATION',
        `This client has verified that generation ${trusted.next} succeeds ${policy.generation}; connect to a replica of the newer generation.`,
        { details: { generation: policy.generation, next: trusted.next } },
      )
    }
    // The log never forgets a session number, so the client must not either.
    if (trusted.session < session) await trusted.setSession(session)
    return { trusted, older }
  }

  #policyOf(bytes: Uint8Array): PolicyView {
    if (this.#policyChain === undefined || !equalBytes(this.#policyChain.bytes, bytes)) {
      this.#policyChain = { bytes, policy: openPolicyChain(bytes, this.#options.trustPolicy) }
    }
    return this.#policyChain.policy
  }
}

function notProven(): never {
  throw new PolicyError('ERR_KEY_UNPROVEN', 'The registry is not proven yet; connect first.')
}

function offersOlderLog(error: unknown): error is BehindError {
  return error instanceof BehindError && error.details['note'] !== undefined
}

/** The trusted state of a generation that has ended. */
interface OlderState {
  readonly trusted: TrustedState
  /** The generation that followed. */
  readonly next: number
  /** Undefined if the client remembers nothing, or if the trust policy accepts the losses of the restore. */
  readonly head: ProvenHead | undefined
}

/** Key events continue across generations. The remembered newest event must still have its number. */
function checkSameEvent(
  registry: Registry,
  before: ProvenHead | undefined,
  events: readonly Uint8Array[],
  note: string,
): void {
  const digest = before && registry.eventDigest(before.number)
  if (before === undefined || digest === undefined || equalBytes(digest, before.digest)) return
  throw new VerificationError(
    'ERR_VERIFY_SPLIT_VIEW',
    `Event ${before.number} differs from the one proven before the restore; keep both: they show a fork.`,
    {
      details: { number: before.number, knownDigest: toHex(before.digest), event: toHex(events[before.number]!), note },
    },
  )
}

/**
 * The TLS keys of the newest cosigner set, of the previous set, whose replicas may still run, and of the nodes for
 * groups.
 */
function tlsKeysOf(registry: Registry): Uint8Array[] {
  const members = [
    ...registry.cosignerSets.slice(-2).flatMap(({ set }) => set.members),
    ...registry.nodes().map(({ member }) => member),
  ]
  return members.map(({ tlsKey }) => tlsKey)
}
