/**
 * Keeps the writes of a connection from changing a subject or an expiry by omission (docs/coding/erasure.md). A schema
 * declares them for a namespace. The log rejects a put that drops one. Where it cannot, under older rules or for a
 * value under an earlier name key, the connection refuses a put that drops what it has read.
 *
 * Invariant: an option of the caller wins over a declaration, and so does null.
 */
import { BoundedCache, emitWarning, PolicyError, type Clock, type Warning } from '@cipherlog/core'
import { cleared, verdicts, type CommandArguments } from '@cipherlog/format'
import type { DeclaredFlags } from '@cipherlog/registry'
import type { Attribution } from '@cipherlog/value/attribution'
import { checkedAttribution, checkedName, encodedAlone, type Value } from '@cipherlog/value/content'
import { isPartitionOfFiles } from '@cipherlog/value/file-manifest'
import type { NameScope } from '../keys/names.ts'
import { RejectedError } from '../model/errors.ts'
import { givesExpiry, givesSubject, subjectAndExpiryAfter, type SubjectAndExpiry } from './update-options.ts'

/** A record as it is about to be written. The name of an append is empty, and the value of a file is its `meta`. */
export interface NewRecord {
  readonly partition: string | undefined
  readonly name: string
  readonly value: Value | undefined
}

/** The part of a schema that a connection applies to one namespace. */
export interface Declaration {
  /** In a namespace of `files`, the defaults are those of each file, and not of the records that store it. */
  readonly machine: string
  readonly partitioned?: boolean | undefined
  readonly attributed?: boolean | undefined
  readonly subject?: ((record: NewRecord) => string | null) | undefined
  readonly expiresIn?: number | string | undefined
  /**
   * Throws if the value must not be written there.
   * @param replaced - the value that an update has read.
   * @returns a further check, if the value is allowed only in place of certain others.
   */
  check(partition: string | undefined, value: Value, replaced: Value | undefined): CheckOfStored | undefined
}

/** Throws unless a write may replace this value. Undefined means that there is none, or that it cannot be read. */
export type CheckOfStored = (stored: Value | undefined) => void

/** Throws if a value must not be written there. */
export type RecordCheck = (scope: NameScope, value: Value) => void

export type Declarations = ReadonlyMap<string, Declaration>

/** For values that were stored before, as in an undo or an export. They may have fields that the validator no longer knows. */
export const forRestoring = (declarations: Declarations): Declarations =>
  new Map(
    Array.from(declarations, ([name, each]) => [name, { ...each, check: (...given) => void each.check(...given) }]),
  )

/** The subject and the expiry of a stored value. */
export interface Attributes {
  readonly subjectId?: string | undefined
  readonly withoutSubject?: true | undefined
  readonly expiresAt?: number | undefined
}

/** The parts of a connection that its safeguards use. */
interface Connection {
  readonly clock: Clock
  /** Whether `eraseSubject` with this text reaches the values that have this id. @throws if the keyring cannot tell. */
  isIdOf(id: string, subject: string): boolean
}

/** The names of recent reads take about this many bytes, which is enough for 10,000 short ones. */
const [readsBytesMax, entryBytes] = [2 ** 22, 400]

/** Ends the function of a subject that needs the value, which a deletion lacks. */
const valueNeeded = new Error('A deletion has no value.')

const keyOf = ({ namespace, partition = '' }: NameScope, name: string): string =>
  `${namespace} ${partition.length} ${partition}${name}`

export class Safeguards {
  declarations: Declarations = new Map()
  onWarning: (warning: Warning) => void = emitWarning
  checkRecord: RecordCheck | undefined
  /** Whether the writes repeat stored values, whose subjects and expiries no declaration changes or demands. */
  #isExact = false
  readonly #warned = new Set<string>()
  /** Only the names whose value had a subject or an expiry. */
  readonly #reads = new BoundedCache<string, Attributes>(readsBytesMax)
  readonly #connection: Connection

  constructor(connection: Connection) {
    this.#connection = connection
  }

