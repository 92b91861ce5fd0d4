/**
 * `log`: sealed records in order, which a reader can select by partition and tags (docs/coding/tenants.md).
 *
 * Invariant: a handle appends to one partition and reads only that one. No partition counts as a partition of its own, so a
 * tenant that is undefined by mistake never reads the records of all tenants.
 */
import { toHex, VerificationError } from '@cipherlog/core'
import { appendOperation } from '@cipherlog/format'
import { countOperation } from '@cipherlog/registry'
import { checkOptions, type OptionKinds } from '@cipherlog/value/arguments'
import { attributionKinds, type Attribution } from '@cipherlog/value/attribution'
import {
  checkedPartition,
  checkedTags,
  encodeContent,
  type Tags,
  type WrittenValue,
  type Value,
} from '@cipherlog/value/content'
import type { Files } from '../files/files.ts'
import { callOptionKinds, withDeadline, type CallOptions } from '../model/deadline.ts'
import type { ReplicatedMachine, ReplicateOptions } from '../replicate/definition.ts'
import type { Replicated } from '../replicate/replicated.ts'
import { readWithDeadline, retryTransient } from '../transport/read-retries.ts'
import { findNamespace } from '../trust/namespaces.ts'
import type { Receipt } from '../trust/receipt.ts'
import { changesOf, type Appended, type ChangeOptions, type StreamContext } from '../watch/changes.ts'
import { exportEvents, type ExportOptions } from '../watch/export/export-options.ts'
import type { WatchEntry } from '../watch/log-entry.ts'
import { readOptionKinds, type LogPage, type ReadOptions } from '../watch/read-log.ts'
import { readAppends, watchAppends, type AppendScope } from '../watch/selected-appends.ts'
import { watchOptionKinds, type CaughtUp, type WatchOptions } from '../watch/watch.ts'
import type { Done } from '../write/done.ts'
import { writeOptionKinds, type WriteOptions } from '../write/idempotency-key.ts'
import type { OrNone } from '../write/update-options.ts'
import { requirePartition } from '../write/log-declarations.ts'
import type { Write } from '../write/write.ts'
import type { Writer } from '../write/writer.ts'
import type { AtomicWrite } from './atomic.ts'
import { statesPartition, type KvOptions } from './kv-options.ts'
import type { SubjectOptions } from '../keys/subjects.ts'
import { subjectOfWrite } from './subject.ts'
import type { ResponseBody } from '../model/response-body.ts'

interface TagOptions {
  /**
   * Up to four names with a text each, such as `{ actor: 'user-17' }`. A read or watch returns the records that have all of
   * its tags. Servers see which records of a partition share a tag, even after an erasure. Requires rules 5.
   * Two common tags that rarely occur together can make a read scan the whole partition. Bound it with `since` and `until`, or write
   * one tag that combines both.
   */
  readonly tags?: Tags | undefined
}

/** Options of {@link AppendLog.append}. */
export interface AppendOptions extends WriteOptions, SubjectOptions, TagOptions, Attribution {}

type AppendReadOptions = Omit<ReadOptions, 'namespace'> & TagOptions
type AppendWatchOptions = Omit<WatchOptions, 'namespace' | 'waitForNamespace'> & TagOptions

const tagOptionKinds: OptionKinds<TagOptions> = { tags: ['object'] }
export const recordOptionKinds = {
  subject: ['string', 'null'],
  subjectId: ['string'],
  ...tagOptionKinds,
  ...attributionKinds,
} as const
const appendOptionKinds: OptionKinds<AppendOptions> = { ...writeOptionKinds, ...recordOptionKinds }
const { namespace: _ofRead, ...pageOptionKinds } = { ...readOptionKinds, ...tagOptionKinds }
const {
  namespace: _ofWatch,
  waitForNamespace: _wait,
  ...followOptionKinds
} = { ...watchOptionKinds, ...tagOptionKinds }

