/**
 * A connected log: the entry point of the SDK.
 *
 * Invariant: from `connect` on, keys, grants and cosigners come from a registry that was proven under the trust policy.
 * Every answer of a replica is either verified or marked as a claim.
 */
import { findTracing } from '@cipherlog/api/tracing'
import {
  NotLeaderError,
  PolicyError,
  refuseUnknownOptions,
  systemClock,
  systemRandom,
  timed,
  toHex,
  type Random,
  type TimedClock,
  type Warning,
} from '@cipherlog/core'
import type { TrustPolicy } from '@cipherlog/format'
import type { DefinedMachine, MachineDefinition } from '@cipherlog/registry'
import { checkArgument, checkOptions } from '@cipherlog/value/arguments'
import { attributionKinds, type Attribution } from '@cipherlog/value/attribution'
import type { Value } from '@cipherlog/value/content'
import { defaultDial, importClusterFolder, importSql, secretOfEnvironment } from '#runtime'
import {
  checkConnectOptions,
  connectOptionKinds,
  openOptionKinds,
  secretOptionKinds,
  trustOptions,
  type ConnectOptions,
  type OpenOptions,
  type SecretOptions,
} from './connect-options.ts'
import { Files } from './files/files.ts'
import { soleReaderCheck } from './keys/sole-reader.ts'
import { decodeSecret } from './keys/client-secret.ts'
import { Envelopes } from './keys/envelopes.ts'
import { checkedIdentity, checkMayWrite, LiveIdentity, type Identity } from './keys/identity.ts'
import { Keyring } from './keys/keyring.ts'
import { learnNameKeys } from './keys/name-keys.ts'
import { ReadSigner } from './keys/read-signer.ts'
import { statusOf, type LogStatus } from './log-status.ts'
import { LowLevel } from './low-level.ts'
import { withDeadline, callOptionKinds, type CallOptions } from './model/deadline.ts'
import type { AppliedEvent } from './events/event-options.ts'
import type { PartitionCount, PartitionScope } from './partitions/erase-partition.ts'
import { Poll } from './polls/poll.ts'
import { Reader } from './read/reader.ts'
import type { SqlOptions, SqlView } from './views/sql-view.ts'
import type { StatisticsDeclaration } from './statistics/declaration.ts'
import { Statistics } from './statistics/statistics.ts'
import { CellNames } from './sums/cell-names.ts'
import { Counter, type CellsContext } from './sums/counter.ts'
import { LazyProver } from './sums/prover.ts'
import { RangeProver } from './sums/range-prover.ts'
import type { LeftSlice, Rekeyed, RekeyOptions } from './sums/rekey.ts'
import { Vector } from './sums/vector.ts'
import { requireMajorities } from './transport/groups-ready.ts'
import { retryTransient, lacksQuorum, readWithDeadline } from './transport/read-retries.ts'
import { pollMembers } from './transport/member-poll.ts'
import { requiringAllCalls } from './transport/connection.ts'
import { Replicas } from './transport/replicas.ts'
import type { TransactionCallback, TransactionDone, Transactions } from './transactions/transactions.ts'
import { AppendLog } from './values/append-log.ts'
import { writeAtomically, type AtomicWrite } from './values/atomic.ts'
import {
  erasureStatus,
  positionsOf,
  untilErased,
  erasureOptionKinds,
  type Erased,
  type ErasureOptions,
  type ErasureStatus,
} from './values/erasures.ts'
import { Kv } from './values/kv.ts'
import { kvOptionKinds, type KvOptions } from './values/kv-options.ts'
import { Machine } from './values/machine.ts'
import type { ProvenPuts } from './values/proven-puts.ts'
import type { RewrapOptions, Rewrapped } from './values/rewrap.ts'
import {
  eraseSubject,
  subjectErasureOptionKinds,
  type SubjectErasure,
  type SubjectErasureOptions,
} from './values/subject.ts'
import type { UndoOptions, UndoPlan } from './undo/options.ts'
import { EarlyReads } from './trust/early/early-reads.ts'
import { DueKeys } from './trust/key-ages.ts'
import { commandAt, fetchReceipt, receiptWithin } from './trust/receipt.ts'
import { requireRulesForWrites } from './trust/namespaces.ts'
import { RegistryView } from './trust/registry-view.ts'
import { inMemory } from './trust/trusted-state.ts'
import type { StreamContext } from './watch/changes.ts'
import { Consumers, consumeOptionKinds, type ConsumeOptions } from './watch/consume.ts'
import type { StoredOffset } from './watch/consumer-offset.ts'
import { exportSubject, type SubjectExportOptions } from './watch/export/export-options.ts'
import type { ResponseBody } from './model/response-body.ts'
import type { LogContext, WatchEntry } from './watch/log-entry.ts'
import { readLog, readOptionKinds, type LogPage, type ReadOptions } from './watch/read-log.ts'
import { watch, watchOptionKinds, type CaughtUp, type WatchOptions } from './watch/watch.ts'
import type { CommandOutcome } from './write/bundler.ts'
import { provenReceipt, type Done } from './write/done.ts'
import { writeOptionKinds, type WriteOptions } from './write/idempotency-key.ts'
import { Router } from './write/router.ts'
import type { Safeguards } from './write/safeguards.ts'
import { SentCommands } from './write/sent-commands.ts'
import { Writer } from './write/writer.ts'

