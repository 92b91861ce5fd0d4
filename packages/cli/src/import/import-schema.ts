/** `import --schema`: judges each record before the first one is sent, and gives each the declared subject and expiry. */
import type { Cipherlog, Value } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { FieldFinder } from '@cipherlog/value/fields'
import { loadSchema } from '../session/load-schema.ts'
import type { PlannedRecord } from './planned-records.ts'

export interface ImportSchema {
  /** @param source - the name of the file. @throws UsageError with the location of the record. */
  check(record: PlannedRecord, source: string): void
  bind(log: Cipherlog): void
}

/** The lifetime of an exported value without an expiry, in a namespace that declares one. */
export const missingExpiries = ['none', 'declared'] as const
export type MissingExpiry = (typeof missingExpiries)[number]

const issuesShownMax = 5

/** @throws UsageError unless the schema declares the namespace with this machine. */
export async function loadImportSchema(
  file: string,
  namespace: string,
  machine: 'kv' | 'log',
  {
    missingExpiry,
    partition: target,
    by,
  }: { readonly by?: string; readonly missingExpiry?: MissingExpiry; readonly partition?: string | undefined },
  onWarning: (message: string) => void,
): Promise<ImportSchema> {
  const schema = await loadSchema(file)
  const { Cipherlog } = await import('@cipherlog/client')
  const { declaredSubjectOf, forRestoring, isIdOfSubject } = await import('@cipherlog/client/stored-data')
  const { InvalidValueError, pathText } = await import('@cipherlog/app/schema/check-record')
  const { checkSchema } = await import('@cipherlog/app/schema/define-schema')
  const { declarationsOf } = await import('@cipherlog/app/schema/declarations')
  const declarations = declarationsOf(checkSchema(schema), () =>
    onWarning(
      `The validator of ${namespace} adds or changes a field, but the records are stored as the file has them. If that is intended, declare store: 'given'.`,
    ),
  )
  const declared = declarations.get(namespace)
  if (declared === undefined) throw new UsageError(`${file} declares no namespace ${namespace}. Check its spelling.`)
  if (declared.machine !== machine) {
    const need =
      { kv: 'Give --name-field.', log: 'Leave out --name-field.' }[declared.machine] ?? 'It takes no records.'
    throw new UsageError(`${file} gives ${namespace} the machine ${declared.machine}. ${need}`)
  }
  if (declared.attributed === true && by === undefined)
    throw new UsageError(`${file} demands that each write to ${namespace} says who has made it. Give --by.`)
  const reasonOf = (error: unknown, value: Value): string => {
    if (!(error instanceof InvalidValueError)) return `the function subject or the validator fails: ${String(error)}.`
    // Unlike columns and options, a validator takes a name only as it is spelled.
    const finder = new FieldFinder(value)
    const misspelt = error.issues.flatMap(({ path }) => {
      const [wanted, found] = [path.join('.'), finder.find(path.map(String))?.path.join('.')]
      return found === undefined || found === wanted ? [] : [`${JSON.stringify(found)} to ${JSON.stringify(wanted)}`]
    })
    if (misspelt.length > 0)
      return `the schema spells a field differently, and records are stored as the file has them. In the file, rename ${misspelt.slice(0, issuesShownMax).join(', ')}.`
    const issues = error.issues.slice(0, issuesShownMax).map(({ path, message }) => `${pathText(path)} (${message})`)
    return `the record does not fit the schema: ${issues.join(', ')}. Correct it, or give its fields their types with --number-field, --date-field and --null.${machine === 'kv' ? ' The value lacks the field of --name-field, unless you give --keep-name-field.' : ''}`
  }
  let bound: Cipherlog | undefined
  /** The subjects that an export has stored, with those that the schema derives from --partition. Only a keyring can compare them. */
  const derived = new Map<string, { readonly id: string; readonly subject: string; readonly where: string }>()
  function requireDerived(log: Cipherlog): void {
    for (const { id, subject, where } of derived.values()) {
      if (isIdOfSubject(log, id, subject)) continue
      throw new UsageError(
        `${where}: the exported record has another subject than the schema gives it in the partition ${target}, so it would go with another tenant's person. Give --drop-subjects to take the declared subjects, or leave out --schema to keep the exported ones.`,
      )
    }
    derived.clear()
  }
  /** Undefined unless the subject depends on the partition. */
  function subjectInTarget({ name, value }: PlannedRecord): string | undefined {
    const subjectIn = (partition: string) => declaredSubjectOf(namespace, declared!, { partition, name, value })
    const subject = subjectIn(target!)
    return subject === subjectIn(`${target}2`) ? undefined : subject
  }
  return {
    check(record, source) {
      const { name, value, partition, about, location, expiresAt, isExported } = record
      if (
        isExported === true &&
        expiresAt === undefined &&
        declared.expiresIn !== undefined &&
        missingExpiry === undefined
      )
        throw new UsageError(
          `${source}, ${location}: the exported record has no expiry, and ${namespace} declares one. To keep such records for ever, give --missing-expiry none. To let them expire, give --missing-expiry declared.`,
        )
      if (declared.partitioned === true && partition === undefined)
        throw new UsageError(
          `${source}, ${location} names no partition, and ${namespace} is partitioned. Give --partition.`,
        )
      try {
        const ofStored = declared.check(partition, value, undefined)
        if (isExported !== true) ofStored?.(undefined)
        if ((about?.subject ?? about?.subjectId) === undefined)
          declaredSubjectOf(namespace, declared, { partition, name, value })
        const id = target === undefined ? undefined : about?.subjectId
        const subject = id && subjectInTarget(record)
        if (subject) derived.set(`${id} ${subject}`, { id: id!, subject, where: `${source}, ${location}` })
      } catch (error) {
        throw new UsageError(`${source}, ${location}: ${reasonOf(error, value)}`)
      }
      // Standard input is not read ahead.
      if (bound !== undefined) requireDerived(bound)
    },
    bind(log) {
      requireDerived((bound = log))
      // Each record has passed `check`, which knows whether it is from an export.
      Cipherlog.safeguardsOf(log).declarations = forRestoring(declarations)
    },
  }
}
