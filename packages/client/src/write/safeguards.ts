/**
 * Keeps the writes of a connection from forgetting a subject or an expiry (docs/coding/erasure.md). A schema declares them for a
 * namespace. Without a declaration, the connection warns of a put that drops what it has read.
 *
 * Invariant: an option of the caller wins over a declaration, and so does null.
 */
import { BoundedCache, emitWarning, type Clock, type Warning } from '@cipherlog/core'
import type { NameScope } from '../keys/names.ts'
import { checkedName, type Value } from '../model/content.ts'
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
  readonly subject?: ((record: NewRecord) => string | null) | undefined
  readonly expiresIn?: number | string | undefined
  /** Throws if the value must not be written there. @param replaced - the value that an update has read. */
  check(partition: string | undefined, value: Value, replaced: Value | undefined): void
}

/** Throws if a value must not be written there. */
export type RecordCheck = (scope: NameScope, value: Value) => void

export type Declarations = ReadonlyMap<string, Declaration>

interface Remembered {
  readonly subjectId?: string | undefined
  readonly expiresAt?: number | undefined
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
  readonly #warned = new Set<string>()
  /** Only the names whose value had a subject or an expiry. */
  readonly #reads = new BoundedCache<string, Remembered>(readsBytesMax)

  /** Warns once for each cause. By default the message stands for its cause. */
  warn(
    { code, message, cause = message }: Pick<Warning, 'code' | 'message'> & { readonly cause?: string },
    onWarning = this.onWarning,
  ): void {
    if (this.#warned.has(cause)) return
    this.#warned.add(cause)
    onWarning({ code, severity: 'warning', message })
  }

  check(scope: NameScope, value: Value, replaced?: Value): void {
    this.declarations.get(scope.namespace)?.check(scope.partition, value, replaced)
    this.checkRecord?.(scope, value)
  }

  /** The options of a write, with the declared subject and expiry where they name none. */
  withDefaults<Given extends SubjectAndExpiry>(
    machine: 'kv' | 'log' | 'files',
    { namespace, partition }: NameScope,
    { name, value }: Omit<NewRecord, 'partition'>,
    given: Given,
  ): Given {
    const declared = this.declarations.get(namespace)
    if (declared?.machine !== machine) return given
    const subject = givesSubject(given) ? undefined : declaredSubjectOf(namespace, declared, { partition, name, value })
    if (subject !== undefined && /\bundefined\b/.test(subject))
      this.warn({
        code: 'subject-undefined',
        message: `The schema gives a record of ${namespace} a subject with the word undefined, so its function may read a field or a partition that is missing. Correct the function, or pass the option subject.`,
      })
    return { ...given, ...subjectAndExpiryAfter({ subject, expiresIn: declared.expiresIn }, given) }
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
  noteRead(scope: NameScope, name: string, { subjectId, expiresAt }: Remembered = {}): void {
    if (subjectId !== undefined || expiresAt !== undefined) {
      const key = keyOf(scope, name)
      this.#reads.set(key, { subjectId, expiresAt }, entryBytes + key.length)
    } else if (this.#reads.size > 0) this.#reads.delete(keyOf(scope, name))
  }

  /** Warns if an update keeps a subject although the declared one changes with the value. @param given - the caller's options. */
  noteUpdate(
    scope: NameScope,
    name: string,
    old: Remembered & { readonly value: unknown },
    value: Value,
    given: SubjectAndExpiry,
  ): void {
    const { namespace, partition } = scope
    const subject = this.declarations.get(namespace)?.subject
    if (subject === undefined || old.subjectId === undefined || givesSubject(given)) return
    const subjectOf = (each: unknown): unknown => {
      try {
        return subject({ partition, name, value: each as Value })
      } catch {
        // The write does not need the function, which may not know an older form of the value.
        return undefined
      }
    }
    const [before, after] = [subjectOf(old.value), subjectOf(value)]
    if (before !== after && before !== undefined && after !== undefined)
      this.warn({
        code: 'subject-kept',
        message: `An update in ${namespace} keeps the stored subject, although the schema gives the new value another one. eraseSubject() with that one will miss it. Pass the option subject to choose.`,
      })
  }

  /**
   * Warns if a put would drop the subject or the expiry of a value that this connection has read.
   * @param given - the caller's options, without the declared ones.
   */
  notePut(
    scope: NameScope,
    name: string,
    given: SubjectAndExpiry,
    clock: Clock,
    isIdOf: (id: string, subject: string) => boolean,
  ): void {
    const read = this.#reads.size === 0 ? undefined : this.#reads.get(keyOf(scope, name))
    if (read === undefined || (read.expiresAt ?? Infinity) <= clock.now()) return
    const declared = this.declarations.get(scope.namespace)
    const advise = (option: string): string =>
      `Use update(), declare ${option} in the schema, or pass it again. If that is intended, pass`
    if (read.subjectId !== undefined && !givesSubject(given)) {
      const start = `A put to ${scope.namespace} drops the subject of the value that it replaces, so eraseSubject() will miss the new one.`
      // A subject that depends on the value changes with it.
      const ofName = this.subjectOfName(scope, name)
      if (declared?.subject === undefined)
        this.warn({ code: 'subject-dropped', message: `${start} ${advise('subject')} subject: null.` })
      else if (ofName !== undefined && !isIdOf(read.subjectId, ofName))
        this.warn({
          code: 'subject-dropped',
          message: `${start} It gets the declared one instead. Use update(), or pass the option subject.`,
        })
    }
    if (read.expiresAt !== undefined && !givesExpiry(given) && declared?.expiresIn === undefined)
      this.warn({
        code: 'expiry-dropped',
        message: `A put to ${scope.namespace} drops the expiry of the value that it replaces, so the new one stays for ever. ${advise('expiresIn')} expiresAt: null.`,
      })
    this.noteRead(scope, name, {
      subjectId: given.subject === null || declared?.subject !== undefined ? given.subjectId : read.subjectId,
      expiresAt: given.expiresAt === null ? undefined : read.expiresAt,
    })
  }
}

/** @throws TypeError, RangeError unless the function returns a subject or null. Undefined would be a field that the record lacks. */
export function declaredSubjectOf(
  namespace: string,
  { subject }: Pick<Declaration, 'subject'>,
  record: NewRecord,
): string | undefined {
  const text = subject === undefined ? null : subject(record)
  return text === null ? undefined : checkedName(text, `the subject that the schema gives a record of ${namespace}`)
}