const readMsMaxDefault = 15_000
/** Time to wait for the answer to a health check. */
const answerMsMax = 5_000

/** Only `kv` and `log` handles have options. For the other handles, the cell is an option of each call. */
type NoOptions = Readonly<Record<string, never>>

/** A plain connection, from {@link Cipherlog.open}, `fromSecret` or `connect`. `open` of `cipherlog/app` returns one with a schema. */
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
  /** Builds and sends single bundles, for tests and tools: see {@link LowLevel}. */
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
  readonly #streams: StreamContext
  readonly #sent: SentCommands
  readonly #options: ConnectOptions
  #transactions: Transactions | undefined
  #closed = false

  private constructor(options: ConnectOptions, parts: { replicas: Replicas; view: RegistryView; clock: TimedClock }) {
    const { trustPolicy, keyring = new Keyring(), random = systemRandom } = options
    const { proposeMsMax = 60_000, readMsMax = readMsMaxDefault } = options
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
    const envelopes = new Envelopes({ cluster, keyring, replicas, view, random })
    this.#reader = new Reader({
      cluster,
      keyring,
      view,
      replicas,
      envelopes,
      earlyReads: new EarlyReads(trustPolicy, options.early),
      bundleCacheBytesMax: options.bundleCacheBytesMax,
      bundleStore: options.bundleStore,
      admitValue: options.admitValue,
      receiptAt: (position, ofCall) =>
        this.#whileOpen((log) =>
          receiptWithin(log.replicas, ofCall, async () => (await commandAt(log, position)).receipt),
        ),
    })
    const done = {
      view,
      replicas,
      proposeMsMax,
      receiptOf: (outcome: CommandOutcome, generation?: number, published?: boolean) =>
        this.#whileOpen((log) =>
          fetchReceipt({ replicas: log.replicas, view: log.view, trustPolicy }, outcome, generation, published),
        ),
    }
    const prove = (outcome: CommandOutcome) => provenReceipt(this.#writer.done, outcome, replicas.closed)
    this.#router = session === undefined ? undefined : new Router({ ...session, prove })
    this.#sent = new SentCommands({
      ...done,
      session,
      resume: (bytes) => this.#whileOpen((log) => log.resume(bytes)),
      lookUp: (bytes) => this.#whileOpen((log) => log.lookUp(bytes)),
    })
    const prover = new LazyProver(options.prover)
    // Loaded at the first put under a rule, which most programs never make.
    let provenPuts: ProvenPuts | undefined
    this.#writer = new Writer({
      onWrite: soleReaderCheck(keyring, view, options.onKeyMissing),
      provePut: async (put, contentKey, deadline) => {
        if (provenPuts === undefined) {
          const { ProvenPuts } = await import('./values/proven-puts.ts')
          provenPuts ??= new ProvenPuts({ reader: this.#reader, prover, random })
        }
        return provenPuts.seal(put, contentKey, deadline)
      },
      loadIndexes: async () => new (await import('./indexes/indexes.ts')).Indexes(this.#reader, this.#writer),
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
    const openedSums = new Map<string, bigint>()
    const rangeProver = new RangeProver({ threads: options.proofThreads ?? 0, clock, random })
    this.#cells = { keyring, view, replicas, reader, writer, names, prover, rangeProver, random, openedSums }
    const { safeguards } = writer
    if (options.onWarning !== undefined) safeguards.onWarning = options.onWarning
    const log = (this.#log = { view, replicas, reader, trustPolicy, clock, self: identity?.client, safeguards })
    const offsetsIn = (namespace: string, partition?: string) => this.kv<StoredOffset>(namespace, { partition })
    this.#streams = { log, keyring, session, readMsMax, consumers: new Consumers(log, keyring), offsetsIn }
    this.lowLevel = new LowLevel({ session, reader: this.#reader, writer: this.#writer })
    const due = options.onKeyDue && new DueKeys({ view, replicas, clock, identity }, options.onKeyDue)
    view.onProven = () => {
      envelopes.dropDestroyed()
      due?.check()
    }
    due?.check()
  }

  /**
   * Connects to the cluster in a folder that `cipherlog up`, `init` or `clients add` has created. The folder holds the
   * addresses, the trust policy and the keyring. This process stores its verified checkpoints there too, in
   * `application.memory`.
   * @param folder - default: the environment variable `CIPHERLOG_DIR`, or else `.cipherlog`.
   * @throws CipherlogError `ERR_DIRECTORY` if there is no cluster in the folder, or if `folder` is not given and `CIPHERLOG_SECRET`
   *   names another cluster; `ERR_PASSPHRASE` if the passphrase is missing or wrong;
   *   `ERR_FILE`, `ERR_KEYRING_FILE`, `ERR_KEY_MISSING`; otherwise as {@link Cipherlog.connect}.
   */
  static async open(folder?: string, options: OpenOptions = {}): Promise<Cipherlog> {
    if (folder !== undefined) checkArgument('the folder', folder, 'string')
    checkOptions('open', options, openOptionKinds)
    const { passphrase, passphraseFile, ...others } = options
    // Loaded here, so that applications with their own keyring do not load a parser for profiles.
    const { chooseCluster, openFolder } = await importClusterFolder()
    const chosen = await chooseCluster('folder first', { folder })
    const found = await openFolder(chosen.folder, passphrase, passphraseFile)
    const { endpoints = found.endpoints, memory = found.memory, tls = found.tls } = others
    return Cipherlog.connect({ ...others, ...found, endpoints, memory, tls })
  }

  /**
   * Connects with the line that `cipherlog clients add --secret` prints. It needs no file and no passphrase, and many
   * processes can use one secret at the same time.
   * @param secret - default: the environment variable `CIPHERLOG_SECRET`, or else the file that `CIPHERLOG_SECRET_FILE` names.
   * @throws CipherlogError `ERR_SECRET` if it is missing or damaged; otherwise as {@link Cipherlog.connect}.
   */
  static async fromSecret(secret?: string, options: SecretOptions = {}): Promise<Cipherlog> {
    if (secret !== undefined) checkArgument('the secret', secret, 'string')
    checkOptions('fromSecret', options, secretOptionKinds)
    const found = decodeSecret(secret ?? secretOfEnvironment())
    const { endpoints = found.endpoints, tls = found.tls, ...others } = options
    return Cipherlog.connect({ ...others, ...found, endpoints, tls })
  }

  /**
   * Connects to a cluster and proves its registry. If no quorum has signed recently, the call waits for one for up to
   * `timeoutMs`, or else `readMsMax`.
   * @throws TypeError, RangeError on invalid options.
   * @throws PolicyError `ERR_KEY_UNPROVEN`, `ERR_POLICY_*`; VerificationError `ERR_VERIFY_*`: the endpoints serve a
   *   different log from the one in the trust policy, or serve it incorrectly.
   * @throws CipherlogError `ERR_UNAVAILABLE` if no endpoint can be reached; `ERR_TIMEOUT`, `ERR_ABORTED`.
   */
  static async connect(options: ConnectOptions): Promise<Cipherlog> {
    checkConnectOptions(options)
    checkOptions('connect', options, connectOptionKinds)
    refuseUnknownOptions('connect', options, { ...connectOptionKinds, ...trustOptions })
    await findTracing()
    const { timeoutMs, signal, ...others } = options
    const { trustPolicy, endpoints, random = systemRandom } = options
    const clock = timed(options.clock ?? systemClock)
    const { registryMaxAgeMs = 60_000, readMsMax = readMsMaxDefault } = options
    const witnessed = trustPolicy.witnessesRequired > 0
    const dial = options.dial ? requiringAllCalls(options.dial) : defaultDial(options.tls, { witnessed })
    const routes = options.dial === undefined ? 'own' : undefined
    const replicas = new Replicas({
      endpoints,
      dial,
      routes,
      clock,
      random,
      readMsMax,
      fixedLimits: others,
      onConnection: options.onConnection,
    })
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
      await withDeadline(clock, { timeoutMs, signal }, (deadline) =>
        retryTransient(replicas, { timeoutMs, signal: deadline?.signal }, () => view.refresh(), lacksQuorum),
      )
      // The timers of another clock could keep the process alive, or a simulation from ending.
      if (options.clock?.after === undefined) pollMembers(replicas, toHex(trustPolicy.cluster))
      return new Cipherlog(others, { replicas, view, clock })
    } catch (error) {
      replicas.close()
      throw error
    }
  }

  /** @internal For `cipherlog/app`. */
  static safeguardsOf(log: Cipherlog): Safeguards {
    return log.#writer.safeguards
  }

  /** @internal For the bridge. */
  static contextOf(log: Cipherlog): LogContext {
    return log.#log
  }

  /** Returns a handle for a `kv` namespace. `kv<Customer>('customers')` accepts and returns values of that type. */
  kv<T = Value>(namespace: string, options: KvOptions = {}): Kv<T> {
    checkArgument('the namespace', namespace, 'string')
    checkOptions('kv', options, kvOptionKinds)
    const indexes = this.view.current.registry.indexesOf(namespace)
    if (indexes?.companion === namespace) {
      const message = `${namespace} holds the indexes of ${indexes.namespace}, and has no values of its own; use ${indexes.namespace}.`
      throw new PolicyError('ERR_POLICY_NAMESPACE', message, { details: { namespace } })
    }
    return new Kv<T>(namespace, this.#reader, this.#writer, options, this.#streams)
  }

  /**
   * Returns a handle for the namespace of an application's own state machine. `T` is the type of its sealed values.
   * @param machine - the result of `loadMachine` from `cipherlog/server`.
   */
  machine<D extends MachineDefinition, T = Value>(
    namespace: string,
    machine: DefinedMachine<D>,
    options: Record<string, never> = {},
  ): Machine<D, T> {
    checkArgument('the namespace', namespace, 'string')
    checkOptions('machine', options, {})
    return new Machine<D, T>(namespace, machine, this.#reader, this.#writer)
  }

  /**
   * Writes several names at once: all writes are applied, or none.
   * @param writes - 1 to 256 results of `toPut` and `toDelete`, with different names, from handles with the same
   *   namespace and partition.
   * @param options.idempotencyKey - one key for the whole call, as for `put`.
   * @returns one result for each write, in their order.
   * @throws TypeError, RangeError if the writes cannot be applied together. Nothing is sent then.
   * @throws RejectedError whose `details.write` names the write that failed; otherwise as {@link Kv.put}.
   */
  async atomic(writes: readonly AtomicWrite[], options: WriteOptions = {}): Promise<Done[]> {
    checkArgument('the writes of atomic()', writes, 'Array')
    checkOptions('atomic', options, writeOptionKinds)
    return writeAtomically(this.#writer, writes, options)
  }

  /**
   * Reads and writes names of any `kv` namespaces and partitions as if nothing else ran at the same time. All writes are
   * applied, or none. After a conflict the callback runs again, so it must have no other effects. Across groups, it
   * requires the grant `transact`.
   * @param options.timeoutMs - the timeout of all attempts together. Default: `proposeMsMax` for the attempts, and as long
   *   for each run of the callback.
   * @param options.by - applies to each write that does not give its own, as does `reason`. A write that names another person takes neither.
   * @throws the callback's exception, if its reads show one moment. Nothing is written then.
   * @throws RangeError on more than 256 names, 4 MiB or 32 groups; CipherlogError `ERR_TRANSACTION_CONFLICT`, `ERR_TIMEOUT`,
   *   `ERR_UNAVAILABLE`; RejectedError; PolicyError. Nothing is written then either.
   * @throws ProposalOutcomeUnknownError if the transaction may have committed, as a whole. With `details.committed` it has, but
   *   a group has not confirmed the positions of its appends.
   */
  async transaction<T = void>(
    callback: TransactionCallback<T>,
    options: CallOptions & Attribution = {},
  ): Promise<TransactionDone<T>> {
    checkArgument('the callback of transaction()', callback, 'function')
    checkOptions('transaction', options, { ...callOptionKinds, ...attributionKinds })
    if (this.#transactions === undefined) {
      const { Transactions } = await import('./transactions/transactions.ts')
      this.#transactions ??= new Transactions(this.#writer, this.#reader.earlyReads)
    }
    return this.#transactions.run(callback, options)
  }

  /**
   * Erases a subject: everything that was written with `{ subject }`, and the keys that open it. Like {@link Kv.erase},
   * it does not reach copies outside the cluster. Requires the `erase` right in each of `options.namespaces`, and without
   * that option in every namespace with sealed values.
   * @param subject - its text. The `subjectId` of a read is refused with a RangeError.
   * @returns one result for each log and keyset, with the `namespaces` that it covers, once the erasure has taken effect in
   *   every log. Later writes under the subject are kept. Under rules 3, the call waits for a published checkpoint.
   * @throws PolicyError `ERR_POLICY_GRANT`, `ERR_POLICY_NAMESPACE`, `ERR_POLICY_RULES`; RejectedError; CommandOutcomeUnknownError.
   */
  async eraseSubject(subject: string, options: SubjectErasureOptions = {}): Promise<SubjectErasure[]> {
    checkArgument('the subject', subject, 'string')
    checkOptions('eraseSubject', options, subjectErasureOptionKinds)
    return eraseSubject(this.#writer, subject, options)
  }

  /**
   * Yields the lines of a self-contained export with every applied put, deletion, append and file under a subject, which is what
   * {@link Cipherlog.eraseSubject} would erase. It reads the heads of the whole cluster. Discard the lines if the iteration throws.
   * @throws CipherlogError `ERR_NOT_FOUND` without any record; PolicyError `ERR_EXPORT_OWNER`; as {@link AppendLog.exportWithProof}.
   */
  exportSubject<Expected = never>(subject: string, options?: SubjectExportOptions): ResponseBody<string, Expected>
  exportSubject(subject: string, options?: SubjectExportOptions): AsyncGenerator<string>
  exportSubject(subject: string, options: SubjectExportOptions = {}): AsyncGenerator<string> {
    return exportSubject(this.#streams, subject, options)
  }

  /**
   * Erases all earlier records of a partition, such as a tenant, with their old versions, files and index entries. Later writes
   * stay. Call it again after an error. Requires rules 7, and the `erase` right in each of the namespaces.
   * @returns for `untilErased`: one result for each namespace, in their order, and further ones for files.
   * @throws PolicyError `ERR_POLICY_RULES`, `ERR_POLICY_NAMESPACE`, `ERR_POLICY_GRANT`, or CipherlogError `ERR_KEY_MISSING`, before
   *   anything is erased; otherwise as {@link Kv.erase}.
   */
  async erasePartition(partition: string, options: PartitionScope): Promise<Done[]> {
    const { erasePartition } = await import('./partitions/erase-partition.ts')
    return erasePartition({ host: this, log: this.#log, writer: this.#writer }, partition, options)
  }

  /** Counts what {@link Cipherlog.erasePartition} would erase, by one replica's claim, and refuses what that would refuse. */
  async countPartition(partition: string, options: PartitionScope): Promise<PartitionCount[]> {
    const { countPartition } = await import('./partitions/erase-partition.ts')
    return countPartition({ host: this, log: this.#log, writer: this.#writer }, partition, options)
  }

  /**
   * Undoes the puts and deletions that a `kv` namespace got in a period, such as those of a bad import. Each name gets its earlier
   * value back, unless that is erased or has expired. Call it again with the same times after an interruption.
   * @throws CipherlogError `ERR_UNDO_REFUSED` with the reasons, or `ERR_NOT_FOUND` if the period has no write; PolicyError. Nothing is
   *   changed then. An error after the first write has `details.done`.
   */
  async undo(namespace: string, options: UndoOptions): Promise<UndoPlan> {
    const { undo } = await import('./undo/undo.ts')
    return undo({ host: this, log: this.#log, writer: this.#writer }, namespace, options)
  }

  /**
   * Reports each replica's progress in removing erased records from its disk.
   * @param erased - the result of `erase`, `eraseSubject` or `erasePartition`, or its positions.
   */
  async erasureStatus(erased: Erased, options: CallOptions = {}): Promise<ErasureStatus> {
    checkArgument('the erasure', erased, 'string', 'object')
    checkOptions('erasureStatus', options, callOptionKinds)
    return withDeadline(this.clock, options, () => erasureStatus(this.#log, positionsOf(erased)))
  }

  /**
   * Waits until every replica has signed a statement that the erased records are gone from its disk. A replica that is
   * down keeps them until it runs again, so pass a `timeoutMs` and retry later.
   * @throws CipherlogError `ERR_TIMEOUT`, `ERR_ABORTED`.
   */
  async untilErased(erased: Erased, options: ErasureOptions = {}): Promise<ErasureStatus> {
    checkArgument('the erasure', erased, 'string', 'object')
    checkOptions('untilErased', options, erasureOptionKinds)
    return untilErased(this.#log, positionsOf(erased), options)
  }

  /**
   * Returns a handle for a `log` namespace. `log<Event>('audit')` appends and reads records of that type.
   * @param options.partition - the handle appends to this partition, such as a tenant, and reads only that one. Requires
   *   rules 5. Without it, the handle reads only the records that have no partition.
   */
  log<T = Value>(namespace: string, options: KvOptions = {}): AppendLog<T> {
    checkArgument('the namespace', namespace, 'string')
    checkOptions('log', options, kvOptionKinds)
    const files = (name: string, partition: string) => this.files(name, { partition })
    return new AppendLog<T>(namespace, { ...this.#streams, writer: this.#writer, files }, options)
  }

  /** Returns a handle for files of any size in a `kv` namespace. With groups, it requires the grant `transact`. */
  files(namespace: string, options: KvOptions = {}): Files {
    checkOptions('files', options, kvOptionKinds)
    return new Files(this, this.kv(namespace, options))
  }

  /**
   * Copies `kv` and `log` namespaces into a local SQLite database, and keeps it up to date. Servers see no query.
   * @throws CipherlogError `ERR_SQL` on a wrong schema; `ERR_FILE`, `ERR_LOCKED`; otherwise as {@link Kv.list}.
   */
  async sql(namespaces: readonly string[], options: SqlOptions = {}): Promise<SqlView> {
    return (await importSql()).LocalView.open(this.#log, namespaces, options)
  }

  /** Returns a handle for a `counter` namespace. */
  counter(namespace: string, options: NoOptions = {}): Counter {
    checkArgument('the namespace', namespace, 'string')
    checkOptions('counter', options, {})
    return new Counter(namespace, this.#cells)
  }

  /** Returns a handle for a `vector` namespace. */
  vector(namespace: string, options: NoOptions = {}): Vector {
    checkArgument('the namespace', namespace, 'string')
    checkOptions('vector', options, {})
    return new Vector(namespace, this.#cells)
  }

  /**
   * Returns a handle for statistics: counts, means, histograms and regressions over the rows of several writers.
   * @param declaration - the one with which they were created.
   * @throws TypeError, RangeError on a wrong declaration, or on one that does not fit.
   */
  statistics<const D extends StatisticsDeclaration>(
    name: string,
    declaration: D,
    options: NoOptions = {},
  ): Statistics<D> {
    checkArgument('the name of the statistics', name, 'string')
    checkOptions('statistics', options, {})
    return new Statistics(name, declaration, this.#cells)
  }

  /** Returns a handle for a poll: to vote, to open it as a trustee, or to verify its result. */
  poll(namespace: string, options: NoOptions = {}): Poll {
    checkArgument('the namespace', namespace, 'string')
    checkOptions('poll', options, {})
    return new Poll(namespace, { ...this.#log, writer: this.#writer })
  }

  /**
   * Moves the sums of a keyset to its active key version without opening them. Each sum is then a single number again,
   * and the older keys are no longer needed to read it. Run it after a rotation, once the grace period is over, because
   * contributions that still arrive under an older key stay under that key. An interrupted run continues where it
   * stopped. Each sum takes about 4 ms on the calling thread.
   *
   * For amounts, a proof shows that the sums are unchanged. For vectors, two readers attest it: one calls
   * {@link Cipherlog.makeKeySwitches}, and the other passes the result to this method, which first compares each sum
   * under both keys.
   * @param keyset - the id of a keyset, 16 bytes, of suite `elgamal-bjj`, `bfv-4096` or `bfv-8192`.
   * @throws PolicyError `ERR_POLICY_GRANT` if the client may not `rekey` in a namespace of the keyset, `ERR_POLICY_REKEY`;
   *   CipherlogError `ERR_KEY_MISSING` if the keyring lacks one of the keys, `ERR_REKEY_DIFFERS`; otherwise as
   *   {@link Counter.read}.
   */
  async rekey(keyset: Uint8Array, options: RekeyOptions = {}): Promise<Rekeyed> {
    checkArgument('the keyset', keyset, 'Uint8Array')
    const { rekey, rekeyOptionKinds } = await import('./sums/rekey.ts')
    checkOptions('rekey', options, rekeyOptionKinds)
    return rekey(this.#cells, keyset, options)
  }

  /**
   * Creates key-switching keys from the older versions of a vector keyset to the active one. Another reader passes them
   * to {@link Cipherlog.rekey}. They are not secret, and will be stored on the log. However, readers of the active key
   * can compute the older keys from them.
   */
  async makeKeySwitches(keyset: Uint8Array, options: CallOptions = {}): Promise<Uint8Array> {
    checkArgument('the keyset', keyset, 'Uint8Array')
    checkOptions('makeKeySwitches', options, callOptionKinds)
    const { makeSwitches } = await import('./sums/rekey.ts')
    return withDeadline(this.clock, options, () => makeSwitches(this.#cells, keyset))
  }

  /**
   * Lists the sums that can only be read with a given key version. Do not destroy the version until the list is empty.
   * Each sum is proven, but the completeness of the list is only the replicas' claim.
   */
  async sumsUnder(keyset: Uint8Array, keyEpoch: number, options: CallOptions = {}): Promise<LeftSlice[]> {
    checkArgument('the keyset', keyset, 'Uint8Array')
    checkArgument('the key version', keyEpoch, 'number')
    checkOptions('sumsUnder', options, callOptionKinds)
    const { sumsUnder } = await import('./sums/rekey.ts')
    return withDeadline(this.clock, options, () => sumsUnder(this.#cells, keyset, keyEpoch))
  }

  /**
   * Yields commands in log order, including rejected ones, first the existing ones and then new ones, until the caller stops iterating
   * or `signal` aborts. Each is proven. If a replica fails or lies, the watch continues on another. `changes()` yields only applied values.
   * @param options.caughtUp - also yields one {@link CaughtUp} among the entries, as soon as every command that was
   *   acknowledged before this call has been yielded.
   */
  watch<T = Value>(options: WatchOptions & { readonly caughtUp: true }): AsyncGenerator<WatchEntry<T> | CaughtUp>
  watch<T = Value>(options?: WatchOptions): AsyncGenerator<WatchEntry<T>>
  watch(options: WatchOptions & { readonly caughtUp?: boolean } = {}): AsyncGenerator<WatchEntry | CaughtUp> {
    checkOptions('watch', options, { ...watchOptionKinds, caughtUp: ['boolean'] })
    return watch(this.#log, options)
  }

  /**
   * Yields entries to a named consumer that resumes where it stopped, even in another process. Its offset is stored on
   * the log. Each entry is delivered at least once, and counts as processed when the next one is requested.
   * @param name - the name of the consumer, for one process at a time. If another process starts under the same name,
   *   without `standby`, it takes over, and this iteration fails with `ERR_CONSUMER_TAKEN`. For about a second, both may receive the same
   *   entries.
   * @param options.offsets - the `kv` namespace that stores the offsets of consumers.
   * @throws CipherlogError `ERR_KEY_MISSING`, PolicyError `ERR_POLICY_READ` before a value whose key or grant this client lacks.
   *   The next start begins at that value.
   */
  consume<T = Value>(name: string, options: ConsumeOptions): AsyncGenerator<WatchEntry<T>>
  consume(name: string, options: ConsumeOptions): AsyncGenerator<WatchEntry> {
    checkArgument('the name of the consumer', name, 'string')
    checkOptions('consume', options, consumeOptionKinds)
    const { offsets } = options
    checkArgument('the option offsets of consume()', offsets, 'string')
    return this.#streams.consumers.consume(this.kv<StoredOffset>(offsets!), name, options)
  }

  /**
   * Reads one page of the log, from its beginning or, with `backwards`, from its end. The read sees every command that
   * was acknowledged before the call. One replica chooses the entries and states their verdicts, so use `watch` to prove a range.
   * @throws RangeError, TypeError on invalid options; PolicyError `ERR_POLICY_NAMESPACE`; CipherlogError
   *   `ERR_UNAVAILABLE` if no replica answers in time.
   */
  read<T = Value>(options?: ReadOptions): Promise<LogPage<T>>
  async read(options: ReadOptions = {}): Promise<LogPage> {
    checkOptions('read', options, readOptionKinds)
    const { readMsMax } = this.#streams
    return readWithDeadline(this.replicas, options, (signal) => readLog(this.#log, options, readMsMax, signal))
  }

  /**
   * Returns a file that shows one record to an outsider, and proves who wrote it and when: see `verifyDisclosure` in
   * `cipherlog/verify`. Anyone with the file can read this record permanently, and no other one.
   * @param position - the `position` of an applied put, delete or append.
   * @throws CipherlogError `ERR_NOT_DISCLOSABLE` for any other command; `ERR_ERASED` if the content was erased or is past
   *   its retention; `ERR_NOT_FOUND`, `ERR_KEY_MISSING`; PolicyError `ERR_POLICY_READ`, `ERR_POLICY_RESTORED`.
   */
  async disclose(position: string, options: CallOptions = {}): Promise<Uint8Array> {
    checkArgument('the position', position, 'string')
    checkOptions('disclose', options, callOptionKinds)
    const context = {
      view: this.view,
      reader: this.#reader,
      trustPolicy: this.trustPolicy,
      self: this.identity?.client,
    }
    const { disclose } = await import('./watch/disclose.ts')
    return readWithDeadline(this.replicas, options, () => disclose(context, position))
  }

  /**
   * Resends a command whose outcome is unknown, from the `bytes` of its {@link CommandOutcomeUnknownError}. This works
   * in another process too. The command is applied at most once, however often it is sent.
   * @throws RejectedError; RefusedError if the command was not applied and never will be: write it again.
   * @throws CommandOutcomeUnknownError if no replica answers this time either; DecodeError if the bytes are not those
   *   of a sent command.
   */
  async resume(bytes: Uint8Array, options: CallOptions = {}): Promise<Done> {
    checkArgument('the bytes of the command', bytes, 'Uint8Array')
    checkOptions('resume', options, callOptionKinds)
    return this.#sent.resume(bytes, options)
  }

  /**
   * Looks up the outcome of a command, as {@link Cipherlog.resume} does, but without sending it. Returns undefined if
   * no replica that answers has applied the command so far.
   */
  async lookUp(bytes: Uint8Array, options: CallOptions = {}): Promise<Done | undefined> {
    checkArgument('the bytes of the command', bytes, 'Uint8Array')
    checkOptions('lookUp', options, callOptionKinds)
    return this.#sent.lookUp(bytes, options)
  }

  /**
   * Replaces the signing key of this client. Its id, grants and sessions stay the same, and writes continue meanwhile.
   * The keyring is saved before the new key is sent to the log. If the call fails or the process ends, call it again.
   *
   * The keys with which the client reads do not change. If the keyring has been stolen, have an operator revoke the
   * client instead.
   * @param options.onWarning - is told to back up the keyring. Default: a process warning.
   * @returns the event, or undefined if the change that an earlier call began has already taken effect.
   * @throws CipherlogError `ERR_KEY_MISSING` if the client's key is not in the keyring; RefusedError
   *   `ERR_REGISTRY_SIGNATURES` if several operators have to sign, `ERR_REGISTRY_KEY_STATE` within an hour of the last change.
   */
  async changeKey(
    options: CallOptions & { readonly onWarning?: ((warning: Warning) => void) | undefined } = {},
  ): Promise<AppliedEvent | undefined> {
    checkOptions('changeKey', options, { ...callOptionKinds, onWarning: ['function'] })
    const { changeClientKey } = await import('./events/client-key.ts')
    return changeClientKey(this, options, options.onWarning)
  }

  /**
   * Encrypts the content keys of a keyset for the readers of its active key version. Once another reader has confirmed
   * the result with the same call, replicas no longer serve these keys to former readers, and old key versions are no
   * longer needed. Former readers keep whatever they have copied. An interrupted call continues where it stopped.
   * @param keyset - the id of a keyset for values, 16 bytes.
   * @throws CipherlogError `ERR_KEY_MISSING` if this keyring is not a reader of the keyset; PolicyError
   *   `ERR_POLICY_GRANT` if no grant allows the operation `envelope`; RangeError if the keyset is not for values, or if
   *   each of its readers has a key of their own.
   */
  async rewrap(keyset: Uint8Array, options: RewrapOptions = {}): Promise<Rewrapped> {
    checkArgument('the keyset', keyset, 'Uint8Array')
    const { rewrapKeyset, rewrapOptionKinds } = await import('./values/rewrap.ts')
    checkOptions('rewrap', options, rewrapOptionKinds)
    await requireRulesForWrites(this.view, 'rewraps')
    return rewrapKeyset(this, keyset, options)
  }

  /**
   * Counts the content keys of a keyset by key version. Each counts for the oldest version that replicas still serve it
   * for. A version without any content key is not needed to read values.
   */
  async envelopesUnder(keyset: Uint8Array, options: CallOptions = {}): Promise<Map<number, number>> {
    checkArgument('the keyset', keyset, 'Uint8Array')
    checkOptions('envelopesUnder', options, callOptionKinds)
    const { envelopesUnder } = await import('./values/rewrap.ts')
    return withDeadline(this.clock, options, () => envelopesUnder(this, keyset))
  }

  /** Runs `use` on this handle while it is open, and otherwise on a temporary one. */
  async #whileOpen<T>(use: (log: Cipherlog) => Promise<T>): Promise<T> {
    if (!this.#closed && this.replicas.restored === undefined) return use(this)
    const log = await Cipherlog.connect(this.#options)
    try {
      return await use(log)
    } finally {
      await log.close()
    }
  }

  /**
   * A health check. It succeeds if the registry was proven recently, a replica answers and knows the leader, every
   * group has a majority, and the identity, if there is one, is registered and not revoked.
   * @param options.timeoutMs - default 5,000, and longer on a slow line.
   * @throws the reason why the client is not ready: CipherlogError `ERR_UNAVAILABLE`, `ERR_TIMEOUT`; PolicyError
   *   `ERR_KEY_UNPROVEN`, `ERR_POLICY_CLIENT`, `ERR_POLICY_REVOKED`, …
   */
  async ready(options: CallOptions = {}): Promise<void> {
    checkOptions('ready', options, callOptionKinds)
    const { timeoutMs = answerMsMax, signal } = options
    const timer = options.timeoutMs === undefined ? this.replicas.limitClock() : this.clock
    return withDeadline(this.clock, { timeoutMs, signal, timer }, async () => {
      await this.view.fresh()
      const status = await this.replicas.read(async (connection) => {
        const answer = await connection.status()
        if (answer.leaderId === undefined) throw new NotLeaderError(undefined)
        return answer
      })
      await this.view.logs.requireNoLosses()
      if (status.peers.some(({ connected }) => !connected))
        requireMajorities(await this.view.logs.servingGroups(), status)
      if (this.identity !== undefined) await checkMayWrite(this.identity, this.view)
    })
  }

  /**
   * Returns the proven state, and the unverified status of every known endpoint.
   * @param options.timeoutMs - time for each replica to answer; default 5,000.
   * @throws CipherlogError `ERR_ABORTED`
   */
  async status(options: CallOptions = {}): Promise<LogStatus> {
    checkOptions('status', options, callOptionKinds)
    return statusOf(this, { timeoutMs: options.timeoutMs ?? answerMsMax, signal: options.signal })
  }

  /**
   * Stores the offsets of running consumers, closes connections, rejects commands that were not sent, and saves the client's
   * memory. It waits up to five seconds for the checkpoints of values that were read early.
   * @throws VerificationError `ERR_VERIFY_SPLIT_VIEW` if a checkpoint contradicts an early read. The handle is closed then too.
   */
  async close(): Promise<void> {
    const storing = this.#streams.consumers.close()
    if (storing !== undefined) await storing
    this.#closed = true
    this.#router?.close()
    const { earlyReads } = this.#reader
    const comparing = earlyReads.finish(this.clock)
    if (comparing !== undefined) await comparing
    this.replicas.close()
    await Promise.all([this.#cells.prover.close(), this.#cells.rangeProver.close()])
    await this.view.logs.close()
    await this.view.trusted.flush()
    earlyReads.requireNoFork()
  }

  /** Closes the connection at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }
}
