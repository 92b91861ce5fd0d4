/** `kv`: the newest sealed value of each name. Servers see which names are equal, and do not see their text. */
import { errorCode, PolicyError } from '@cipherlog/core'
import { parsePosition, type Condition, type Expiry } from '@cipherlog/format'
import { hasRule, omissionsSince, routingKeyOf } from '@cipherlog/registry'
import { checkArgument, checkOptions } from '@cipherlog/value/arguments'
import { attributionIn, type Attribution } from '@cipherlog/value/attribution'
import { checkedName, checkedPartition, encodeContent, type WrittenValue, type Value } from '@cipherlog/value/content'
import { readableForms, storedForms } from '@cipherlog/value/unicode-forms'
import type { IndexInfo, LookupValue } from '../indexes/field-index.ts'
import type { FindOptions } from '../indexes/find.ts'
import type { Indexes } from '../indexes/indexes.ts'
import type { StoredName } from '../keys/names.ts'
import { eachWithDeadline, withDeadline, callOptionKinds, type Deadline, type CallOptions } from '../model/deadline.ts'
import {
  valueAt,
  versionsOf,
  lastWrite,
  historyOptionKinds,
  type HistoryOptions,
  type Version,
} from '../read/key-history.ts'
import { ListedNames } from '../read/list-cursor.ts'
import {
  checkConfirmed,
  listRuns,
  pageOf,
  listOptionKinds,
  type Listed,
  type ListOptions,
  type ListPage,
} from '../read/listing.ts'
import type { Read, Reader } from '../read/reader.ts'
import {
  readEachWithDeadline,
  readRunsWithDeadline,
  readWithDeadline,
  retryTransient,
} from '../transport/read-retries.ts'
import { findNamespace, refreshByQuorum } from '../trust/namespaces.ts'
import { changesOf, type Change, type ChangeOptions, type StreamContext } from '../watch/changes.ts'
import { exportHistory, type RecordExportOptions } from '../watch/export/export-options.ts'
import type { ResponseBody } from '../model/response-body.ts'
import { millisecondsOf, type Moment } from '../watch/log-time.ts'
import type { ListAtOptions, PastValue } from '../watch/proven/past-values.ts'
import type { CaughtUp } from '../watch/watch.ts'
import type { Done } from '../write/done.ts'
import { requirePartition, requireStated } from '../write/log-declarations.ts'
import type { Attributes, CheckOfStored, Declarations, Safeguards } from '../write/safeguards.ts'
import {
  clearsOf,
  givesExpiry,
  givesSubject,
  noSubjectOrExpiry,
  subjectAndExpiryAfter,
  updateOptionKinds,
  type OrNone,
  type SubjectAndExpiry,
  type UpdateOptions,
} from '../write/update-options.ts'
import type { Write, WriteCallOptions, WriteTarget } from '../write/write.ts'
import type { Writer } from '../write/writer.ts'
import type { AtomicWrite } from './atomic.ts'
import { ValueBasis } from './basis.ts'
import {
  withCheckableCondition,
  conditionOf,
  hasCondition,
  nameWriteOptionKinds,
  valueOptionKinds,
  type NameWriteOptions,
  type ValueOptions,
} from './condition.ts'
import { eraseKey } from './erasures.ts'
import { expiryOf, type ExpiryOptions } from './expiry.ts'
import {
  findOneOptionKinds,
  findOptionKinds,
  getOptionKinds,
  listAtOptionKinds,
  putOptionKinds,
  statesPartition,
  toPutOptionKinds,
  type GetOptions,
  type KvOptions,
  type PutOptions,
} from './kv-options.ts'
import type { SubjectOptions } from '../keys/subjects.ts'
import { ifReadable, refuseLastingReason, subjectOfValue, subjectOfWrite } from './subject.ts'

/** The maximum number of attempts of an update. Each retry means that another write was applied in between. */
const updateAttemptsMax = 100

/**
 * If a caller's `change` takes longer than this, the next update of the name begins, because `change` may be waiting
 * for it.
 */
const changeMsMax = 1_000

type KvOperation = 'put' | 'delete' | 'check'

/** The options of a write, with the look-up of a deletion's subject if they name none. */
type WithSubject<T> = T & Pick<WriteTarget, 'findSubject'>

/** With `dropsAll`, a put stands for a deletion too, so it may drop whatever the old value has. */
type CommandOptions = OrNone<ValueOptions & ExpiryOptions> & { readonly dropsAll?: boolean }

const replacesValue = (options: OrNone<ValueOptions>): boolean =>
  !hasCondition(options) || options.ifPosition !== undefined

interface KvWrite extends AtomicWrite {
  /** The value that its condition names, if it has one. */
  readonly basis: ValueBasis | undefined
  /** Whether the log can check its condition only after a read. */
  readonly needsRead: boolean
  readonly check?: Write['check']
  readonly unstated: Write['unstated']
}

