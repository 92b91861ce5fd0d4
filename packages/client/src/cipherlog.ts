/**
 * A connected log: the entry point of the SDK.
 *
 * Invariant: from `connect` on, keys, grants and cosigners come from a registry that was proven under the trust policy.
 * Answers of replicas are verified or marked as claimed.
 */
import { findTracing } from '@cipherlog/api/tracing'
import {
  errorCode,
  NotLeaderError,
  systemClock,
  systemRandom,
  timed,
  type Clock,
  type Random,
  type TimedClock,
} from '@cipherlog/core'
import { type TrustPolicy } from '@cipherlog/format'
import { Envelopes } from './keys/envelopes.ts'
import { checkedIdentity, checkMayWrite, LiveIdentity, type Identity } from './keys/identity.ts'
import { Keyring } from './keys/keyring.ts'
import { learnNameKeys } from './keys/name-keys.ts'
import { ReadSigner } from './keys/read-signer.ts'
import { LowLevel } from './low-level.ts'
import { checkArgument, checkOptions } from './model/arguments.ts'
import { type Value } from './model/content.ts'
import { withDeadline, type CallOptions } from './model/deadline.ts'
import { type TlsTrust } from './node/http2-session.ts'
import { nodeDial } from './node/node-connection.ts'
import { type AppliedEvent } from './operator/operator.ts'
import { optionKinds } from './option-kinds.ts'
import { Reader } from './read/reader.ts'
import { CellNames } from './sums/cell-names.ts'
import { Counter, type CellsContext } from './sums/counter.ts'
import { LazyProver, type AmountProver } from './sums/prover.ts'
import { makeSwitches, rekey, sumsUnder, type LeftSlice, type Rekeyed, type RekeyOptions } from './sums/rekey.ts'
import { Vector } from './sums/vector.ts'
import { type ConnectionEvent } from './transport/connection-events.ts'
import { type Dial, type ReplicaStatus } from './transport/connection.ts'
import { requireMajorities } from './transport/groups-ready.ts'
import { retryTransient, lacksQuorum, readWithDeadline } from './transport/read-retries.ts'
import { Replicas } from './transport/replicas.ts'
import { AppendLog } from './values/append-log.ts'
import { writeAtomically, type AtomicWrite } from './values/atomic.ts'
import {
  erasureStatus,
  positionsOf,
  untilErased,
  type Erased,
  type ErasureOptions,
  type ErasureStatus,
} from './values/erasures.ts'
import { Kv, type KvOptions } from './values/kv.ts'
import { envelopesUnder, rewrapKeyset, type RewrapOptions, type Rewrapped } from './values/rewrap.ts'
import { eraseSubject } from './values/subject.ts'
import { DueKeys, type KeyAge } from './verify/key-ages.ts'
import { fetchReceipt } from './verify/receipt.ts'
import { RegistryView } from './verify/registry-view.ts'
import { inMemory, type ClientMemory } from './verify/trusted-state.ts'
import { Consumers, type ConsumeOptions } from './watch/consume.ts'
import { type StoredOffset } from './watch/consumer-offset.ts'
import { type LogContext, type WatchEntry } from './watch/log-entry.ts'
import { readLog, type LogPage, type ReadOptions } from './watch/read-log.ts'
import { watch, type CaughtUp, type WatchOptions } from './watch/watch.ts'
import { type CommandOutcome } from './write/bundler.ts'
import { type Done } from './write/done.ts'
import { type WriteOptions } from './write/idempotency-key.ts'
import { Router } from './write/router.ts'
import { SentCommands } from './write/sent-commands.ts'
import { Writer } from './write/writer.ts'

const readMsMaxDefault = 15_000
/** Time to wait for the answer to a question about health. */
const answerMsMax = 5_000

/** Only a `kv` handle has options. A cell is an option of each call. */
type NoOptions = Readonly<Record<string, never>>

