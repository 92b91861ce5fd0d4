/**
 * One run of a transaction's callback. Reads go to the log, and writes are collected until the commit, where each read
 * becomes a condition.
 *
 * Invariant: a name is read at most once in an attempt, so the callback sees one value of it, and then its own writes.
 */
import { CipherlogError, PolicyError } from '@cipherlog/core'
import { commandsPerBundleMax } from '@cipherlog/format'
import { companionOf } from '@cipherlog/registry'
import { checkArgument, checkOptions } from '@cipherlog/value/arguments'
import { attributionIn, attributionKinds, type Attribution } from '@cipherlog/value/attribution'
import { checkedName, decodeContent, encodeContent, type WrittenValue, type Value } from '@cipherlog/value/content'
import type { LookupValue } from '../indexes/field-index.ts'
import type { CallOptions } from '../model/deadline.ts'
import { freeIfLarge } from '../model/large-buffers.ts'
import { subjectIdOf } from '../model/subject-id.ts'
import type { Read } from '../read/reader.ts'
import { retryTransient } from '../transport/read-retries.ts'
import { AppendLog, recordOptionKinds, type AppendOptions } from '../values/append-log.ts'
import type { AtomicWrite } from '../values/atomic.ts'
import { expiryOf } from '../values/expiry.ts'
import { Kv } from '../values/kv.ts'
import type { GetOptions } from '../values/kv-options.ts'
import { subjectOptionKinds, type SubjectOptions } from '../keys/subjects.ts'
import { subjectOfWrite } from '../values/subject.ts'
import type { EarlyReads } from '../trust/early/early-reads.ts'
import {
  givesExpiry,
  givesSubject,
  replacingOptionKinds,
  subjectAndExpiryAfter,
  type OrNone,
  type UpdateOptions,
} from '../write/update-options.ts'
import type { CheckOfStored } from '../write/safeguards.ts'
import type { Writer } from '../write/writer.ts'

/** All names fit into one bundle, so the limit is the same however the cluster is split. */
export const namesMax = commandsPerBundleMax

/** The subject and the expiry of a new value. It keeps those of the old value, as in `update`, unless they are given here. */
export type TransactionPutOptions = Omit<UpdateOptions, keyof CallOptions>

/** A value as a transaction sees it. */
export interface TransactionRead<T = Value> {
  readonly value: T
  /** The position of the command that wrote the value. Undefined if this transaction has written it. */
  readonly position: string | undefined
  /** The log time at which the value expires. Undefined if it does not, or if this transaction has given it `expiresIn`. */
  readonly expiresAt?: number
  /** Identifies the value's subject; undefined if it has none. Give it to another write as `subjectId`. */
  readonly subjectId?: string
}

/** A record that a transaction has found by an index. */
export interface TransactionFound<T = Value> extends TransactionRead<T> {
  readonly name: string
}

/**
 * The reads and writes of `log.transaction`. Each method takes a handle of the same log, of any namespace and
 * partition, and throws a RangeError if the transaction would have more than 256 names and appends.
 */
export interface Transaction {
  /** Reads the value of a name, or the one that this transaction has written. Returns undefined if there is none. */
  get<T>(kv: Kv<T>, name: string): Promise<TransactionRead<T> | undefined>
  /**
   * Finds the record with a value in a unique index, also among the transaction's own writes. The commit fails if another
   * record gets or loses the value meanwhile.
   */
  findOne<T>(kv: Kv<T>, index: string, value: LookupValue): Promise<TransactionFound<T> | undefined>
  /**
   * Writes a value when the transaction commits. The name is read for its subject and expiry, unless `options` gives both.
   * @throws TypeError, RangeError on a name or value that cannot be sealed.
   */
  put<T>(kv: Kv<T>, name: string, value: WrittenValue<T>, options?: TransactionPutOptions): void
  /** Deletes a name when the transaction commits. The deletion has the subject of the value, unless `options` names one. */
  delete<T>(kv: Kv<T>, name: string, options?: SubjectOptions & Attribution): void
  /**
   * Appends a record when the transaction commits. An append conflicts with nothing. It precedes the appends of all calls that
   * begin after the transaction has returned. Requires rules 5.
   * @throws TypeError, RangeError on a value or tags that cannot be sealed.
   */
  append<T>(
    log: AppendLog<T>,
    value: WrittenValue<T>,
    options?: OrNone<Pick<AppendOptions, 'tags' | 'subject' | 'subjectId' | 'by' | 'reason'>>,
  ): void
}

