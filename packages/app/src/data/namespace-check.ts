/** Judges the stored records of one namespace, each as it is and as its backfill would leave it. A new version meets both forms. */
import type { Cipherlog, Listed, Value } from '@cipherlog/client'
import { declaredSubjectOf, indexedRowsOf, isIdOfSubject } from '@cipherlog/client/stored-data'
import { cellsOf, type Column } from '@cipherlog/operator/schema'
import { plainKv } from '../handle.ts'
import { checkRecord, InvalidValueError, pathText, requireStored, strippedOf } from '../schema/check-record.ts'
import type { CheckedNamespace } from '../schema/define-schema.ts'
import { Findings, inLog, type FoundRecord } from './findings.ts'
import { BackfillFault, newFormOf } from './new-form.ts'

export type StoredRecord = Pick<Listed, 'name' | 'value' | 'partition' | 'position' | 'subjectId' | 'expiresAt'>

interface IndexCheck {
  readonly name: string
  readonly options: NonNullable<CheckedNamespace['indexes']>[string]
  /** For a unique index: the name of the record that has each value. This is the only memory that grows with the records. */
  readonly holders: Map<string, string> | undefined
  isUsed: boolean
  awaitsBackfill: boolean
}

/** Two records that a list has shown with the same unique value. */
export interface Clash {
  readonly index: IndexCheck
  readonly key: string
  readonly record: StoredRecord
}

export class NamespaceCheck {
  readonly findings: Findings
  records = 0
  pending = 0
  readonly #log: Cipherlog
  readonly #declared: CheckedNamespace
  readonly #indexes: readonly IndexCheck[]
  readonly #absentColumns: Set<Column>

