/**
 * Counts what is wrong with the stored records of a namespace.
 *
 * Invariant: a finding has no name and no value of a record, because deployments print it into build logs.
 */
import { counted } from '@cipherlog/core'

/** The records of one namespace that have the same fault. */
export interface DataFinding {
  readonly kind:
    /** A field does not fit the schema. */
    | 'misfit'
    /** A field fits the schema only after the backfill, so the new version could not update the record until then. */
    | 'misfit-until-backfill'
    /** A record has no partition, although the namespace is `partitioned`. */
    | 'partition-missing'
    /** Two records have the same value in a unique index. */
    | 'duplicate'
    /** An index would need more entries than a record can have. */
    | 'too-many-values'
    /** This client cannot open a value. */
    | 'unreadable'
    /** The backfill function fails for a record. */
    | 'backfill-fails'
    /** The result of the backfill was refused. */
    | 'write-refused'
    /** A record lacks the declared subject, so `eraseSubject` misses it. */
    | 'subject-missing'
    /** A record has another subject than the declared one. */
    | 'subject-differs'
    /** The function `subject` fails for a record. */
    | 'subject-fails'
    /** A record lacks the declared expiry, and stays until a put replaces it. */
    | 'expiry-missing'
    /** No record has the fields of an index or a column, which may be misspelled. */
    | 'field-absent'
    /** The cluster has a namespace of this name, but of another kind. */
    | 'other-machine'
    /** A namespace was not checked, for the reason in the message. */
    | 'not-checked'
  readonly namespace: string
  /** The path of the field, the name of the index, or the cause. */
  readonly about: string
  readonly count: number
  /** The positions of the first few records. */
  readonly positions: readonly string[]
  readonly message: string
}

/** One record of a finding. Its name can be personal data, so keep it out of build logs. */
export interface FoundRecord extends Pick<DataFinding, 'kind' | 'namespace' | 'about'> {
  readonly partition?: string | undefined
  /** Undefined if the record cannot be opened. Empty in a log. */
  readonly name?: string | undefined
  /** Undefined for the first of two duplicates. */
  readonly position?: string | undefined
}

export interface DataFindings {
  /** These stop a deployment. */
  readonly problems: readonly DataFinding[]
  readonly warnings: readonly DataFinding[]
}

export type Kind = DataFinding['kind']

/** Marks a finding about appended records, whose remedy differs from that for values. */
export const inLog = 'in a log'

const positionsMax = 3
/** The paths of misfits can be as many as the records, so the further ones are counted together. */
const findingsMax = 100

const texts: Readonly<Record<Kind, (about: string) => string>> = {
  misfit: (path) => `${path} does not fit the schema. Correct the records, or let the schema accept them.`,
  'misfit-until-backfill': (path) =>
    `${path} fits the schema only after the backfill, so the new version could not update them. Let this release accept both forms, and require the new one in the next release.`,
  'partition-missing': () => 'the partition is missing. Move the records into one, or leave out partitioned.',
  duplicate: (index) =>
    `another record has the same value in the unique index ${index}. Change or delete one of each pair.`,
  'too-many-values': (index) => `the index ${index} would need more entries than a record can have. Shorten the lists.`,
  unreadable: (code) =>
    `this client cannot open the value (${code}). Use a client that can, or leave the data to one with --no-data (data: false).`,
  'backfill-fails': (cause) => `the backfill ${cause}. Correct the function.`,
  'write-refused': (code) => `the result of the backfill was refused (${code}). Correct the records, and run it again.`,
  'subject-missing': (where) =>
    where === inLog
      ? 'the declared subject is missing, so eraseSubject() misses them. An appended record cannot be corrected, so only a retention or the erasure of its partition removes it.'
      : 'the declared subject is missing, so eraseSubject() misses them. An update or a backfill gives each the subject. Its present version then stays in the history, out of reach of eraseSubject(), until a retention drops it.',
  'subject-differs': () =>
    'the subject is not the declared one, so eraseSubject() with that one misses them, and one with the stored subject removes them, even after a change of their owner. If that is not intended, write them again with the option subject.',
  'subject-fails': () => 'the function subject fails, and so would a write that needs it. Correct the function.',
  'expiry-missing': (about) =>
    about === 'files'
      ? 'only a new upload gives a file an expiry. If these files should expire, store them again or erase them.'
      : 'the declared expiry is missing, so they stay until a put replaces them. If that is not intended, run `cipherlog apply --after --expire-existing`.',
  'field-absent': (what) => `none has ${what}. Unless that is new, check the spelling and the letter case.`,
  'other-machine': (machine) => `the cluster gives it the machine ${machine}. Check the schema and the cluster.`,
  'not-checked': (reason) => `${reason}, so nothing was checked there.`,
}

const warningKinds: ReadonlySet<Kind> = new Set([
  'subject-missing',
  'subject-differs',
  'expiry-missing',
  'field-absent',
  'not-checked',
])

export const lacksAccess = (code: string | undefined): boolean =>
  code === 'ERR_POLICY_READ' || code === 'ERR_KEY_MISSING'

export class Findings {
  readonly #namespace: string
  readonly #onRecord: ((record: FoundRecord) => void) | undefined
  readonly #all = new Map<string, { kind: Kind; about: string; count: number; positions: string[] }>()

  constructor(namespace: string, onRecord?: (record: FoundRecord) => void) {
    this.#onRecord = onRecord
    this.#namespace = namespace
  }

  has(kind: Kind, about: string): boolean {
    return this.#all.has(`${kind} ${about}`)
  }

  /** @param of - a record, or the number of records if the finding is about the whole namespace. */
  note(kind: Kind, about: string, of: Omit<FoundRecord, 'kind' | 'about' | 'namespace'> | number): void {
    if (typeof of !== 'number') this.name(kind, about, of)
    if (kind.startsWith('misfit') && this.#all.size >= findingsMax && !this.has(kind, about)) about = 'another field'
    const found = this.#all.get(`${kind} ${about}`) ?? { kind, about, count: 0, positions: [] }
    this.#all.set(`${kind} ${about}`, found)
    found.count += typeof of === 'number' ? of : 1
    if (typeof of !== 'number' && found.positions.length < positionsMax) found.positions.push(of.position!)
  }

  /** Tells the caller of a record, and does not count it. */
  name(
    kind: Kind,
    about: string,
    { partition, name, position }: Omit<FoundRecord, 'kind' | 'about' | 'namespace'>,
  ): void {
    this.#onRecord?.({ kind, about, namespace: this.#namespace, partition, name, position })
  }

  /** @param onlyWarns - for records that nobody can correct. A client that cannot read them has still checked nothing. */
  split(onlyWarns = false): DataFindings {
    const namespace = this.#namespace
    const all = Array.from(this.#all.values(), (found): DataFinding => {
      const { kind, about, count, positions } = found
      const records = count === 0 ? '' : `, ${counted(count, 'record')}`
      const where =
        positions.length === 0 ? '' : ` See ${positions.join(', ')}, or list the names with --check --names.`
      return { namespace, ...found, message: `${namespace}${records}: ${texts[kind](about)}${where}` }
    })
    const warns = ({ kind, about }: DataFinding) => warningKinds.has(kind) || (onlyWarns && !lacksAccess(about))
    return { problems: all.filter((each) => !warns(each)), warnings: all.filter(warns) }
  }
}