/** The result of {@link AppendLog.count}. */
export interface AppendCount {
  /**
   * The number of records that were ever appended to the partition, including erased and expired ones. It is undefined in a
   * namespace that was created before rules 8, because nobody has counted the earlier records.
   */
  readonly count: number | undefined
  /**
   * The number of the newest record, so the next one gets this plus 1. It equals `count`, except in an older namespace, where
   * it is 1 plus the records that were appended under rules 8.
   */
  readonly number: number
  /** The position of the command that has counted. The result holds for the records before it. */
  readonly position: string
  /** The index of that command in its bundle, from 0. */
  readonly command: number
  /** The log time of that command, in milliseconds since 1970. */
  readonly logTime: number
  /** Proves `number` to anyone with the trust policy. */
  readonly receipt: Receipt
}

export interface AppendLogContext extends StreamContext {
  readonly files: (namespace: string, partition: string) => Files
  readonly writer: Writer
  /** The records wrap the commands of a replicated machine, which checks those itself. */
  readonly isOfMachine?: true
}

/** A handle for a `log` namespace, or for one of its partitions. It holds sealed records of type `T` in order. */
export class AppendLog<T = Value> {
  readonly namespace: string
  /** Undefined for the handle of the records that have no partition. */
  readonly partition: string | undefined
  readonly #context: AppendLogContext
  readonly #statesPartition: boolean

  constructor(namespace: string, context: AppendLogContext, { partition, withoutPartition }: KvOptions = {}) {
    this.#statesPartition = statesPartition({ partition, withoutPartition })
    this.namespace = namespace
    this.partition = partition === undefined ? undefined : checkedPartition(partition)
    this.#context = context
  }