/** A name that the attempt has used. */
interface Entry {
  readonly kv: Kv<unknown>
  readonly name: string
  read?: Promise<Read<unknown> | undefined>
  /** The result of `read`, once it is there. */
  found?: Read<unknown> | undefined
  write?: PendingWrite
}

interface PendingWrite {
  readonly op: 'put' | 'delete'
  readonly content: Uint8Array
  readonly options: TransactionPutOptions
  /** The content has it already. */
  readonly attribution: Attribution
  /** The transaction has deleted the old value, so this put keeps nothing of it. */
  readonly isAfterDeletion: boolean
  /** It waits for the read of the old value. */
  readonly ofStored: CheckOfStored | undefined
}

/** The commands that commit an attempt. */
export interface Commands {
  /** The writes, one for each name in the order of their first writes, then the appends, and then the other commands. */
  readonly all: readonly AtomicWrite[]
  readonly writeCount: number
  /** Whether they are a part of a large file. */
  readonly isBulk?: boolean | undefined
}

/** The keys of the methods that only uploads use. */
export const assumeRead = Symbol('assumeRead')
export const markBulk = Symbol('markBulk')

export interface UploadTransaction extends Transaction {
  /** Takes an earlier read as this attempt's. The commit has its position as a condition, as for any read. */
  [assumeRead](kv: Kv, name: string, read: Read): void
  /** Lets the commit use the session for large files. Its contents are freed, so the callback must not read its own writes. */
  [markBulk](): void
}

const putOptionKinds = { ...replacingOptionKinds, ...attributionKinds }
const deleteOptionKinds = { ...subjectOptionKinds, ...attributionKinds }

export class Attempt {
  readonly #writer: Writer
  readonly #earlyReads: EarlyReads
  readonly #ofReads: GetOptions
  readonly #attribution: Attribution
  readonly #entries = new Map<string, Entry>()
  readonly #written = new Set<Entry>()
  readonly #appends: (() => Promise<AtomicWrite>)[] = []
  #isOver = false
  #isBulk = false
  /** The calls of `get` that have not returned. */
  #reading = 0
  /** The error of a `get` that failed before it had an entry. */
  #wrongRead: Error | undefined
  /** For each companion in which the attempt has looked, the number of the key event whose index it first used. */
  readonly #indexEvents = new Map<string, number>()

