/**
 * Counts what is wrong with the stored records of a namespace.
 *
 * Invariant: a finding has no name and no value of a record, because deployments print it into build logs.
 */
import { counted } from '@cipherlog/core'

/** The records of one namespace that have the same fault. */
export interface DataFinding {
  readonly kind:
    | 'misfit'
    | 'misfit-until-backfill'
    | 'partition-missing'
    | 'duplicate'
    | 'too-many-values'
    | 'unreadable'
    | 'backfill-fails'
    | 'write-refused'
    | 'gone-during-rewrite'
    | 'subject-missing'
    | 'subject-differs'
    | 'subject-fails'
    | 'expiry-missing'
    | 'field-absent'
    | 'not-checked'
  readonly namespace: string
  /** The path of the field, the name of the index, or the cause. */
  readonly about: string
  readonly count: number
  /** The positions of the first few records. */
  readonly positions: readonly string[]
  readonly message: string
}

export interface DataFindings {
  /** These stop a deployment. */
  readonly problems: readonly DataFinding[]
  readonly warnings: readonly DataFinding[]
}

export type Kind = DataFinding['kind']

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
  'gone-during-rewrite': () =>
    'the value vanished while it was rewritten. If its name or its partition was erased, erase that again, because the rejected write stays on the log.',
  'subject-missing': () =>
    'the declared subject is missing, so eraseSubject() misses them. Write them again, and erase their older versions by name or let a retention drop them.',
  'subject-differs': () =>
    'the subject is not the declared one, so eraseSubject() with that one misses them. If that is not intended, write them again with the option subject.',
  'subject-fails': () => 'the function subject fails, and so would a write that needs it. Correct the function.',
  'expiry-missing': () => 'the declared expiry is missing, so they stay until their next write gives them one.',
  'field-absent': (what) => `none has ${what}. Unless that is new, check the spelling and the letter case.`,
  'not-checked': () => 'the subjects and the expiry of files are not checked.',
}

const warningKinds: ReadonlySet<Kind> = new Set([
  'gone-during-rewrite',
  'subject-missing',
  'subject-differs',
  'expiry-missing',
  'field-absent',
  'not-checked',
])

export class Findings {
  readonly #namespace: string
  readonly #all = new Map<string, { kind: Kind; about: string; count: number; positions: string[] }>()

  constructor(namespace: string) {
    this.#namespace = namespace
  }

  has(kind: Kind, about: string): boolean {
    return this.#all.has(`${kind} ${about}`)
  }

  /** @param position - undefined if the finding is about the whole namespace, whose records `count` then gives. */
  note(kind: Kind, about: string, position: string | undefined, count = 1): void {
    if (kind.startsWith('misfit') && this.#all.size >= findingsMax && !this.has(kind, about)) about = 'another field'
    const found = this.#all.get(`${kind} ${about}`) ?? { kind, about, count: 0, positions: [] }
    this.#all.set(`${kind} ${about}`, found)
    found.count += count
    if (position !== undefined && found.positions.length < positionsMax) found.positions.push(position)
  }

  /** @param onlyWarns - for records that nobody can correct. */
  split(onlyWarns = false): DataFindings {
    const namespace = this.#namespace
    const all = Array.from(this.#all.values(), (found): DataFinding => {
      const { kind, about, count, positions } = found
      const records = count === 0 ? '' : `, ${counted(count, 'record')}`
      const where = positions.length === 0 ? '' : ` See ${positions.join(', ')}.`
      return { namespace, ...found, message: `${namespace}${records}: ${texts[kind](about)}${where}` }
    })
    const warns = ({ kind }: DataFinding) => onlyWarns || warningKinds.has(kind)
    return { problems: all.filter((each) => !warns(each)), warnings: all.filter(warns) }
  }
}