  /**
   * Seals a record and appends it. Throws as `Kv.put`.
   * @param options.idempotencyKey - makes it safe to repeat the call for eight days: see {@link WriteOptions}. A key
   *   counts for all partitions of the namespace.
   * @param options.subject - the person or thing that the record is about, so that it can be erased: see
   *   {@link SubjectOptions}. Default: the one that the schema declares. With null, the record has none.
   */
  async append(value: WrittenValue<T>, options: OrNone<AppendOptions> = {}): Promise<Done> {
    checkOptions('append', options, appendOptionKinds)
    const { writer } = this.#context
    const tags = checkedTags(options.tags)
    const content = this.#contentOf(value as Value, tags, options)
    const subject = this.#subjectOf(value as Value, options)
    const place = { namespace: this.namespace, machine: 'log', op: appendOperation, subject } as const
    const unstated = this.#unstatedOf(options)
    const { idempotencyKey } = options
    return withDeadline(writer.clock, options, (deadline) => {
      const call = { deadline, idempotencyKey }
      if (this.partition === undefined && tags === undefined) return writer.write({ place, content, unstated }, call)
      const build = () => this.#commandOf(content, tags, subject, unstated)
      if (this.#isReady) return writer.write(build(), call)
      // The call takes its turn in the queue now, so that later calls do not overtake it.
      const now = () => writer.contexts.beforeSending(deadline, () => this.#untilReady()).then(build)
      return writer.write({ place, needsRead: true, now }, call)
    })
  }

  /**
   * Counts the records of the handle's partition without reading them, and proves the result. It includes every append that was
   * acknowledged before the call. The call adds a small command to the log, and needs the grant `read` or `append`. After a
   * restore, the lost records do not count, and new ones get their numbers. Requires rules 8.
   * @throws PolicyError `ERR_POLICY_RULES`; otherwise as {@link AppendLog.append} and `receipt()`. It is always safe to repeat.
   */
  async count(options: CallOptions = {}): Promise<AppendCount> {
    checkOptions('count', options, callOptionKinds)
    const { writer } = this.#context
    const { namespace, partition } = this
    return withDeadline(writer.clock, options, async (deadline) => {
      if (!this.#isReady) await writer.contexts.beforeSending(deadline, () => this.#untilReady())
      const key = partition === undefined ? undefined : writer.names.selectionOf(this, undefined).partition
      const unstated = writer.safeguards.unstatedOf(namespace, this.#statesPartition)
      const done = await writer.write(
        { place: { namespace, machine: 'log', op: countOperation, key }, unstated },
        { deadline },
      )
      const receipt = await done.receipt({ signal: deadline?.signal })
      const { number, position, leafRecord } = receipt
      if (number === undefined)
        throw new VerificationError('ERR_VERIFY_LEAF', `The count at ${position} has no number; audit the log.`)
      const count = writer.view.current.registry.isNumberedFromStart(namespace) ? number : undefined
      return { count, number, position, command: done.command, logTime: leafRecord.logTime, receipt }
    })
  }

  /**
   * Reads one page of the handle's records, the oldest first or with `backwards` the newest. It sees every append that was
   * acknowledged before the call, and decrypts only the page. A record that is erased or cannot be opened has a `problem`
   * instead of a value. Throws as `Cipherlog.read`.
   */
  async read(options: AppendReadOptions = {}): Promise<LogPage<T>> {
    checkOptions('read', options, pageOptionKinds)
    const { log, readMsMax } = this.#context
    const page = await readAppends(log, this.#scopeOf(options), options, readMsMax)
    // Afterwards, because the read makes a running client learn of a new namespace and its declaration.
    this.#requirePartition()
    return page as LogPage<T>
  }

  /** Yields the handle's records in order, first the existing ones and then new ones, as `Cipherlog.watch` does. */
  watch(options: AppendWatchOptions & { readonly caughtUp: true }): AsyncGenerator<WatchEntry<T> | CaughtUp>
  watch(options?: AppendWatchOptions): AsyncGenerator<WatchEntry<T>>
  watch(options: AppendWatchOptions & { readonly caughtUp?: boolean } = {}): AsyncGenerator<unknown> {
    checkOptions('watch', options, { ...followOptionKinds, caughtUp: ['boolean'] })
    this.#requirePartition()
    return watchAppends(this.#context.log, this.#scopeOf(options), options)
  }

  /**
   * Yields the handle's records in order, first the existing ones and then new ones. Each is applied, proven and opened, and erased
   * ones are left out. Options and errors are those of `Kv.changes`.
   */
  changes(options: ChangeOptions & TagOptions & { readonly caughtUp: true }): AsyncGenerator<Appended<T> | CaughtUp>
  changes(options?: ChangeOptions & TagOptions): AsyncGenerator<Appended<T>>
  changes(options: ChangeOptions & TagOptions = {}): AsyncGenerator<unknown> {
    const changes = changesOf(this.#context, 'log', this, options)
    this.#requirePartition(options)
    return changes
  }

  /**
   * Runs a state machine of the application, whose commands are the records of this handle. Every program that does so has
   * the same state. The call resolves once this instance has caught up. Append nothing else to the partition. Requires rules 5.
   * @throws CipherlogError `ERR_MACHINE_STOPPED`, `ERR_DIVERGED`; PolicyError `ERR_POLICY_NAMESPACE` if the machine would have
   *   to replay a namespace with a retention time, or the schema declares a subject for it; otherwise
   *   as {@link AppendLog.append} and {@link AppendLog.watch}.
   */
  async replicate<State extends object, Result, Command = T>(
    machine: ReplicatedMachine<State, Command, Result>,
    options: ReplicateOptions = {},
  ): Promise<Replicated<State, Command, Result>> {
    const { startMachine } = await import('../replicate/start.ts')
    const records = new AppendLog<unknown>(
      this.namespace,
      { ...this.#context, isOfMachine: true },
      { partition: this.partition, withoutPartition: this.#statesPartition && this.partition === undefined },
    )
    const started = await startMachine(records, this.#context, machine, options)
    return started as Replicated<State, Command, Result>
  }

  /**
   * Yields the lines of a file with the records of a range of time, each line with its line feed. With the file and a trail,
   * `auditExport` in `cipherlog/audit` shows an outsider that no record is missing, added or changed. For a partition with
   * `selfContained`, `matchExportedEvents` shows that offline. Anyone with the file
   * can read these records for ever. Discard the lines if the iteration throws.
   * @param options.timeoutMs - the time to wait for each line.
   * @param options.acceptedLosses - the file lists these records as unreadable.
   * @throws CipherlogError `ERR_EXPORT_RANGE` if the range has not ended yet by log time; `ERR_EXPORT_INCOMPLETE` if this
   *   client lacks the key or the grant for a record, or notices an erasure halfway; `ERR_EXPORT_UNREADABLE` if nobody can
   *   open a record; `ERR_IDENTITY_MISSING`; as {@link AppendLog.watch}.
   */
  exportWithProof<Expected = never>(options?: ExportOptions): ResponseBody<string, Expected>
  exportWithProof(options?: ExportOptions): AsyncGenerator<string>
  exportWithProof(options: ExportOptions = {}): AsyncGenerator<string> {
    const count = async (signal: AbortSignal) => (await this.count({ signal })).position
    return exportEvents(this.#context, { namespace: this.namespace, partition: this.partition }, options, count)
  }

  /**
   * Returns the id by which the public log knows the partition, 32 hex digits. It never changes, and the receipt of each
   * append shows it.
   * @throws TypeError if the handle has no partition; PolicyError `ERR_POLICY_NAMESPACE`; CipherlogError `ERR_KEY_MISSING`.
   */
  async partitionId(options: CallOptions = {}): Promise<string> {
    checkOptions('partitionId', options, callOptionKinds)
    if (this.partition === undefined)
      throw new TypeError('the handle has no partition; name one: log.log(namespace, { partition })')
    const { view, replicas, reader } = this.#context.log
    await readWithDeadline(replicas, options, () => findNamespace(view, this.namespace, 'log'))
    return toHex(reader.names.selectionOf(this, undefined).partition)
  }

  /** Checks and encodes the append of a transaction. @returns a function that builds its command. */
  static commandOf<T>(
    handle: AppendLog<T>,
    writer: Writer,
    value: Value,
    options: OrNone<SubjectOptions> & TagOptions & Attribution,
    ofReads: CallOptions,
  ): () => Promise<AtomicWrite> {
    if (!(handle instanceof AppendLog) || handle.#context.writer !== writer) {
      throw new TypeError('append() of a transaction takes a handle from log() of the same log as its first argument')
    }
    const tags = checkedTags(options.tags)
    const content = handle.#contentOf(value, tags, options)
    const subject = handle.#subjectOf(value, options)
    return async () => {
      if (!handle.#isReady) await retryTransient(writer.done.replicas, ofReads, () => handle.#untilReady())
      return handle.#commandOf(content, tags, subject, handle.#unstatedOf(options))
    }
  }

  #contentOf(value: Value, tags: Tags | undefined, options: Attribution): Uint8Array {
    const { safeguards } = this.#context.writer
    const content = encodeContent('', value, this.partition, tags, safeguards.attributionOf(this, options))
    if (this.#context.isOfMachine !== true) safeguards.check(this, value)
    return content
  }

  #subjectOf(value: Value, given: OrNone<SubjectOptions>): Uint8Array | undefined {
    const { writer } = this.#context
    return subjectOfWrite(writer, writer.safeguards.withDefaults('log', this, { name: '', value }, given))
  }

  /** An append has no expiry of its own. */
  #unstatedOf({ subject, subjectId }: OrNone<SubjectOptions>): Write['unstated'] {
    const { safeguards } = this.#context.writer
    return safeguards.unstatedOf(this.namespace, this.#statesPartition, { subject, subjectId, expiresAt: null })
  }

  #requirePartition(scope?: { readonly allPartitions?: boolean | undefined }): void {
    requirePartition(this.#context.writer, this.namespace, this.#statesPartition || scope?.allPartitions === true)
  }

  #scopeOf({ tags }: TagOptions): AppendScope {
    return { namespace: this.namespace, partition: this.partition, tags: checkedTags(tags) }
  }

  /** Only the registry says with which name key the namespace began. */
  get #isReady(): boolean {
    return this.#context.writer.view.current.registry.namespace(this.namespace) !== undefined
  }

  async #untilReady(): Promise<void> {
    const { view } = this.#context.writer
    await findNamespace(view, this.namespace, 'log')
  }

  #commandOf(
    content: Uint8Array,
    tags: Tags | undefined,
    subject: Uint8Array | undefined,
    unstated: Write['unstated'],
  ): AtomicWrite {
    const { namespace, partition } = this
    const blinded = this.#context.writer.names.selectionOf(this, tags)
    const key = partition === undefined ? undefined : blinded.partition
    const command: AtomicWrite & Write = {
      namespace,
      partition,
      name: '',
      place: { namespace, machine: 'log', op: appendOperation, key, subject },
      content,
      args: tags && { tags: [...blinded.tags] },
      unstated,
      now: () => command,
    }
    return command
  }
}