  /** Safeguards for a schema that the connection does not know. */
  declaring(declarations: Declarations, { isExact = false } = {}): Safeguards {
    const safeguards = Object.assign(new Safeguards(this.#connection), { declarations })
    safeguards.#isExact = isExact
    return safeguards
  }

  /** Warns once for each cause. By default the message stands for its cause. */
  warn(
    { code, message, cause = message }: Pick<Warning, 'code' | 'message'> & { readonly cause?: string },
    onWarning = this.onWarning,
  ): void {
    if (this.#warned.has(cause)) return
    this.#warned.add(cause)
    onWarning({ code, severity: 'warning', message })
  }

  /**
   * The checked `by` and `reason` of a write; undefined if it has neither. A file is checked as a whole, and not its records.
   * @throws PolicyError `ERR_POLICY_UNATTRIBUTED`; as {@link checkedAttribution}.
   */
  attributionOf({ namespace, partition }: NameScope, given: Attribution): Attribution | undefined {
    if (
      given.by === undefined &&
      this.declarations.get(namespace)?.attributed === true &&
      !isPartitionOfFiles(partition ?? '')
    ) {
      const message = `Nothing was sent, because the schema of ${namespace} demands that each write says who has made it. Pass the option by (--by).`
      throw new PolicyError('ERR_POLICY_UNATTRIBUTED', message, { details: { namespace } })
    }
    return checkedAttribution(given)
  }

  /** For a value that replaces none. */
  check(scope: NameScope, value: Value): void {
    this.checkReplacement(scope, value)?.(undefined)
  }

  /** As {@link Declaration.check}. The caller must run the check that it returns. */
  checkReplacement(scope: NameScope, value: Value, replaced?: Value): CheckOfStored | undefined {
    const ofStored = this.declarations.get(scope.namespace)?.check(scope.partition, value, replaced)
    this.checkRecord?.(scope, value)
    return ofStored
  }

  /** The options of a write, with the declared subject and expiry where they name none. */
  withDefaults<Given extends SubjectAndExpiry>(
    machine: 'kv' | 'log' | 'files',
    { namespace, partition }: NameScope,
    { name, value }: Omit<NewRecord, 'partition'>,
    given: Given,
  ): Given {
    const declared = this.declarations.get(namespace)
    if (declared?.machine !== machine || this.#isExact) return given
    const subject =
      givesSubject(given) || declared.subject === undefined
        ? undefined
        : (declaredSubjectOf(namespace, declared, { partition, name, value }) ?? null)
    return { ...given, ...subjectAndExpiryAfter({ subject, expiresIn: declared.expiresIn }, given) }
  }

  /**
   * The options that a write lacks, for a comparison with what the log declares. Undefined if a schema decides.
   * @param given - undefined for a write that stores no value.
   */
  unstatedOf(namespace: string, statesPartition: boolean, given?: SubjectAndExpiry): DeclaredFlags | undefined {
    if (this.#isExact || this.declarations.has(namespace)) return undefined
    return {
      partitions: !statesPartition,
      subjects: given !== undefined && !givesSubject(given),
      expiry: given !== undefined && !givesExpiry(given),
    }
  }

  /** The declared subject of a name, unless it depends on the value. */
  subjectOfName({ namespace, partition }: NameScope, name: string): string | undefined {
    const declared = this.declarations.get(namespace)
    if (declared?.machine !== 'kv') return undefined
    try {
      return declaredSubjectOf(namespace, declared, {
        partition,
        name,
        get value(): never {
          throw valueNeeded
        },
      })
    } catch (error) {
      if (error !== valueNeeded) throw error
      return undefined
    }
  }

  /** @param read - undefined if the name has no value any more. */
  noteRead(scope: NameScope, name: string, { subjectId, expiresAt }: Attributes = {}): void {
    if (subjectId !== undefined || expiresAt !== undefined) {
      const key = keyOf(scope, name)
      this.#reads.set(key, { subjectId, expiresAt }, entryBytes + key.length)
    } else if (this.#reads.size > 0) this.#reads.delete(keyOf(scope, name))
  }

  /**
   * The subject and the expiry of a value that is read, changed and written again. Its lifetime stays, even if that is endless. Its
   * subject stays too, unless the schema has derived it from the old value: it then follows the new one.
   * @param given - the caller's options.
   */
  ofRewrite(
    scope: NameScope,
    record: Omit<NewRecord, 'partition'>,
    old: Attributes & { readonly value: unknown },
    given: SubjectAndExpiry,
  ): SubjectAndExpiry {
    const subject =
      (givesSubject(given) ? undefined : this.#newOwner(scope, record, old)) ??
      (old.withoutSubject ? { subject: null } : { subjectId: old.subjectId })
    return subjectAndExpiryAfter({ ...subject, expiresAt: old.expiresAt ?? null }, given)
  }

  /** The subject that the schema gives a stored value of a `kv` namespace. Undefined if it does not tell. */
  ownerOf(namespace: string, record: NewRecord): string | null | undefined {
    const declared = this.declarations.get(namespace)
    if (declared?.machine !== 'kv' || declared.subject === undefined) return undefined
    try {
      const text = declared.subject(record)
      return text === null ? null : checkedName(text)
    } catch {
      // The function may not know an older form of the value, whose subject then came from elsewhere.
      return undefined
    }
  }

  /** Undefined if the stored subject stays. */
  #newOwner(
    { namespace, partition }: NameScope,
    { name, value }: Omit<NewRecord, 'partition'>,
    old: Attributes & { readonly value: unknown },
  ): Pick<SubjectAndExpiry, 'subject'> | undefined {
    const declared = this.declarations.get(namespace)
    if (declared?.machine !== 'kv' || declared.subject === undefined || this.#isExact) return undefined
    if (old.subjectId === undefined && old.withoutSubject !== true) return undefined
    const subjectOf = (each: unknown) => this.ownerOf(namespace, { partition, name, value: each as Value })
    const before = subjectOf(old.value)
    if (before === undefined || (before === subjectOf(value) && !templateAccident.test(before ?? ''))) return undefined
    const wasDeclared =
      old.subjectId === undefined ? before === null : before !== null && this.#connection.isIdOf(old.subjectId, before)
    if (!wasDeclared) return undefined
    return { subject: declaredSubjectOf(namespace, declared, { partition, name, value }) ?? null }
  }

  /**
   * Notes a put that replaces a value.
   * @param given - the caller's options, without the declared ones.
   * @param mayFail - it has a condition, so the value that was read may stay.
   * @returns what this connection has read of that value, if the put would drop it.
   */
  notePut(scope: NameScope, name: string, given: SubjectAndExpiry, mayFail: boolean): Attributes | undefined {
    const read = this.#reads.size === 0 ? undefined : this.#reads.get(keyOf(scope, name))
    if (read === undefined) return undefined
    if (this.#omissions(scope, name, given, read).length > 0) return read
    if (mayFail) return undefined
    this.noteRead(scope, name, {
      subjectId: given.subject === null ? undefined : read.subjectId,
      expiresAt: given.expiresAt === null ? undefined : read.expiresAt,
    })
    return undefined
  }

  /** @throws RejectedError `ERR_REJECTED_OMITTED` if a put with these options would drop the subject or the expiry of the live value. */
  refuseOmissions(scope: NameScope, name: string, given: SubjectAndExpiry, live: Attributes): void {
    const omitted = this.#omissions(scope, name, given, live)
    if (omitted.length === 0) return
    const { namespace } = scope
    const cause = `The put was not sent, because it omits the ${omitted.join(' and the ')} of the value that it replaces in ${namespace}.`
    const error = new RejectedError(verdicts.omitted, '')
    const message = [cause, ...omitted.map((each) => remedies[each])].join(' ')
    throw Object.assign(error, { message, details: { ...error.details, namespace, omitted } })
  }

  #omissions(
    scope: NameScope,
    name: string,
    given: SubjectAndExpiry,
    { subjectId, expiresAt }: Attributes,
  ): (keyof typeof remedies)[] {
    if ((expiresAt ?? Infinity) <= this.#connection.clock.now()) return []
    const declared = this.declarations.get(scope.namespace)
    const omitted: (keyof typeof remedies)[] = []
    if (subjectId !== undefined && !givesSubject(given)) {
      // A subject that depends on the value changes with it.
      const ofName = this.subjectOfName(scope, name)
      if (declared?.subject === undefined || (ofName !== undefined && !this.#connection.isIdOf(subjectId, ofName)))
        omitted.push('subject')
    }
    if (expiresAt !== undefined && !givesExpiry(given) && declared?.expiresIn === undefined) omitted.push('expiry')
    return omitted
  }
}

interface RejectedPut {
  readonly place: { readonly namespace: string; readonly subject?: unknown }
  readonly args?: Pick<CommandArguments, 'expiry' | 'clears'> | undefined
}

/** Says what a put that the log has rejected as `omitted` has left unstated. Any other error is returned as it is. */
export function explainingOmission(error: RejectedError, { place, args = {} }: RejectedPut): RejectedError {
  if (error.verdict !== verdicts.omitted) return error
  const { expiry, clears = 0 } = args
  const unstated = [
    ...(place.subject !== undefined || clears & cleared.subject ? [] : (['subject'] as const)),
    ...(expiry !== undefined || clears & cleared.expiry ? [] : (['expiry'] as const)),
  ]
  const cause = `${error.message} It omits the ${unstated.join(' or the ')} of the value that it replaces in ${place.namespace}.`
  return Object.assign(error, { message: [cause, ...unstated.map((each) => remedies[each])].join(' ') })
}

const remedies = {
  subject:
    'The erasure of that subject would miss the new value. Pass the subject, or remove it with subject: null (--without-subject, withoutSubject).',
  expiry:
    'The new value would stay for ever. Pass an expiry, or remove it with expiresAt: null (--without-expiry, withoutExpiry).',
} as const

/** The text that a template gives a missing field or an object. It need not be a word of its own, as in `user_${id}`. */
const templateAccident = /undefined|\[object Object]/

/**
 * @throws TypeError, RangeError unless the function returns a subject or null. Undefined would be a field that the record lacks, also
 *   within a text.
 */
export function declaredSubjectOf(
  namespace: string,
  { subject }: Pick<Declaration, 'subject'>,
  record: NewRecord,
): string | undefined {
  const text = subject === undefined ? null : subject(record)
  if (text === null) return undefined
  const what = `the subject that the schema gives a record of ${namespace}`
  const checked = checkedName(text, what)
  const word = templateAccident.exec(checked)?.[0]
  if (word === undefined || hasWord(record, word)) return checked
  throw new RangeError(
    `${what} contains "${word}", so its function reads a field or a partition that is missing or is no text. No erasure would find the record. Correct the function or the record, or pass the option subject`,
  )
}

/** The encoding of a value has each of its texts as plain UTF-8. The function may have changed their letter case. */
function hasWord({ partition = '', name, value = null }: NewRecord, word: string): boolean {
  return new TextDecoder()
    .decode(encodedAlone([partition, name, value]))
    .toLowerCase()
    .includes(word.toLowerCase())
}