/**
 * A handle for a `kv` namespace, which holds the newest sealed value of each name. `T` is checked only by the compiler,
 * so values from other writers may have any type.
 */
export class Kv<T = Value> {
  readonly namespace: string
  readonly partition: string | undefined
  readonly #reader: Reader
  readonly #writer: Writer
  /** Only the internal handles for the entries of indexes lack it. */
  readonly #streams: StreamContext | undefined
  readonly #statesPartition: boolean
  #safeguards: Safeguards

  constructor(
    namespace: string,
    reader: Reader,
    writer: Writer,
    { partition, withoutPartition }: KvOptions = {},
    streams?: StreamContext,
  ) {
    this.#statesPartition = statesPartition({ partition, withoutPartition })
    this.#streams = streams
    this.#safeguards = writer.safeguards
    this.namespace = namespace
    this.partition = partition === undefined ? undefined : checkedPartition(partition)
    this.#reader = reader
    this.#writer = writer
  }

  /**
   * Seals a value and stores it under a name. In a namespace with a circuit, the call first reads the name's value, and
   * proves that the new one follows the rule.
   * @param name - 1 to 1,024 bytes of UTF-8. Different Unicode compositions of a text are the same name.
   * @param value - is padded and sealed together with its name, and must not exceed 8 MiB. It is read back with the
   *   same types, except that a `Buffer` becomes a `Uint8Array`.
   * @param options.ifPosition - writes only if the name still has the value at this position.
   * @param options.ifAbsent - writes only if the name has no value.
   * @param options.subject - the person or thing that the value is about, so that it can be erased: see
   *   {@link SubjectOptions}. Default: the one that the schema declares. With null, the value has none.
   * @param options.expiresIn - the value expires after this duration, such as `'15m'`. Default: as the schema declares.
   *   `expiresAt` takes a date instead, or null for a value that does not expire.
   * @param options.by - who has made the write. It is sealed with the value, as is `reason`: see {@link Attribution}.
   * @param options.idempotencyKey - makes it safe to repeat the call for eight days: see {@link PutOptions}.
   * @returns once a replica has applied the write. `receipt()` of the result waits for the proof.
   * @throws TypeError, RangeError on a name or value that cannot be sealed, before anything is sent.
   * @throws CipherlogError `ERR_RULE_BROKEN`, `ERR_RULE_ERASED`, `ERR_PROVER_MISSING` in a namespace with a circuit, before
   *   anything is sent.
   * @throws RejectedError `ERR_REJECTED_OMITTED` if the put says nothing of a subject or an expiry that the present value has.
   *   Pass them again, or null.
   * @throws PolicyError `ERR_POLICY_DECLARED` if this connection has no schema, and the put lacks an option that the log declares.
   * @throws CipherlogError `ERR_NOT_UNIQUE` if another record has the value of a unique index. Nothing is written then.
   * @throws RejectedError `ERR_REJECTED_CHANGED` if a condition does not hold, `ERR_REJECTED_*`; RefusedError; PolicyError;
   *   CommandOutcomeUnknownError after the deadline, which can send the same bytes again.
   */
  async put(name: string, value: WrittenValue<T>, options: OrNone<PutOptions> = {}): Promise<Done> {
    checkOptions('put', options, putOptionKinds)
    return await withDeadline(this.#writer.clock, options, (deadline) => this.#put(name, value, options, deadline))
  }

  /** @param ofUpdate - the caller writes again after a conflict. */
  #put(
    name: string,
    value: WrittenValue<T>,
    options: OrNone<PutOptions>,
    deadline: Deadline | undefined,
    ofUpdate?: { readonly replaced: Value | undefined },
  ): Promise<Done> {
    if (!this.#isKnown) return this.#find(deadline).then(() => this.#put(name, value, options, deadline, ofUpdate))
    // The caller may change the value from here on.
    return this.#write(this.#putOf(name, value, options, ofUpdate), {
      deadline,
      idempotencyKey: options.idempotencyKey,
      isRetried: ofUpdate !== undefined,
    })
  }

  /**
   * Reads and opens the newest value of a name. Returns undefined if the replica knows none.
   * @param options.linearizable - if true, the default, a quorum confirms that no newer value has been acknowledged.
   * @param options.confirmed - if true, a quorum of replicas signs that the value is the newest, or that there is none.
   * @param options.replicas - `one`, `quorum` or `all`: see {@link GetOptions}.
   * @param options.at - reads the value that the name had at this position instead, which can be the `position` of any
   *   read or write.
   * @throws CipherlogError `ERR_KEY_MISSING`, `ERR_OPEN_FAILED`; `ERR_REPLICA_BEHIND` if every replica has an older
   *   state than this client wrote or read; VerificationError, PolicyError if an answer is not valid; `ERR_UNAVAILABLE`
   *   if too few replicas can confirm a read.
   */
  async get(name: string, options: GetOptions = {}): Promise<Read<T> | undefined> {
    checkOptions('get', options, getOptionKinds)
    const stored = checkedName(name)
    const { at, confirmed, linearizable = true, replicas = 'one' } = options
    if (!['one', 'quorum', 'all'].includes(replicas)) throw new RangeError("replicas must be 'one', 'quorum' or 'all'")
    if (at !== undefined && replicas !== 'one') throw new TypeError('replicas is for the newest value, not for `at`')
    checkConfirmed(options)
    if (confirmed && at !== undefined) throw new TypeError('confirmed is for the newest value, not for `at`')
    if (confirmed && options.replicas === 'one')
      throw new TypeError("a confirmed read needs a quorum; leave out replicas: 'one'")
    const isEarly = this.#reader.earlyReads.applyTo(options.early)
    const read = await readWithDeadline(this.#reader.context.replicas, options, () =>
      at === undefined
        ? this.#reader.read(this, name, { linearizable, replicas, confirmed, isEarly })
        : valueAt(this.#reader.context, this, name, at),
    )
    if (read === undefined) Kv.requirePartition(this)
    if (at === undefined) this.#safeguards.noteRead(this, stored, read)
    return read as Read<T> | undefined
  }

  /**
   * Yields all names with their newest values, in a stable order that is arbitrary unless the namespace is ordered. A
   * name that exists throughout the iteration appears exactly once, whatever is written meanwhile.
   *
   * Each value is proven, but that none is missing is only one replica's claim, unless the list is `confirmed`.
   * @param options.allPartitions - also lists the names of every partition.
   * @throws RangeError on invalid options; otherwise as {@link Kv.get}.
   */
  list(options: ListOptions = {}): AsyncGenerator<Listed<T>> {
    checkOptions('list', options, listOptionKinds)
    Kv.requirePartition(this, options)
    const { context } = this.#reader
    const listed = new ListedNames()
    return readRunsWithDeadline<Listed>(context.replicas, options, ({ last, limit }) =>
      listRuns(context, this, options, { after: last?.cursor ?? options.after, limit }, listed, this.#noteListed),
    ) as AsyncGenerator<Listed<T>>
  }

  /**
   * Yields the names with the values that they had just before a log time, in the order in which those were written. Each
   * value is proven, and so is that none is left out. The call reads the namespace's whole history, and keeps a few hundred
   * bytes for each name in memory. Discard the values if the iteration throws.
   * @param options.timeoutMs - the time to wait for each value. Default: no limit, as long as a replica answers.
   * @throws CipherlogError `ERR_EXPORT_INCOMPLETE` after the last value if others of that time are no longer kept or cannot be
   *   opened, unless there is `onMissing`; `ERR_EXPORT_RANGE` for a time in the future; otherwise as a proven `watch`.
   */
  listAt(time: Moment, options: ListAtOptions = {}): AsyncGenerator<PastValue<T>> {
    checkOptions('listAt', options, listAtOptionKinds)
    Kv.requirePartition(this, options)
    if (options.allPartitions === true && this.partition !== undefined)
      throw new TypeError('allPartitions lists a whole namespace; use a handle without a partition')
    const [log, until] = [this.#streams!.log, millisecondsOf('the time', time)]
    const scope = { namespace: this.namespace, partition: this.partition }
    return eachWithDeadline(log.clock, options, async function* (left) {
      const { pastValues } = await import('../watch/proven/past-values.ts')
      yield* pastValues(log, scope, until, options, left)
    }) as AsyncGenerator<PastValue<T>>
  }

  get #noteListed(): (listed: Listed) => void {
    const { namespace } = this
    return (listed) => this.#safeguards.noteRead({ namespace, partition: listed.partition }, listed.name, listed)
  }

  /**
   * Yields the puts and deletions of this handle's partition, first the existing ones and then new ones. Each is applied, proven and
   * opened. Erased values are left out, and neither an erasure nor an expiry is a change, so use `live` of a view for a cache.
   * @throws CipherlogError `ERR_KEY_MISSING`, PolicyError `ERR_POLICY_READ` before a value that another client could open, with
   *   `details.position`. A consumer starts there again. Otherwise as a proven `watch` or `consume`.
   */
  changes(options: ChangeOptions & { readonly caughtUp: true }): AsyncGenerator<Change<T> | CaughtUp>
  changes(options?: ChangeOptions): AsyncGenerator<Change<T>>
  changes(options: ChangeOptions = {}): AsyncGenerator<unknown> {
    const changes = changesOf(this.#streams!, 'kv', this, options)
    Kv.requirePartition(this, options)
    return changes
  }

  /** Returns one page of {@link Kv.list}. `limit` defaults to 256. */
  async page(options: ListOptions = {}): Promise<ListPage<T>> {
    checkOptions('page', options, listOptionKinds)
    Kv.requirePartition(this, options)
    return readWithDeadline(this.#reader.context.replicas, options, () =>
      pageOf<Listed>(options.limit, (limit) =>
        listRuns(this.#reader.context, this, options, { after: options.after, limit }, undefined, this.#noteListed),
      ),
    ) as Promise<ListPage<T>>
  }

  /**
   * Yields the records of this handle's partition that have a value in an index, in a stable but arbitrary order. Each
   * record is proven. That none is missing is one replica's claim, unless the lookup is `confirmed`.
   * @param value - for an index of several fields, a list with one value for each.
   * @throws CipherlogError `ERR_INDEX_UNKNOWN`, `ERR_INDEX_NOT_READY`; otherwise as {@link Kv.list}.
   */
  find(index: string, value: LookupValue, options: FindOptions = {}): AsyncGenerator<Listed<T>> {
    checkOptions('find', options, findOptionKinds)
    return this.#found(index, value, options)
  }

  /** Returns one page of {@link Kv.find}. `limit` defaults to 256. */
  async findPage(index: string, value: LookupValue, options: FindOptions = {}): Promise<ListPage<T>> {
    checkOptions('findPage', options, findOptionKinds)
    const { after, confirmed, timeoutMs, signal } = options
    return withDeadline(this.#writer.clock, options, () =>
      pageOf(options.limit, (limit) => this.#found(index, value, { after, limit, confirmed, timeoutMs, signal })),
    )
  }

  /** Returns the record that has a value in a unique index, or undefined. Throws as {@link Kv.find}. */
  async findOne(
    index: string,
    value: LookupValue,
    options: Omit<FindOptions, 'after' | 'limit'> = {},
  ): Promise<Listed<T> | undefined> {
    checkOptions('findOne', options, findOneOptionKinds)
    for await (const found of this.#found(index, value, options, true)) return found
    return undefined
  }

  #found(index: string, value: LookupValue, options: FindOptions, mustBeUnique = false): AsyncGenerator<Listed<T>> {
    checkArgument('the name of the index', index, 'string')
    Kv.requirePartition(this)
    const { namespace, partition } = this
    const [writer, note] = [this.#writer, this.#noteListed]
    return readEachWithDeadline<Listed>(this.#reader.context.replicas, options, async function* ({ last, limit }) {
      const slice = { after: last?.cursor ?? options.after, limit, confirmed: options.confirmed }
      for await (const found of (await writer.indexes).find(
        { namespace, partition, index, value, mustBeUnique },
        slice,
      )) {
        note(found)
        yield found
      }
    }) as AsyncGenerator<Listed<T>>
  }

  /** Lists the indexes of the namespace. One that is being rebuilt appears twice. */
  async indexes(options: CallOptions = {}): Promise<IndexInfo[]> {
    checkOptions('indexes', options, callOptionKinds)
    const { definitions } = await this.#writer.indexes
    const read = () => definitions.newest(this.namespace)
    return (await readWithDeadline(this.#reader.context.replicas, options, read)).indexes.map(({ info }) => info)
  }

  /** For files, whose records are written through `kv` handles. */
  static safeguardsOf(kv: Kv): Safeguards {
    return kv.#safeguards
  }

  /** Makes a handle follow a schema that its connection does not know, for a backfill or an undo. */
  static declare(kv: Kv, declarations: Declarations, options?: { readonly isExact: boolean }): Kv {
    kv.#safeguards = kv.#safeguards.declaring(declarations, options)
    return kv
  }

  /** For calls whose commands do not show what the caller has stated. Throws as {@link requireStated}. */
  static async requireStated(kv: Kv<unknown>, given?: SubjectAndExpiry): Promise<void> {
    const { namespace } = kv
    const { registry } = await kv.#writer.view.fresh()
    const unstated = kv.#safeguards.unstatedOf(namespace, kv.#statesPartition, given)
    requireStated(namespace, registry.declarationOf(namespace), unstated)
  }

  /** For reads. Throws as {@link requirePartition}. */
  static requirePartition(kv: Kv<unknown>, scope?: { readonly allPartitions?: boolean | undefined }): void {
    requirePartition(kv.#writer, kv.namespace, kv.#statesPartition || scope?.allPartitions === true)
  }

  /** @internal For merging copies: whether a name has had a value, and has none now. */
  async isGone(name: string, options: CallOptions = {}): Promise<boolean> {
    checkOptions('isGone', options, callOptionKinds)
    const { context } = this.#reader
    const last = await readWithDeadline(context.replicas, options, () => lastWrite(context, this, name))
    // In this order, because the first value may have arrived just now.
    return last !== undefined && (await this.get(name, options)) === undefined
  }

  /** For the operator's calls. */
  static indexesOf(kv: Kv): Promise<Indexes> {
    return kv.#writer.indexes
  }

  /**
   * Yields the values and deletions of a name, newest first. A replica finds them through the index of its trail.
   */
  history(name: string, options: HistoryOptions = {}): AsyncGenerator<Version<T>> {
    checkOptions('history', options, historyOptionKinds)
    checkedName(name)
    const { context } = this.#reader
    return readEachWithDeadline<Version>(context.replicas, options, ({ last, limit }) =>
      this.#versions(name, { until: last?.position ?? options.until, limit, skip: last?.position }),
    ) as AsyncGenerator<Version<T>>
  }

  /**
   * Yields the lines of a self-contained export with every value and deletion of a name, each with its writer, its time, and who has
   * made it and why. It reads all heads of the namespace's logs. Discard the lines if the iteration throws.
   * @throws CipherlogError `ERR_NOT_FOUND` if the name has never had a value; as `AppendLog.exportWithProof`.
   */
  exportHistory<Expected = never>(name: string, options?: RecordExportOptions): ResponseBody<string, Expected>
  exportHistory(name: string, options?: RecordExportOptions): AsyncGenerator<string>
  exportHistory(name: string, options: RecordExportOptions = {}): AsyncGenerator<string> {
    return exportHistory(this.#streams!, { namespace: this.namespace, partition: this.partition }, name, options)
  }

  async *#versions(name: string, range: Parameters<typeof versionsOf>[3]): AsyncGenerator<Version> {
    let isEmpty = range.skip === undefined
    for await (const version of versionsOf(this.#reader.context, this, name, range)) {
      isEmpty = false
      yield version
    }
    if (isEmpty) Kv.requirePartition(this)
  }

  /**
   * Reads the value of a name and writes the result of `change`. If another client writes in between, the update is
   * retried, so no change is lost. The new value keeps the subject and the lifetime of the old one, unless `options`
   * overrides them. A subject that the schema takes from the value follows the change. Concurrent updates of a name through one open log run one after the other.
   * @param change - gets the value, or undefined if there is none. It may be called several times. If it returns
   *   undefined, nothing is written.
   * @returns undefined if nothing was written.
   * @throws RejectedError `ERR_REJECTED_CHANGED` after a hundred conflicts; otherwise as {@link Kv.put}.
   */
  async update(
    name: string,
    change: (value: T | undefined) => WrittenValue<T> | undefined | Promise<WrittenValue<T> | undefined>,
    options: UpdateOptions = {},
  ): Promise<Done | undefined> {
    checkArgument('the change of update()', change, 'function')
    checkOptions('update', options, updateOptionKinds)
    this.#safeguards.attributionOf(this, options)
    // Without a queue, n concurrent updates reject each other and put about n² / 2 commands on the log. It only saves work:
    // the condition of each write keeps updates correct.
    const queued = JSON.stringify(['update', this.namespace, this.partition, checkedName(name)])
    const { earlyReads, context } = this.#reader
    return withDeadline(this.#writer.clock, options, (deadline) =>
      this.#writer.queue.run(queued, async (release) => {
        for (let attempt = 1; ; attempt++) {
          const ofRead = { timeoutMs: options.timeoutMs, signal: deadline?.signal }
          const read = await this.get(name, { ...ofRead, early: earlyReads.beforeWrite })
          // `change` may alter its argument.
          const replaced = this.#safeguards.declarations.has(this.namespace) ? structuredClone(read?.value) : undefined
          let value: WrittenValue<T> | undefined
          try {
            const changed = change(read?.value)
            value = await Promise.resolve(changed).finally(this.#writer.clock.after(changeMsMax, release))
          } finally {
            if (value === undefined) await retryTransient(context.replicas, ofRead, () => earlyReads.prove([read]))
          }
          if (value === undefined) return undefined
          const record = { name: checkedName(name), value: value as Value }
          const { subjectId, withoutSubject, expiresAt } = read ?? {}
          const old = { subjectId, withoutSubject, expiresAt, value: replaced }
          const kept =
            read === undefined
              ? subjectAndExpiryAfter(undefined, options)
              : this.#safeguards.ofRewrite(this, record, old, options)
          const ofWrite = { ...kept, ...attributionIn(options), ifPosition: read?.position }
          try {
            return await this.#put(name, value, ofWrite, deadline, { replaced: replaced as Value | undefined })
          } catch (error) {
            if (errorCode(error) !== 'ERR_REJECTED_CHANGED' || attempt === updateAttemptsMax) throw error
          }
        }
      }),
    )
  }

  /**
   * Deletes a name. The deletion is a command like any other, and the name's history stays in the log. The deletion
   * contains the name, so it gets the subject of the name's last put or deletion unless `options` names one. That takes a read first, which a
   * client without the right to read skips. Options and errors are those of {@link Kv.put}.
   * @throws PolicyError `ERR_POLICY_NO_DELETE` in a namespace without deletion.
   */
  async delete(name: string, options: NameWriteOptions = {}): Promise<Done> {
    checkOptions('delete', options, nameWriteOptionKinds)
    return withDeadline(this.#writer.clock, options, (deadline) => this.#delete(name, options, deadline))
  }

  async #delete(name: string, given: NameWriteOptions, deadline: Deadline | undefined): Promise<Done> {
    if (!this.#isKnown) await this.#find(deadline)
    // The other forms may be deleted later, when the value is gone.
    const { findSubject } = this.#keepingSubject(name, given)
    let subject: Promise<Uint8Array | undefined> | undefined
    const options = { ...given, findSubject: findSubject && (() => (subject ??= findSubject(deadline))) }
    const deletion = this.#write(this.#deleteOf(name, options), { deadline, idempotencyKey: options.idempotencyKey })
    const { subject: about, subjectId, by, reason } = options
    const ofOthers = { subject: about, subjectId, findSubject: options.findSubject, by, reason }
    const deleteOthers = () =>
      this.#deletionsOfOtherForms(name, ofOthers).map((write) => this.#writer.write(write, { deadline }))
    if (hasCondition(options)) {
      // If the condition does not hold, the other forms stay too.
      await deletion
      await Promise.all(deleteOthers())
      return deletion
    }
    const [done] = await Promise.all([deletion, ...deleteOthers()])
    return done
  }

  /**
   * Erases every value that a name ever had. Replicas stop serving the values at once and then remove them from their
   * disks; `log.untilErased` waits for that. The erasure does not reach copies outside the cluster, such as older
   * backups, exported files, or what readers have kept. A value that is written later is not affected. Requires the
   * `erase` right and rules 3.
   * @returns once a replica has applied it.
   * @throws as {@link Kv.delete}.
   */
  async erase(name: string, options: CallOptions = {}): Promise<Done> {
    checkOptions('erase', options, callOptionKinds)
    const stored = checkedName(name)
    this.#safeguards.noteRead(this, stored, undefined)
    return withDeadline(this.#writer.clock, options, async (deadline) => {
      if (!this.#isKnown) await this.#find(deadline)
      // Another client may have replaced the name key.
      const { view, names, contexts } = this.#writer
      const { namespace, partition } = this
      const findLog = async () => [
        await view.logs.find(() => routingKeyOf(namespace, names.keyOf(namespace, stored, partition))),
      ]
      await contexts.beforeSending(deadline, () => refreshByQuorum(view, findLog))
      await Kv.requireStated(this)
      const forms = this.#reader.hasOlderForms(this) ? storedForms(name) : [stored]
      const erase = ({ key }: StoredName) => eraseKey(this.#writer, { namespace, key }, deadline)
      const [current, earlier] = [new Array<StoredName>(), new Array<StoredName>()]
      for (const form of new Set([stored, ...forms])) {
        const [newest, ...others] = this.#writer.names.keysOf(this, form)
        current.push(newest!)
        earlier.push(...others)
      }
      const eraseAll = async () => {
        // Earlier keys go first. Otherwise an older value would be visible for a moment.
        await Promise.all(earlier.map(erase))
        return (await Promise.all(current.map(erase)))[0]!
      }
      if (this.#writer.view.current.registry.indexesOf(namespace)?.definitions === undefined) return eraseAll()
      return (await this.#writer.indexes).erasing(this, name, eraseAll)
    })
  }

  /** Prepares a {@link Kv.put} for `log.atomic`. Nothing is sent yet. */
  toPut(name: string, value: WrittenValue<T>, options: OrNone<ValueOptions & ExpiryOptions> = {}): AtomicWrite {
    checkOptions('toPut', options, toPutOptionKinds)
    return this.#putOf(name, value, options)
  }

  #putOf(
    name: string,
    value: WrittenValue<T>,
    given: OrNone<ValueOptions & ExpiryOptions>,
    ofUpdate?: { readonly replaced: Value | undefined },
  ): KvWrite {
    const [stored, safeguards] = [checkedName(name), this.#safeguards]
    const content = this.#contentOf(stored, value as Value, given)
    const ofStored = safeguards.checkReplacement(this, value as Value, ofUpdate?.replaced)
    const knowsStored = ofUpdate !== undefined || given.ifAbsent === true
    if (knowsStored) ofStored?.(ofUpdate?.replaced)
    const options = safeguards.withDefaults('kv', this, { name: stored, value: value as Value }, given)
    const write = this.#writeOf('put', name, stored, content, options, expiryOf(options))
    const replaces = replacesValue(options)
    const remembered = replaces ? safeguards.notePut(this, stored, given, hasCondition(given)) : undefined
    const mayOmit = replaces && !(givesSubject(options) && givesExpiry(options)) && ofUpdate === undefined
    const checksStored = ofStored !== undefined && !knowsStored
    if (remembered === undefined && !mayOmit && !checksStored) return write
    // The log may yet tell this client of a new name key, so the check decides later whether it reads.
    const mustRead = () => remembered !== undefined || (mayOmit && this.#hasValuesUnseenByLog)
    const check: Write['check'] = async (deadline) => {
      if (mustRead()) await this.#refuseOmissions(stored, given, remembered, deadline)
      if (checksStored) await this.#checkStored(stored, given.ifPosition, ofStored, deadline)
    }
    return { ...write, needsRead: write.needsRead || checksStored || mustRead(), check }
  }

  /** A put with a condition is judged by the value of that position, so that a conflict stays a conflict. */
  async #checkStored(name: string, at: string | undefined, check: CheckOfStored, deadline?: Deadline): Promise<void> {
    const read = async () => {
      const newest = await this.get(name, { signal: deadline?.signal })
      return at === undefined || newest?.position === at ? newest : this.get(name, { at, signal: deadline?.signal })
    }
    check((await ifReadable(this.#writer, this, deadline, read))?.value as Value | undefined)
  }

  /** The log compares a put only with the value under the same stored key, which changes with the name key. */
  get #hasValuesUnseenByLog(): boolean {
    const { view, names } = this.#writer
    return view.current.registry.rulesVersion >= omissionsSince && names.areSeveral(this.namespace)
  }

  /** @param remembered - what this connection has read before. That may be outdated, so it counts only if no read is possible. */
  async #refuseOmissions(
    name: string,
    given: OrNone<ValueOptions & ExpiryOptions>,
    remembered: Attributes | undefined,
    deadline: Deadline | undefined,
  ): Promise<void> {
    const read = async () => {
      const live = await this.get(name, { signal: deadline?.signal })
      // As on the log, a condition that fails comes first.
      return (given.ifPosition === undefined || live?.position === given.ifPosition ? live : undefined) ?? {}
    }
    const live = (await ifReadable(this.#writer, this, deadline, read)) ?? remembered
    if (live !== undefined) this.#safeguards.refuseOmissions(this, name, given, live)
  }

  /** Prepares a {@link Kv.delete} for `log.atomic`. Nothing is sent yet. */
  toDelete(name: string, options: ValueOptions = {}): AtomicWrite {
    checkOptions('toDelete', options, valueOptionKinds)
    return this.#deleteOf(name, this.#keepingSubject(name, options))
  }

  /** @param isRead - the caller has read the value, and passes on its subject. */
  #keepingSubject<O extends OrNone<ValueOptions>>(name: string, given: O, isRead = false): WithSubject<O> {
    if (givesSubject(given)) return given
    const declared = () => ({ subject: this.#safeguards.subjectOfName(this, checkedName(name)) })
    if (isRead && given.ifPosition !== undefined) return { ...given, ...declared() }
    const parts = { reader: this.#reader, writer: this.#writer }
    const findSubject = async (deadline: Deadline | undefined) => {
      const found = (await subjectOfValue(parts, this, name, deadline)) ?? subjectOfWrite(this.#writer, declared())
      if (found === undefined && given.reason !== undefined) await refuseLastingReason(parts, this, name, deadline)
      return found
    }
    return { ...given, findSubject }
  }

  #deleteOf(name: string, options: WithSubject<ValueOptions>): KvWrite {
    const stored = checkedName(name)
    if (!hasCondition(options)) this.#safeguards.noteRead(this, stored, undefined)
    return this.#writeOf('delete', name, stored, this.#contentOf(stored, null, options), options)
  }

  /** Whether a value is a handle of the log that has this writer. */
  static isOf(handle: unknown, writer: Writer): boolean {
    return typeof handle === 'object' && handle !== null && #writer in handle && handle.#writer === writer
  }

  /** A command of a transaction, under the current name key and with a condition that the log can check. */
  static async commandOf(
    kv: Kv<unknown>,
    op: KvOperation,
    name: string,
    content: Uint8Array,
    options: CommandOptions,
  ): Promise<AtomicWrite> {
    if (!kv.#isKnown) await kv.#find(undefined)
    // A deletion with a condition has read the value, and with it the subject.
    const given = op === 'delete' ? kv.#keepingSubject(name, options, hasCondition(options)) : options
    return kv.#asChecked(kv.#writeOf(op, name, checkedName(name), content, given, expiryOf(options)))
  }

  /** The further commands of a transaction that deletes a name, as in {@link Kv.delete}. */
  static deletionsOfOtherForms(kv: Kv<unknown>, name: string, options: SubjectOptions & Attribution): AtomicWrite[] {
    return kv.#deletionsOfOtherForms(name, kv.#keepingSubject(name, options))
  }

  #deletionsOfOtherForms(name: string, options: WithSubject<SubjectOptions & Attribution>): KvWrite[] {
    return this.#otherForms(name).map((form) =>
      this.#writeOf('delete', name, form, this.#contentOf(form, null, options), options),
    )
  }

  /** Whether {@link Kv.deletionsOfOtherForms} would delete a value. */
  static async hasOtherForms(kv: Kv<unknown>, name: string, options: CallOptions): Promise<boolean> {
    const read = () => kv.#reader.newestUnderEach(kv, kv.#otherForms(name), { linearizable: true, replicas: 'one' })
    return (await readWithDeadline(kv.#reader.context.replicas, options, read)).some(
      ({ put }) => put.ciphertext.length > 0,
    )
  }

  /** Only earlier releases wrote other Unicode forms of a name, and they had no partitions. */
  #otherForms(name: string): string[] {
    return this.#reader.hasOlderForms(this) ? storedForms(name).filter((form) => form !== checkedName(name)) : []
  }

  /**
   * The namespace's definition says how names are stored. This check is synchronous, so that writes keep the order of
   * their calls.
   */
  get #isKnown(): boolean {
    return this.#writer.view.current.registry.namespace(this.namespace) !== undefined
  }

  async #find(deadline: Deadline | undefined): Promise<void> {
    await this.#writer.contexts.beforeSending(deadline, () => findNamespace(this.#writer.view, this.namespace, 'kv'))
  }

  #write(write: KvWrite, options: WriteCallOptions): Promise<Done> {
    const { namespace, partition } = this
    if (!hasRule(this.#writer.view.current.registry.namespace(namespace))) return this.#writer.write(write, options)
    // Each proof starts from the value before it, so a write waits for the results of the earlier ones of its name.
    const chain = JSON.stringify(['chain', namespace, partition, write.place.hides!.name])
    return this.#writer.queue.run(chain, () => this.#writer.write(write, options))
  }

  #writeOf(
    op: KvOperation,
    name: string,
    stored: string,
    content: Uint8Array,
    options: WithSubject<CommandOptions>,
    expiry?: Expiry,
  ): KvWrite {
    const { namespace, partition } = this
    if (op === 'delete' || expiry !== undefined) this.#checkMayRemove()
    const condition = hasCondition(options) ? this.#conditionOf(name, stored, options) : undefined
    const place = this.#targetOf(op, stored, options)
    const clears =
      op === 'put'
        ? clearsOf(options.dropsAll ? subjectAndExpiryAfter(noSubjectOrExpiry, options) : options)
        : undefined
    const args = (condition ?? expiry ?? clears) === undefined ? undefined : { condition, expiry, clears }
    const unstated =
      op === 'check'
        ? undefined
        : this.#safeguards.unstatedOf(namespace, this.#statesPartition, op === 'put' ? options : undefined)
    const now = () => this.#asChecked(this.#writeOf(op, name, stored, content, options, expiry))
    const { ifPosition } = options
    const needsRead =
      condition !== undefined && (this.#unknownLogOf(ifPosition) !== undefined || this.#mayBeElsewhere(condition))
    const basis =
      ifPosition === undefined
        ? undefined
        : new ValueBasis({ reader: this.#reader, writer: this.#writer }, this, name, ifPosition)
    return { namespace, partition, name, place, content, args, unstated, now, basis, needsRead }
  }

  #checkMayRemove(): void {
    const { namespace } = this
    if (this.#writer.view.current.registry.namespace(namespace)?.noDelete !== true) return
    throw new PolicyError(
      'ERR_POLICY_NO_DELETE',
      `Values of ${namespace} cannot be deleted and cannot expire; nothing was sent. Write a value that marks the name as unused.`,
      { details: { namespace } },
    )
  }

  /** The write with a condition that the log can check. */
  #asChecked(write: KvWrite): AtomicWrite | Promise<AtomicWrite> {
    const origin = this.#unknownLogOf(write.basis?.position)
    if (origin !== undefined) return this.#writer.view.logs.require(origin).then(() => this.#asChecked(write))
    const condition = write.args?.condition
    if (condition === undefined || !this.#mayBeElsewhere(condition)) return write
    return withCheckableCondition(this.#reader, this.#writer, write)
  }

  /** The origin of a position that another program has read in a group which this one does not know yet. */
  #unknownLogOf(position: string | undefined): string | undefined {
    const origin = position === undefined ? undefined : parsePosition(position).origin
    return origin !== undefined && this.#writer.view.logs.named(origin) === undefined ? origin : undefined
  }

  /** Whether the value that a condition refers to may be under another stored key. */
  #mayBeElsewhere({ otherKey }: Condition): boolean {
    return this.#reader.names.areSeveral(this.namespace) || (otherKey !== undefined && this.#writer.view.logs.areMany)
  }

  #conditionOf(name: string, stored: string, options: OrNone<ValueOptions>): Condition {
    const other = this.#reader.hasOlderForms(this) ? readableForms(name).find((form) => form !== stored) : undefined
    const otherKey = other === undefined ? undefined : this.#writer.names.keyOf(this.namespace, other)
    return conditionOf(options, this.#writer.view.logs, otherKey)
  }

  #targetOf(op: KvOperation, stored: string, options: WithSubject<OrNone<SubjectOptions>>): WriteTarget {
    const { namespace, partition } = this
    const { names } = this.#writer
    const subject = subjectOfWrite(this.#writer, options)
    const key = names.keyOf(namespace, stored, partition)
    return {
      namespace,
      machine: 'kv',
      op,
      key,
      hides: { name: stored, partition },
      subject,
      findSubject: options.findSubject,
    }
  }

  /** A deletion has the value null. The name in its content shows readers which one was deleted. */
  #contentOf(stored: string, value: Value, options: Attribution): Uint8Array {
    return encodeContent(stored, value, this.partition, undefined, this.#safeguards.attributionOf(this, options))
  }
}