  /** The argument of the callback. Its methods need no `this`. */
  readonly transaction: UploadTransaction = {
    [assumeRead]: (kv, name, found) =>
      void Object.assign(this.#entryOf(kv, name), { found, read: Promise.resolve(found) }),
    [markBulk]: () => void (this.#isBulk = true),
    get: async <T>(kv: Kv<T>, name: string, options: object = {}) => {
      const entry = this.#entryToRead(kv, name, options)
      const { write } = entry
      if (write?.op === 'delete') return undefined
      this.#reading++
      try {
        const read = write === undefined || keepsAnything(write) ? await this.#read(entry) : undefined
        if (write === undefined) return read && transactionRead({ ...read, value: structuredClone(read.value) as T })
        const kept = this.#subjectAndExpiryOf(entry, write)
        const subject = subjectOfWrite(this.#writer, kept)
        return transactionRead({
          // Decoded bytes are views, and the content shares its buffer with those of other writes.
          value: decodeContent(write.content.slice()).value as T,
          position: undefined,
          expiresAt: (kept.expiresAt ?? null) === null ? undefined : Number(kept.expiresAt),
          subjectId: subject && subjectIdOf(this.#writer.cluster, subject),
        })
      } finally {
        this.#reading--
      }
    },
    findOne: (kv, index, value) => this.#findOne(kv, index, value),
    put: (kv, name, value, options = {}) => {
      checkOptions('put', options, putOptionKinds)
      this.#write(kv, name, 'put', value as Value, options)
    },
    delete: (kv, name, options = {}) => {
      checkOptions('delete', options, deleteOptionKinds)
      this.#write(kv, name, 'delete', null, options)
    },
    append: (log, value, options = {}) => {
      this.#checkRunning()
      if (this.#appends.length === namesMax) throw tooManyNames()
      checkOptions('append', options, recordOptionKinds)
      const { tags, subject, subjectId } = options
      const given = { tags, subject, subjectId, ...this.#attributionOf(options) }
      this.#appends.push(AppendLog.commandOf(log, this.#writer, value as Value, given, this.#ofReads))
    },
  }

  /**
   * @param ofReads - the timeout and the signal of each read.
   * @param attribution - of each write that does not give its own.
   */
  constructor(writer: Writer, earlyReads: EarlyReads, ofReads: CallOptions, attribution: Attribution = {}) {
    this.#attribution = attribution
    this.#writer = writer
    this.#earlyReads = earlyReads
    this.#ofReads = { ...ofReads, early: earlyReads.beforeWrite }
  }

  get hasWrites(): boolean {
    return this.#written.size > 0 || this.#appends.length > 0
  }

  /** If the callback has ended meanwhile, the writes that wait for these reads would be missing from the commit. */
  get isReading(): boolean {
    return this.#reading > 0
  }

  /** Identifies the names that this attempt has written, and the one at which it met a conflict. */
  namesAt(conflict: Pick<AtomicWrite, 'namespace' | 'name'> | undefined): Set<string> {
    const isMet = ({ kv, name }: Entry): boolean => kv.namespace === conflict?.namespace && name === conflict.name
    return new Set(
      [...this.#entries].filter(([, entry]) => entry.write !== undefined || isMet(entry)).map(([id]) => id),
    )
  }

  /** The log has applied the writes, so none of them is sealed again. */
  committed(): void {
    if (this.#isBulk) for (const { write } of this.#written) freeIfLarge(write!.content)
  }

  /** Refuses further calls of the callback. */
  end(): void {
    this.#isOver = true
  }

  /** Waits for all reads. @throws the error of a read, even if the callback has caught it: that read cannot be checked. */
  async readsEnded(): Promise<void> {
    if (this.#wrongRead !== undefined) throw this.#wrongRead
    await Promise.all([...this.#entries.values()].flatMap(({ read }) => read ?? []))
  }

  /**
   * Whether the names had the values that were read at one moment. A position never returns, so a name that has the same
   * one twice has had it in between. An absent name may have come and gone, so it can only mark that moment itself.
   * @returns undefined if reads cannot tell, because several names are absent.
   */
  async readsHold(): Promise<boolean | undefined> {
    const { view } = this.#writer
    if (this.#indexEvents.size > 0) await view.catchUp()
    for (const [companion, number] of this.#indexEvents) {
      if (view.current.registry.indexesOf(companion)?.eventNumber !== number) return false
    }
    const read = [...this.#entries.values()].filter((entry) => entry.read !== undefined)
    if (read.length < 2) return true
    const absent = read.filter(({ found }) => found === undefined)
    if (absent.length > 1) return undefined
    const isSame = async ({ kv, name, found }: Entry) =>
      (await kv.get(name, this.#ofReads))?.position === found?.position
    if (absent[0] !== undefined && !(await isSame(absent[0]))) return false
    return (await Promise.all(read.filter(({ found }) => found !== undefined).map(isSame))).every(Boolean)
  }

  /** Waits for the checkpoints of the values that were read, for an attempt that ends without a write. */
  proveReads(): Promise<void> {
    const reads = [...this.#entries.values()].map(({ found }) => found)
    return retryTransient(this.#writer.done.replicas, this.#ofReads, () => this.#earlyReads.prove(reads))
  }

  /** A check for each name that was read. */
  async checks(): Promise<Commands> {
    return { all: await Promise.all(this.#checksOf([...this.#entries.values()])), writeCount: 0 }
  }

  /** The writes under the conditions of their reads, and a check for each name that was only read. */
  async commands(): Promise<Commands> {
    const written = [...this.#written]
    const lacking = written.filter(
      (entry) => entry.read === undefined && (keepsAnything(entry.write!) || entry.write!.ofStored !== undefined),
    )
    if (lacking.length > 0) await Promise.all(lacking.map((entry) => this.#read(entry))).catch(explainReadOfPut)
    for (const { write, found } of written) write!.ofStored?.(found?.value as Value | undefined)
    const writes = written.map((entry) => {
      const { kv, name, read, found, write } = entry
      const { op, content, options } = write!
      const kept =
        op === 'put'
          ? this.#subjectAndExpiryOf(entry, write!)
          : { ...subjectOfDeletion(found, options), ...write!.attribution }
      const given = read === undefined ? kept : { ...kept, ifPosition: found?.position }
      return Kv.commandOf(kv, op, name, content, write!.isAfterDeletion ? { ...given, dropsAll: true } : given)
    })
    writes.push(...this.#appends.map((command) => command()))
    const checks = this.#checksOf([...this.#entries.values()].filter(({ write }) => write === undefined))
    const own = await Promise.all([...writes, ...checks])
    const deletionsOf = (entries: readonly Entry[]) =>
      entries.flatMap(({ kv, name, found, write }) =>
        Kv.deletionsOfOtherForms(kv, name, { ...subjectOfDeletion(found, write!.options), ...write!.attribution }),
      )
    const deleted = written.filter(({ write }) => write!.op === 'delete')
    let deletions = deletionsOf(deleted)
    if (own.length + deletions.length > namesMax) {
      // Only the first release wrote other Unicode forms, so there are hardly ever any. Finding that out costs reads.
      const areStored = await Promise.all(deleted.map(({ kv, name }) => Kv.hasOtherForms(kv, name, this.#ofReads)))
      deletions = deletionsOf(deleted.filter((_, i) => areStored[i]))
    }
    return { all: [...own, ...deletions], writeCount: writes.length, isBulk: this.#isBulk }
  }

  #checksOf(entries: readonly Entry[]): Promise<AtomicWrite>[] {
    return entries
      .filter(({ read }) => read !== undefined)
      .map(async ({ kv, name, found }) => {
        // The subject ties the check to the writes that may hold a copy of the value.
        const read = { ifPosition: found?.position, subjectId: found?.subjectId }
        const check = await Kv.commandOf(kv, 'check', name, noContent, read)
        // Writers no longer keep the entry once its index is dropped or rebuilt.
        const indexes = this.#indexEvents.get(kv.namespace)
        return indexes === undefined ? check : { ...check, args: { ...check.args, indexes } }
      })
  }

  async #findOne<T>(kv: Kv<T>, index: string, value: LookupValue): Promise<TransactionFound<T> | undefined> {
    this.#reading++
    try {
      this.#checkHandle(kv)
      checkArgument('the name of the index', index, 'string')
      Kv.requirePartition(kv)
      const { namespace, partition } = kv
      const written = [...this.#written].flatMap((entry) =>
        entry.kv.namespace === namespace && entry.kv.partition === partition ? [entry.name] : [],
      )
      const lookup = { namespace, partition, index, value, mustBeUnique: true }
      const { found, eventNumber } = await (await this.#writer.indexes).findOneIn(this.transaction, kv, lookup, written)
      const companion = companionOf(namespace)
      this.#indexEvents.set(companion, Math.min(eventNumber, this.#indexEvents.get(companion) ?? Infinity))
      return found
    } catch (error) {
      this.#wrongRead ??= error as Error
      throw error
    } finally {
      this.#reading--
    }
  }

  #read(entry: Entry): Promise<Read<unknown> | undefined> {
    return (entry.read ??= entry.kv.get(entry.name, this.#ofReads).then((found) => (entry.found = found)))
  }

  #write<T>(kv: Kv<T>, name: string, op: 'put' | 'delete', value: Value, given: TransactionPutOptions): void {
    const entry = this.#entryOf(kv, name)
    // Wrong arguments fail here, where the stack shows the call.
    const stored = checkedName(name)
    const writer = this.#writer
    const safeguards = Kv.safeguardsOf(kv as Kv)
    const attribution = this.#attributionOf(given)
    const content = encodeContent(stored, value, kv.partition, undefined, safeguards.attributionOf(kv, attribution))
    const replaced = entry.found?.value as Value | undefined
    const ofStored = op === 'put' ? safeguards.checkReplacement(kv, value, replaced) : undefined
    subjectOfWrite(writer, given)
    expiryOf(given)
    const last = entry.write
    const isAfterDeletion = op === 'put' && (last?.op === 'delete' || last?.isAfterDeletion === true)
    const before = op === 'put' && last?.op === 'delete' ? undefined : last?.options
    entry.write = { op, content, options: subjectAndExpiryAfter(before, given), attribution, isAfterDeletion, ofStored }
    this.#written.add(entry)
  }

  #attributionOf(own: Attribution): Attribution {
    const { by = own.by } = this.#attribution
    // One person's reason must not be put into the mouth of another.
    return { ...((own.by ?? by) === by && this.#attribution), ...attributionIn(own) }
  }

  /** Those of the options, or else those of the old value, or else the declared ones. */
  #subjectAndExpiryOf(
    { kv, name, found }: Entry,
    { content, options, isAfterDeletion }: PendingWrite,
  ): TransactionPutOptions {
    const [old, safeguards] = [isAfterDeletion ? undefined : found, Kv.safeguardsOf(kv as Kv)]
    // Only the function of a subject needs the value.
    const needsValue = safeguards.declarations.get(kv.namespace)?.subject !== undefined
    const record = { name: checkedName(name), value: needsValue ? decodeContent(content.slice()).value : undefined }
    const kept = old === undefined ? options : safeguards.ofRewrite(kv, record, old, options)
    return safeguards.withDefaults('kv', kv, record, kept)
  }

  #entryToRead<T>(kv: Kv<T>, name: string, options: object): Entry {
    try {
      checkOptions('get', options, {})
      return this.#entryOf(kv, name)
    } catch (error) {
      this.#wrongRead ??= error as Error
      throw error
    }
  }

  #checkRunning(): void {
    if (this.#isOver)
      throw new TypeError('the transaction has ended; await everything that uses it inside its callback')
  }

  #checkHandle<T>(kv: Kv<T>): void {
    this.#checkRunning()
    if (!Kv.isOf(kv, this.#writer)) {
      throw new TypeError('a transaction takes a handle from kv() of the same log as its first argument')
    }
  }

  #entryOf<T>(kv: Kv<T>, name: string): Entry {
    this.#checkHandle(kv)
    const id = JSON.stringify([kv.namespace, kv.partition, checkedName(name)])
    let entry = this.#entries.get(id)
    if (entry === undefined) {
      if (this.#entries.size === namesMax) throw tooManyNames()
      this.#entries.set(id, (entry = { kv: kv as Kv<unknown>, name }))
    }
    return entry
  }
}

const noContent = new Uint8Array(0)

function transactionRead<T>(read: {
  readonly value: T
  readonly position: string | undefined
  readonly expiresAt?: number | undefined
  readonly subjectId?: string | undefined
}): TransactionRead<T> {
  const { value, position, expiresAt, subjectId } = read
  return {
    value,
    position,
    ...(expiresAt !== undefined && { expiresAt }),
    ...(subjectId !== undefined && { subjectId }),
  }
}

/** A deletion contains the name, so it must be erased with the subject of the value. */
function subjectOfDeletion(
  found: Read<unknown> | undefined,
  { subject, subjectId }: TransactionPutOptions,
): SubjectOptions {
  return typeof subject === 'string' ? { subject } : { subjectId: subjectId ?? found?.subjectId }
}

export function tooManyNames(): RangeError {
  return new RangeError(
    `a transaction reads and writes at most ${namesMax} names; nothing was written. Divide the work`,
  )
}

function keepsAnything({ op, options, isAfterDeletion }: PendingWrite): boolean {
  return op === 'put' && !isAfterDeletion && !(givesSubject(options) && givesExpiry(options))
}

/** The callback has not asked for this read, and the usual advice would make a reader of a client that should only write. */
function explainReadOfPut(error: unknown): never {
  if (!(error instanceof CipherlogError) || !['ERR_POLICY_READ', 'ERR_KEY_MISSING'].includes(error.code)) throw error
  throw new (error instanceof PolicyError ? PolicyError : CipherlogError)(
    error.code,
    `${error.message} A put in a transaction reads the old value to keep its subject and expiry. If this client should only write, give the put both \`subject\` and \`expiresAt\` instead, which may be null.`,
    { cause: error, details: error.details },
  )
}