  constructor(log: Cipherlog, declared: CheckedNamespace, onRecord?: (record: FoundRecord) => void) {
    this.findings = new Findings(declared.wanted.name, onRecord)
    this.#log = log
    this.#declared = declared
    this.#absentColumns = new Set(declared.allColumns)
    this.#indexes = Object.entries(declared.indexes ?? {}).map(([name, options]) => {
      return { name, options, holders: options.unique ? new Map() : undefined, isUsed: false, awaitsBackfill: false }
    })
  }

  /** The indexes in which the backfill changes the entries of a record. */
  get awaitingIndexes(): string[] {
    return this.#indexes.flatMap(({ name, awaitsBackfill }) => (awaitsBackfill ? [name] : []))
  }

  /** @returns the clashes, for {@link confirm}. */
  judge(record: StoredRecord): Clash[] {
    const { value } = record
    this.records++
    const next = this.#newFormOf(value, record)
    if (next !== undefined) this.pending++
    const forms = next === undefined ? [value] : [value, next]
    if (this.#declared.partitioned === true && record.partition === undefined)
      this.findings.note('partition-missing', '', record)
    const [before, after] = forms.map((form) => this.#misfitOf(form, value))
    if (before !== undefined && next !== undefined && after === undefined)
      this.findings.note('misfit-until-backfill', before, record)
    else if ((after ?? before) !== undefined) this.findings.note('misfit', (after ?? before)!, record)
    if (this.#absentColumns.size > 0)
      for (const form of forms) cellsOf(this.#declared.allColumns, form, (found) => this.#absentColumns.delete(found))
    this.judgeSubject(record, forms)
    this.judgeExpiry(record, '')
    return this.#indexes.flatMap((index) => this.#judgeEntries(index, record, forms))
  }

  judgeExpiry(record: StoredRecord, about: '' | 'files'): void {
    if (this.#declared.expiresIn !== undefined && record.expiresAt === undefined)
      this.findings.note('expiry-missing', about, record)
  }

  /** A list is no snapshot, so the first record may have given its value up before the second took it. */
  async confirm({ index, key, record }: Clash, signal: AbortSignal | undefined): Promise<void> {
    const { name, partition } = record
    // One true duplicate stops the deployment, so the others need no read.
    if (!this.findings.has('duplicate', index.name)) {
      const kv = plainKv(this.#log, this.#declared.wanted.name, partition)
      const first = await kv.get(index.holders!.get(key)!, { confirmed: true, signal })
      const forms = first === undefined ? [] : [first.value, this.#newFormOf(first.value) ?? first.value]
      if (!forms.some((form) => keysOf(index, partition, form)?.includes(key)))
        return void index.holders!.set(key, name)
    }
    this.findings.name('duplicate', index.name, { partition, name: index.holders!.get(key) })
    this.findings.note('duplicate', index.name, record)
  }

  /** Notes the fields that no record has. */
  finish(): void {
    if (this.records === 0) return
    const absent = [
      ...this.#indexes.flatMap(({ name, isUsed }) => (isUsed ? [] : [`the fields of the index ${name}`])),
      ...Array.from(this.#absentColumns, ({ name }) => `the field of the column ${name}`),
    ]
    for (const what of absent) this.findings.note('field-absent', what, this.records)
  }

  #newFormOf(value: Value, record?: StoredRecord): Value | undefined {
    const { backfill } = this.#declared
    try {
      return backfill && newFormOf(backfill, value)
    } catch (error) {
      if (!(error instanceof BackfillFault)) throw error
      if (record !== undefined) this.findings.note('backfill-fails', error.message, record)
      return undefined
    }
  }

  /** The path of the first wrong field. */
  /** @param stored - a backfill may keep its fields, even if the validator strips them. */
  #misfitOf(value: Value, stored: Value): string | undefined {
    try {
      // The partition is judged apart, so that its lack hides no misfit.
      const parsed = checkRecord(this.#declared, 'any', value)
      if (value !== stored) requireStored(this.#declared, value, strippedOf(this.#declared, value, parsed), stored)
      return undefined
    } catch (error) {
      // zod answers with a promise if a transformation throws.
      if (error instanceof TypeError) return 'value, for which the validator throws or is asynchronous,'
      if (!(error instanceof InvalidValueError)) throw error
      return pathText(error.details['path'] as PropertyKey[]).replaceAll(/\[\d+]/g, '[*]')
    }
  }

  /** @param forms - the value, and its form after the backfill if that differs. */
  judgeSubject(record: StoredRecord, forms: readonly Value[] = [record.value]): void {
    const [{ name, partition, subjectId }, value] = [record, forms.at(-1)!]
    if (this.#declared.subject === undefined) return
    let kind: 'subject-missing' | 'subject-differs' | 'subject-fails'
    try {
      const subject = declaredSubjectOf(this.#declared.wanted.name, this.#declared, { partition, name, value })
      if (subject === undefined || (subjectId !== undefined && isIdOfSubject(this.#log, subjectId, subject))) return
      // The backfill moves such a subject to the new owner.
      if (forms.length > 1 && this.#hasDeclaredSubject(record)) return
      kind = subjectId === undefined ? 'subject-missing' : 'subject-differs'
    } catch {
      // The function is the application's, and its error may quote the value.
      kind = 'subject-fails'
    }
    this.findings.note(kind, kind === 'subject-missing' && this.#declared.machine === 'log' ? inLog : '', record)
  }

  #hasDeclaredSubject({ name, partition, value, subjectId }: StoredRecord): boolean {
    try {
      const subject = declaredSubjectOf(this.#declared.wanted.name, this.#declared, { partition, name, value })
      return subject !== undefined && subjectId !== undefined && isIdOfSubject(this.#log, subjectId, subject)
    } catch {
      // The function need not know the old form.
      return false
    }
  }

  #judgeEntries(index: IndexCheck, record: StoredRecord, forms: readonly Value[]): Clash[] {
    const [before, after = before] = forms.map((form) => keysOf(index, record.partition, form) ?? null)
    if (!before || !after) {
      this.findings.note('too-many-values', index.name, record)
      return []
    }
    const keys = new Set([...before, ...after])
    index.isUsed ||= keys.size > 0
    index.awaitsBackfill ||= keys.size > Math.min(before.length, after.length)
    const { holders } = index
    if (holders === undefined) return []
    const taken = [...keys].find((key) => holders.has(key))
    for (const key of keys) if (!holders.has(key)) holders.set(key, record.name)
    return taken === undefined ? [] : [{ index, key: taken, record }]
  }
}

const keysOf = ({ options }: IndexCheck, partition: string | undefined, value: Value): string[] | undefined =>
  indexedRowsOf(options, value)?.map((row) => JSON.stringify([partition, row]))