export interface ConnectOptions {
  /** Replicas, `https://host:port`; one is enough to find the others. */
  readonly endpoints: readonly string[]
  /** The trust that the client begins with; `decodeTrustPolicy` reads the bytes of its file. */
  readonly trustPolicy: TrustPolicy
  /** The writer; default: the only client of this cluster in the keyring. Without one, the log can only be read. */
  readonly identity?: Identity | undefined
  /** Default: an empty one in memory. */
  readonly keyring?: Keyring | undefined
  /**
   * Storage for verified checkpoints and positions, so that this client never accepts an older state; default: in
   * memory. `fileMemory(path)` outlives the process.
   */
  readonly memory?: ClientMemory | undefined
  /**
   * Largest age of a quorum's newest cosignatures when something is sealed, in milliseconds; default 60,000. If the trust
   * policy asks for outside witnesses, ten minutes are accepted, so that a short failure of theirs stops nobody.
   */
  readonly registryMaxAgeMs?: number | undefined
  /** Time for which the same bytes are sent again until the log answers, in milliseconds; default 60,000. */
  readonly proposeMsMax?: number | undefined
  /** Time for which a read tries one replica after another, in milliseconds; default 15,000. */
  readonly readMsMax?: number | undefined
  /** Time for connecting, in milliseconds. Calls have their own. */
  readonly timeoutMs?: number | undefined
  /** Ends connecting when it aborts. */
  readonly signal?: AbortSignal | undefined
  /**
   * How replicas are authenticated; default `{ kind: 'pinned' }`: by the TLS keys that operators listed on the log. `{
   * kind: 'ca' }` is for clusters with certificates of a CA. Verification never depends on this. It only decides
   * whether an eavesdropper sees names of namespaces, sizes and times.
   */
  readonly tls?: TlsTrust | undefined
  /** Called when the cluster is lost, found again, or led by another replica, as far as calls notice it. */
  readonly onConnection?: ((event: ConnectionEvent) => void) | undefined
  /**
   * Called when a key under which this client may write is due to be replaced, each hour until it is, and as soon as the log
   * takes nothing more under it. An application that is an operator and a reader can replace it: `operator.rotateDueKeys(…)`.
   */
  readonly onKeyDue?: ((key: KeyAge) => void) | undefined
  /** Makes the proofs of counters; default: one thread of `@cipherlog/prover`, from the first `add` to `close`. */
  readonly prover?: AmountProver | undefined
  /** Another transport than HTTP/2 over TLS. */
  readonly dial?: Dial | undefined
  /** Default: the clock of this machine. A clock without `after` gets the timers of this machine. */
  readonly clock?: (Clock & Partial<TimedClock>) | undefined
  readonly random?: Random | undefined
}

/** Options of {@link Cipherlog.open}. Each replaces a value from the folder. */
export interface OpenOptions extends Partial<Omit<ConnectOptions, 'trustPolicy' | 'keyring' | 'identity'>> {
  /** Opens the keyring; default: `CIPHERLOG_PASSPHRASE` of the environment. */
  readonly passphrase?: string | undefined
}

/** The state of the log as the client knows it. */
export interface LogStatus {
  readonly origin: string
  /** Proven and remembered. */
  readonly proven: {
    readonly treeSize: number
    readonly rootHash: Uint8Array
    /** Newest key event. */
    readonly registryNumber: number
    /** By the quorum's clocks, milliseconds. */
    readonly cosignedAt: number
    /** Newest log time known, milliseconds. */
    readonly logTime: number
  }
  /** Status of each known endpoint, by its own unverified account. Undefined: it does not answer. */
  readonly replicas: readonly { readonly endpoint: string; readonly status: ReplicaStatus | undefined }[]
}

export class Cipherlog {
  /** The name of the root log, as it appears in checkpoints and positions. */
  readonly origin: string
  /** The trust policy that this handle was connected with. */
  readonly trustPolicy: TrustPolicy
  /** The id of the cluster, 32 bytes. */
  readonly cluster: Uint8Array
  readonly clock: TimedClock
  readonly random: Random
  /** As {@link ConnectOptions.proposeMsMax}. */
  readonly proposeMsMax: number
  /** Bundles by hand, for tests and tools: see {@link LowLevel}. */
  readonly lowLevel: LowLevel
  readonly keyring: Keyring
  readonly identity: Identity | undefined
  /** The proven registry, for tools that need more than this class offers. */
  readonly view: RegistryView
  readonly replicas: Replicas
  readonly #router: Router | undefined
  readonly #reader: Reader
  readonly #writer: Writer
  readonly #cells: CellsContext
  readonly #log: LogContext
  readonly #consumers: Consumers
  readonly #sent: SentCommands
  readonly #options: ConnectOptions
  #closed = false

  private constructor(options: ConnectOptions, parts: { replicas: Replicas; view: RegistryView; clock: TimedClock }) {
    const { trustPolicy, keyring = new Keyring(), random = systemRandom } = options
    const { proposeMsMax = 60_000 } = options
    const { replicas, view, clock } = parts
    const { cluster } = trustPolicy
    this.#options = options
    this.trustPolicy = trustPolicy
    this.cluster = cluster
    this.clock = clock
    this.random = random
    this.proposeMsMax = proposeMsMax
    this.origin = view.trusted.origin
    this.keyring = keyring
    this.view = view
    this.replicas = replicas
    const given = options.identity ?? keyring.identity(cluster)
    const identity = given && new LiveIdentity(checkedIdentity(given), keyring, cluster)
    this.identity = identity
    if (identity !== undefined) replicas.signWith(new ReadSigner({ identity, view, clock }))
    const session =
      identity === undefined ? undefined : { replicas, view, clock, random, deadlineMs: proposeMsMax, identity }
    this.#router = session === undefined ? undefined : new Router(session)
    const envelopes = new Envelopes({ cluster, keyring, replicas, view, random })
    this.#reader = new Reader({ cluster, keyring, view, replicas, envelopes })
    const done = {
      view,
      replicas,
      proposeMsMax,
      receiptOf: (outcome: CommandOutcome, generation?: number) =>
        this.#whileOpen((log) =>
          fetchReceipt({ replicas: log.replicas, view: log.view, trustPolicy }, outcome, generation),
        ),
    }
    this.#sent = new SentCommands({
      ...done,
      session,
      resume: (bytes) => this.#whileOpen((log) => log.resume(bytes)),
      lookUp: (bytes) => this.#whileOpen((log) => log.lookUp(bytes)),
    })
    this.#writer = new Writer({
      identity,
      keyring,
      sent: this.#sent,
      view,
      replicas,
      envelopes,
      router: this.#router,
      trustPolicy,
      random,
      proposeMsMax,
    })
    const [reader, writer] = [this.#reader, this.#writer]
    const names = new CellNames({ keyring, reader, writer, view })
    const [prover, openedSums] = [new LazyProver(options.prover), new Map<string, bigint>()]
    this.#cells = { keyring, view, replicas, reader, writer, names, prover, random, openedSums }
    this.#log = { view, replicas, reader, trustPolicy, clock }
    this.#consumers = new Consumers(this.#log)
    this.lowLevel = new LowLevel({ session, reader: this.#reader, writer: this.#writer })
    if (options.onKeyDue !== undefined) {
      const due = new DueKeys({ view, replicas, clock, identity }, options.onKeyDue)
      view.onProven = () => due.check()
      due.check()
    }
  }

  /**
   * Connects to the cluster of a folder that `cipherlog up`, `init` or `clients add` has made. The folder holds
   * addresses, trust policy and keyring. This process keeps its verified checkpoints there too, in
   * `application.memory`.
   * @param folder - default: `CIPHERLOG_DIR` of the environment, else `.cipherlog`
   * @throws CipherlogError `ERR_DIRECTORY` if there is no cluster in the folder; `ERR_PASSPHRASE` if it is missing or
   *   wrong; `ERR_FILE`, `ERR_KEYRING_FILE`, `ERR_KEY_MISSING`; as {@link Cipherlog.connect}
   */
  static async open(folder?: string, options: OpenOptions = {}): Promise<Cipherlog> {
    if (folder !== undefined) checkArgument('the folder', folder, 'string')
    checkOptions('open', options, optionKinds.open)
    const { passphrase, ...others } = options
    // Loaded here, so that applications with their own keyring do not load a parser for profiles.
    const { openFolder } = await import('./node/cluster-folder.ts')
    const found = await openFolder(folder ?? process.env['CIPHERLOG_DIR'] ?? '.cipherlog', passphrase)
    const { endpoints = found.endpoints, memory = found.memory, tls = found.tls } = others
    return Cipherlog.connect({ ...others, ...found, endpoints, memory, tls })
  }

  /**
   * Connects, and proves the registry before it returns. If no quorum has signed lately, it waits for `timeoutMs` or `readMsMax`.
   * @throws TypeError, RangeError on invalid options.
   * @throws PolicyError `ERR_KEY_UNPROVEN`, `ERR_POLICY_*`; VerificationError `ERR_VERIFY_*`: the endpoints serve
   *   another log than the trust policy names, or serve it incorrectly.
   * @throws CipherlogError `ERR_UNAVAILABLE` if no endpoint can be reached; `ERR_TIMEOUT`, `ERR_ABORTED`.
   */
  static async connect(options: ConnectOptions): Promise<Cipherlog> {
    checkConnectOptions(options)
    checkOptions('connect', options, optionKinds.connect)
    await findTracing()
    const { timeoutMs, signal, ...others } = options
    const { trustPolicy, endpoints, random = systemRandom } = options
    const clock = timed(options.clock ?? systemClock)
    const { registryMaxAgeMs = 60_000, readMsMax = readMsMaxDefault } = options
    const witnessed = trustPolicy.witnessesRequired > 0
    const dial = options.dial ?? nodeDial(options.tls ?? { kind: 'pinned' }, { witnessed })
    const replicas = new Replicas({ endpoints, dial, clock, random, readMsMax, onConnection: options.onConnection })
    const view = new RegistryView({
      replicas,
      random,
      trustPolicy,
      memory: options.memory ?? inMemory(),
      registryMaxAgeMs,
      readMsMax,
      clock,
      ...(options.keyring && { learn: (registry) => learnNameKeys(options.keyring!, registry) }),
    })
    try {
      // Other faults are not retried here, so that a wrong address is reported within seconds.
      await withDeadline(clock, { timeoutMs, signal }, (limits) =>
        retryTransient(replicas, { timeoutMs, signal: limits?.signal }, () => view.refresh(), lacksQuorum),
      )
      return new Cipherlog(others, { replicas, view, clock })
    } catch (error) {
      replicas.close()
      throw error
    }
  }

  /** A namespace whose machine is `kv`. `kv<Customer>('customers')` takes and gives values of that type. */
  kv<T = Value>(namespace: string, options: KvOptions = {}): Kv<T> {
    checkArgument('the namespace', namespace, 'string')
    checkOptions('kv', options, optionKinds.kv)
    return new Kv<T>(namespace, this.#reader, this.#writer, options)
  }

  /**
   * Writes several names at once: all writes are applied, or none.
   * @param writes - from `toPut` and `toDelete` of handles with the same namespace and partition, 1 to 256, each with a name
   *   of its own.
   * @param options.idempotencyKey - one for all of them, as for `put`.
   * @returns one result for each write, in their order.
   * @throws TypeError, RangeError if one log could not decide about them, before anything is sent.
   * @throws RejectedError whose `details.write` names the write that failed; else as `put`.
   */
  async atomic(writes: readonly AtomicWrite[], options: WriteOptions = {}): Promise<Done[]> {
    checkArgument('the writes of atomic()', writes, 'Array')
    checkOptions('atomic', options, optionKinds.write)
    return writeAtomically(this.#writer, writes, options)
  }

  /**
   * Erases a subject: everything that was written with `{ subject }`, in every namespace with sealed values, and the keys that
   * open it. As {@link Kv.erase}, it does not reach copies elsewhere. Needs the right `erase` in all of these namespaces.
   * @returns once it holds in every log, so that later writes under the subject stay: one result for each log and keyset. Under
   *   rules 3 that takes a published checkpoint.
   * @throws PolicyError `ERR_POLICY_GRANT`, `ERR_POLICY_RULES`; RejectedError; CommandOutcomeUnknownError.
   */
  async eraseSubject(subject: string, options: CallOptions = {}): Promise<Done[]> {
    checkArgument('the subject', subject, 'string')
    checkOptions('eraseSubject', options, optionKinds.call)
    return eraseSubject(this.#writer, subject, options)
  }

  /**
   * How far the replicas are with removing erased records from their disks.
   * @param erased - what `erase` or `eraseSubject` returned, or its positions.
   */
  async erasureStatus(erased: Erased, options: CallOptions = {}): Promise<ErasureStatus> {
    checkArgument('the erasure', erased, 'string', 'object')
    checkOptions('erasureStatus', options, optionKinds.call)
    return withDeadline(this.clock, options, () => erasureStatus(this.#log, positionsOf(erased)))
  }

  /**
   * Waits until every replica has signed that erased records are gone from its disk. A replica that is down keeps them until
   * it runs again. So give a `timeoutMs`, and ask again later.
   * @throws CipherlogError `ERR_TIMEOUT`, `ERR_ABORTED`.
   */
  async untilErased(erased: Erased, options: ErasureOptions = {}): Promise<ErasureStatus> {
    checkArgument('the erasure', erased, 'string', 'object')
    checkOptions('untilErased', options, optionKinds.untilErased)
    return untilErased(this.#log, positionsOf(erased), options)
  }

  /** A namespace whose machine is `log`. */
  log<T = Value>(namespace: string, options: NoOptions = {}): AppendLog<T> {
    checkArgument('the namespace', namespace, 'string')
    checkOptions('log', options, optionKinds.none)
    return new AppendLog<T>(namespace, this.#writer)
  }

  /** A namespace whose machine is `counter`. */
  counter(namespace: string, options: NoOptions = {}): Counter {
    checkArgument('the namespace', namespace, 'string')
    checkOptions('counter', options, optionKinds.none)
    return new Counter(namespace, this.#cells)
  }

  /** A namespace whose machine is `vector`. */
  vector(namespace: string, options: NoOptions = {}): Vector {
    checkArgument('the namespace', namespace, 'string')
    checkOptions('vector', options, optionKinds.none)
    return new Vector(namespace, this.#cells)
  }

  /**
   * Moves the sums of a keyset to its key in use, without opening them. A sum is then one number again, and nobody needs the
   * older keys to read it. Run it after a rotation, when the grace period is over: contributions that still come under an
   * older key stay under it. A run that was stopped goes on where it was. It takes about 4 ms of this thread for each sum.
   *
   * Amounts are proven to stay the same. For vectors two readers say so: one calls {@link Cipherlog.makeKeySwitches}, and
   * another one calls this with the result, which compares each sum under both keys first.
   * @param keyset - 16 bytes; of suite `elgamal-bjj`, `bfv-4096` or `bfv-8192`.
   * @throws PolicyError `ERR_POLICY_GRANT` if the client may not `rekey` in a namespace of the keyset, `ERR_POLICY_REKEY`;
   *   CipherlogError `ERR_KEY_MISSING` if the keyring lacks one of the keys, `ERR_REKEY_DIFFERS`; else as
   *   {@link Counter.read}.
   */
  async rekey(keyset: Uint8Array, options: RekeyOptions = {}): Promise<Rekeyed> {
    checkArgument('the keyset', keyset, 'Uint8Array')
    checkOptions('rekey', options, optionKinds.rekey)
    return rekey(this.#cells, keyset, options)
  }

  /**
   * Key-switching keys from the older keys of a keyset of vectors to the one in use, for another reader, who gives them to
   * {@link Cipherlog.rekey}. They are no secret: they will stand on the log. But readers of the key in use can compute the
   * older ones from them.
   */
  async makeKeySwitches(keyset: Uint8Array, options: CallOptions = {}): Promise<Uint8Array> {
    checkArgument('the keyset', keyset, 'Uint8Array')
    checkOptions('makeKeySwitches', options, optionKinds.call)
    return withDeadline(this.clock, options, () => makeSwitches(this.#cells, keyset))
  }

  /**
   * The sums that need a key version to be read: it must not be destroyed before there is none. Each is proven, and that
   * none is missing is what the replicas say.
   */
  async sumsUnder(keyset: Uint8Array, keyEpoch: number, options: CallOptions = {}): Promise<LeftSlice[]> {
    checkArgument('the keyset', keyset, 'Uint8Array')
    checkArgument('the key version', keyEpoch, 'number')
    checkOptions('sumsUnder', options, optionKinds.call)
    return withDeadline(this.clock, options, () => sumsUnder(this.#cells, keyset, keyEpoch))
  }

  /**
   * Commands in log order from a leaf on, and then new ones, until the iteration is ended or `signal` aborts. If a
   * replica is lost, it continues with another.
   * @param options.caughtUp - also gives one {@link CaughtUp} among the entries, as soon as each command that was
   *   acknowledged before this call has been given.
   */
  watch(options: WatchOptions & { readonly caughtUp: true }): AsyncGenerator<WatchEntry | CaughtUp>
  watch(options?: WatchOptions): AsyncGenerator<WatchEntry>
  watch(options: WatchOptions & { readonly caughtUp?: boolean } = {}): AsyncGenerator<WatchEntry | CaughtUp> {
    checkOptions('watch', options, optionKinds.watch)
    return watch(this.#log, options)
  }

  /**
   * Entries for a consumer that goes on where it stopped, also in another process. Its place is stored on the log. Each
   * entry is given at least once, and counts as done when the next one is asked for.
   * @param name - of the consumer. One process at a time uses it: if another one starts under the same name, that one
   *   goes on, and this iteration ends with `ERR_CONSUMER_TAKEN`. For about a second both may be given the same entries.
   * @param options.offsets - a `kv` namespace for the places of consumers. The log must follow rules 3.
   */
  consume(name: string, options: ConsumeOptions): AsyncGenerator<WatchEntry> {
    checkArgument('the name of the consumer', name, 'string')
    checkOptions('consume', options, optionKinds.consume)
    const offsets = options.offsets ?? options.places
    checkArgument('the option offsets of consume()', offsets, 'string')
    return this.#consumers.consume(this.kv<StoredOffset>(offsets!), name, options)
  }

  /**
   * A page of the log, from its beginning or, `backwards`, from its end. Each command that was acknowledged before the
   * call is there.
   * @throws RangeError, TypeError on invalid options; PolicyError `ERR_POLICY_NAMESPACE`; CipherlogError
   *   `ERR_UNAVAILABLE` if no replica answers in time.
   */
  async read(options: ReadOptions = {}): Promise<LogPage> {
    checkOptions('read', options, optionKinds.read)
    const { readMsMax = readMsMaxDefault } = this.#options
    return readWithDeadline(this.replicas, options, (signal) => readLog(this.#log, options, readMsMax, signal))
  }

  /**
   * Sends a command without a known outcome again, from the `bytes` of its {@link CommandOutcomeUnknownError}. Another
   * process can do this too. The command is applied once, however often it is sent.
   * @throws RejectedError; RefusedError if the command was not applied and never will be: write it again.
   * @throws CommandOutcomeUnknownError if no replica answers this time either; DecodeError on other bytes.
   */
  async resume(bytes: Uint8Array, options: CallOptions = {}): Promise<Done> {
    checkArgument('the bytes of the command', bytes, 'Uint8Array')
    checkOptions('resume', options, optionKinds.call)
    return this.#sent.resume(bytes, options)
  }

  /**
   * As {@link Cipherlog.resume}, but changes nothing. Undefined if no replica that answers has applied the command so
   * far.
   */
  async lookUp(bytes: Uint8Array, options: CallOptions = {}): Promise<Done | undefined> {
    checkArgument('the bytes of the command', bytes, 'Uint8Array')
    checkOptions('lookUp', options, optionKinds.call)
    return this.#sent.lookUp(bytes, options)
  }

  /**
   * Replaces the key with which this client signs. Its id, grants and sessions stay, and writes go on meanwhile. The keyring is
   * saved before the log hears of the new key. If the call fails or the process ends, call it again. Needs rules 3.
   *
   * The keys with which the client reads stay as they are. If somebody else has the keyring, have an operator revoke the
   * client.
   * @returns the event; undefined if a change that an earlier call began is in force.
   * @throws CipherlogError `ERR_KEY_MISSING` if the client's key is not in the keyring; RefusedError
   *   `ERR_REGISTRY_SIGNATURES` if several operators have to sign, `ERR_REGISTRY_KEY_STATE` within an hour of the last change.
   */
  async changeKey(options: CallOptions = {}): Promise<AppliedEvent | undefined> {
    checkOptions('changeKey', options, optionKinds.call)
    const { changeClientKey } = await import('./operator/client-key.ts')
    return changeClientKey(this, options)
  }

  /**
   * Encrypts the content keys of a keyset for the readers of its present key version. Once another reader has confirmed that, by
   * the same call, replicas hand them out to no former reader, and old key versions are needed no more. Former readers keep what
   * they have copied. A call goes on where the last one has stopped. Needs rules 3.
   * @param keyset - 16 bytes, of values.
   * @throws CipherlogError `ERR_KEY_MISSING` if this keyring is no reader of the keyset; PolicyError `ERR_POLICY_GRANT` if no
   *   grant allows the operation `envelope`; RangeError on another keyset, or if each of its readers has a key of their own.
   */
  async rewrap(keyset: Uint8Array, options: RewrapOptions = {}): Promise<Rewrapped> {
    checkArgument('the keyset', keyset, 'Uint8Array')
    checkOptions('rewrap', options, optionKinds.rewrap)
    return rewrapKeyset(this, keyset, options)
  }

  /**
   * The number of content keys that replicas hand out for each key version of a keyset: the oldest for which a key is encrypted.
   * A version without any is not needed to read values.
   */
  async envelopesUnder(keyset: Uint8Array, options: CallOptions = {}): Promise<Map<number, number>> {
    checkArgument('the keyset', keyset, 'Uint8Array')
    checkOptions('envelopesUnder', options, optionKinds.call)
    return withDeadline(this.clock, options, () => envelopesUnder(this, keyset))
  }

  /** Runs `use` on this handle while it is open, and otherwise on a temporary one. */
  async #whileOpen<T>(use: (log: Cipherlog) => Promise<T>): Promise<T> {
    if (!this.#closed) return use(this)
    const log = await Cipherlog.connect(this.#options)
    try {
      return await use(log)
    } finally {
      await log.close()
    }
  }

  /**
   * Whether this client can work now, for health checks: the registry is proven lately, a replica answers and knows who
   * leads, each group has a majority, and the identity, if there is one, may write.
   * @param options.timeoutMs - default 5,000.
   * @throws the reason, if it cannot: CipherlogError `ERR_UNAVAILABLE`, `ERR_TIMEOUT`; PolicyError `ERR_KEY_UNPROVEN`,
   *   `ERR_POLICY_CLIENT`, `ERR_POLICY_REVOKED`, …
   */
  async ready(options: CallOptions = {}): Promise<void> {
    checkOptions('ready', options, optionKinds.call)
    const { timeoutMs = answerMsMax, signal } = options
    return withDeadline(this.clock, { timeoutMs, signal }, async () => {
      await this.view.fresh()
      const status = await this.replicas.read(async (connection) => {
        const answer = await connection.status()
        if (answer.leaderId === undefined) throw new NotLeaderError(undefined)
        return answer
      })
      // The directory is fetched only if a node is down.
      if (status.peers.some(({ connected }) => !connected))
        requireMajorities(await this.view.logs.servingGroups(), status)
      if (this.identity !== undefined) await checkMayWrite(this.identity, this.view)
    })
  }

  /**
   * The proven state, and the unverified status of every known endpoint.
   * @param options.timeoutMs - time for each replica to answer; default 5,000.
   * @throws CipherlogError `ERR_ABORTED`
   */
  async status(options: CallOptions = {}): Promise<LogStatus> {
    checkOptions('status', options, optionKinds.call)
    const { timeoutMs = answerMsMax, signal } = options
    const { checkpoint, batchRecord, registry } = this.view.current
    const { treeSize, rootHash } = this.view.trusted.head!
    const statusOf = async (endpoint: string): Promise<ReplicaStatus | undefined> => {
      try {
        return await withDeadline(this.clock, { timeoutMs, signal }, () => this.replicas.connection(endpoint).status())
      } catch (error) {
        const code = errorCode(error)
        if (code === undefined || code === 'ERR_ABORTED' || code === 'ERR_CLOSED') throw error
        return undefined
      }
    }
    const replicas = await Promise.all(
      this.replicas.addresses.map(async (endpoint) => ({ endpoint, status: await statusOf(endpoint) })),
    )
    return {
      origin: this.origin,
      proven: {
        treeSize,
        rootHash,
        registryNumber: registry.head.number,
        cosignedAt: checkpoint.cosignedAtSeconds * 1000,
        logTime: batchRecord.logTime,
      },
      replicas,
    }
  }

  /**
   * Stores the offsets of running consumers, closes connections, rejects commands that were not sent, and saves the client's
   * memory.
   */
  async close(): Promise<void> {
    const storing = this.#consumers.close()
    if (storing !== undefined) await storing
    this.#closed = true
    this.#router?.close()
    this.replicas.close()
    await this.#cells.prover.close()
    await this.view.logs.close()
    await this.view.trusted.flush()
  }
}

/** Checks the required options, for callers without a compiler. @throws TypeError, RangeError */
function checkConnectOptions(options: Partial<ConnectOptions> = {}): void {
  const { endpoints, trustPolicy, identity } = options
  if (!Array.isArray(endpoints)) {
    throw new TypeError('endpoints is a list of addresses, such as ["https://127.0.0.1:7101"]')
  }
  if (!Array.isArray(trustPolicy?.witnesses)) {
    throw new TypeError(
      'trustPolicy is what decodeTrustPolicy() makes of the bytes of trust-policy.cbor; Cipherlog.open(folder) reads that file itself',
    )
  }
  for (const name of ['registryMaxAgeMs', 'proposeMsMax', 'readMsMax'] as const) {
    const ms = options[name]
    // Not `ms <= 0`: NaN is to be refused too.
    if (ms !== undefined && !(ms > 0)) throw new RangeError(`${name} is a number of milliseconds above 0`)
  }
  if (identity !== undefined) checkedIdentity(identity)
}
