/** Converts the records of a source into records of a log, names with values, or amounts in cells. */
import type { SubjectOptions, Value } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { utf8 } from '@cipherlog/core'
import type { Attributes } from '@cipherlog/value/fields/output'
import {
  checkReservedFields,
  importedAttributes,
  importedValue,
  isExported,
  isExportedName,
  withExportedTypes,
} from '../export/exported-fields.ts'
import { amountOf } from './amount.ts'
import { FieldTypes, typedFields, type TypePlan } from './field-types.ts'
import { fieldOf, textOfField, withoutField } from './fields.ts'
import type { SourceRecord } from './import-run.ts'
import { emptyChain, nextChain } from './import-state.ts'
import { keyOfRecord } from './record-key.ts'
import { chainWithSubjects, subjectOfRecord, type SubjectPlan } from './record-subject.ts'
import { RepeatedNames } from './repeated-names.ts'
import { RowOfTotals } from './row-of-totals.ts'
import { sourceValues, type SourceFormat } from './source-values.ts'

/** Fields may be columns of a table, fields of JSON, or fields inside others, such as `data.tokens`. */
export interface ImportPlan extends SubjectPlan, TypePlan {
  readonly format?: SourceFormat | undefined
  readonly separator?: string | undefined
  /** Exported records do not get their subjects again. */
  readonly dropSubjects?: boolean | undefined
  /** The records of files are left out, instead of being refused. */
  readonly skipFiles?: boolean | undefined
  /** The fields that identify a record. */
  readonly keyField?: readonly string[] | undefined
  /** For a kv: holds the name. */
  readonly nameField?: string | undefined
  readonly keepNameField?: boolean | undefined
  /** An export may lose the attributes that its new namespace cannot keep. */
  readonly yes?: boolean | undefined
  /** The partition of all records. One that names another is refused. */
  readonly partition?: string | undefined
  /** For a log: tags of all records. An exported record keeps its other tags. */
  readonly tag?: Attributes['tags']
  /** For a counter. */
  readonly amountField?: string | undefined
  readonly decimals?: number | undefined
  /** Holds the name of the cell. */
  readonly cellField?: string | undefined
  /** One amount for each cell. */
  readonly isSummed?: boolean | undefined
  /** Sums are exact, and rounded at the end. */
  readonly round?: boolean | undefined
  /** The last amount is a record, although it equals the sum of the others. */
  readonly keepLastRow?: boolean | undefined
}

export interface PlannedRecord extends SourceRecord {
  /** The record, or what a kv stores of it. */
  readonly value: Value
  readonly name: string
  readonly cell: string
  readonly amount: bigint
  readonly partition?: string | undefined
  readonly tags?: Attributes['tags']
  /** Milliseconds since 1970. */
  readonly expiresAt?: number | undefined
  readonly about?: SubjectOptions
  /** Whether an export has written it, so that it was stored before. */
  readonly isExported?: boolean
}

/** Names of values and cells, in bytes. */
const nameBytesMax = 1024
/** Every counter with a range of 32 bits takes these. */
const [amountMin, amountMax] = [-(2n ** 31n), 2n ** 32n - 1n]
/** For parts of a sum. */
const partMax = 2n ** 31n - 1n
/** More than currencies and cloud bills have. */
export const decimalsMax = 18

/**
 * @param onNote - receives hints about the types of fields.
 * @param onWarning - is told of columns and options that have no effect, and of content that is skipped or replaced, possibly many times.
 * @throws UsageError, with the line, on the first record that does not fit the plan; else as sourceValues().
 */
export async function* plannedRecords(
  chunks: AsyncIterable<Uint8Array | string>,
  name: string,
  plan: ImportPlan,
  onNote: (note: string) => void = () => {},
  onWarning = onNote,
): AsyncGenerator<PlannedRecord[]> {
  const { format, separator, keyField, nameField, amountField, cellField, decimals = 0, isSummed, round } = plan
  const { isPartitionOfFiles } = await import('@cipherlog/value/file-manifest')
  const exactDecimals = round === true ? decimalsMax : decimals
  const identifiers = [...(keyField ?? []), nameField, amountField, cellField, plan.subjectField].filter(
    (field) => field !== undefined,
  )
  const columns = [...identifiers, ...typedFields(plan)]
  const types = amountField === undefined ? new FieldTypes(plan, identifiers, onNote) : undefined
  // Another plan makes other records of the same text.
  let chain = nextChain(
    emptyChain,
    JSON.stringify([nameField, plan.partition, amountField, cellField, decimals, isSummed, round]),
  )
  chain = chainWithSubjects(chain, plan)
  if (plan.keepNameField === true) chain = nextChain(chain, 'keepNameField')
  if (plan.tag !== undefined) chain = nextChain(chain, JSON.stringify(plan.tag))
  let number = 0
  const names = new RepeatedNames(name, onWarning)
  const sums = new Map<string, bigint>()
  const totals = amountField === undefined || plan.keepLastRow === true ? undefined : new RowOfTotals()
  /** A record that may be the totals waits for the next one, because standard input is not read ahead. */
  let held: PlannedRecord[] = []
  for await (const values of sourceValues(chunks, name, {
    format,
    separator,
    columns,
    onNote: onWarning,
    nullTexts: plan.null,
  })) {
    const records = values.flatMap(({ value, text, location }): PlannedRecord | [] => {
      const where = `${name}, ${location}`
      chain = nextChain(chain, text)
      checkReservedFields(value, columns, where)
      const attributes = importedAttributes(value, where)
      const { partition, tags, expiresAt, subjectId } = attributes
      if (isPartitionOfFiles(partition ?? plan.partition ?? '')) {
        if (plan.skipFiles === true) {
          onWarning(
            'The import leaves out the records of files. Copy files with `cipherlog files get` and `files put`.',
          )
          return []
        }
        if (nameField !== undefined) throw partOfFile(where)
      }
      const typed = withExportedTypes(types?.convert(value, where) ?? value, where)
      // In a log, an exported value of a kv loses its partition together with its name.
      const keepsPartition = nameField !== undefined || !isExportedName(value)
      for (const field of lostFields(attributes, plan, keepsPartition).filter((each) => !columns.includes(each))) {
        // An export has its attributes unasked, so its user may accept their loss.
        if (isExported(value) && plan.yes === true) continue
        const advice = isExported(value)
          ? 'Remove it, choose another namespace, or add --yes'
          : 'Remove it, or choose another namespace'
        throw new UsageError(`${where}: The field ${field} has no effect in a ${machineOf(plan)}. ${advice}.`)
      }
      if (keepsPartition && partition !== undefined && (plan.partition ?? partition) !== partition)
        throw otherPartition(where, partition, plan.partition!)
      return {
        number: ++number,
        size: text.length,
        text,
        location,
        chain,
        partition: (keepsPartition ? partition : undefined) ?? plan.partition,
        tags: (tags ?? plan.tag) && { ...tags, ...plan.tag },
        expiresAt,
        about: subjectIn(value, subjectId, plan, where),
        ...(isExported(value) && { isExported: true }),
        key: keyField && keyOfRecord(value, keyField, where),
        value: importedValue(
          nameField === undefined || plan.keepNameField === true ? typed : withoutField(typed, nameField),
        ),
        name: nameField === undefined ? '' : nameIn(value, nameField, where),
        cell: cellField === undefined ? '' : nameIn(value, cellField, where),
        amount: amountField === undefined ? 0n : amountIn(value, amountField, exactDecimals, isSummed === true, where),
      }
    })
    if (nameField !== undefined) for (const record of records) names.add(record.partition, record.name, record.location)
    for (const { amount, location } of totals ? records : []) totals!.add([amount], `${name}, ${location}`)
    if (isSummed === true) for (const { cell, amount } of records) sums.set(cell, (sums.get(cell) ?? 0n) + amount)
    else {
      const ready = [...held, ...records]
      held = totals?.isNewest === true ? ready.splice(-1) : []
      yield ready
    }
  }
  totals?.end()
  names.end()
  types?.end(onWarning)
  if (isSummed === true) yield partsOf(sums, 10n ** BigInt(exactDecimals - decimals), chain)
}

const otherPartition = (where: string, named: string, wanted: string): UsageError =>
  new UsageError(
    `${where} names the partition ${JSON.stringify(named)}, but --partition names ${JSON.stringify(wanted)}. To move the records, remove their field cipherlog.partition. To keep their partitions, give each record that field, and leave out --partition.`,
  )

/** The parts of a file would come back as text, and its other records can make a sweep delete the parts of a good file. */
const partOfFile = (where: string): UsageError =>
  new UsageError(
    `${where} is a record of a file, which an import would damage. Copy files with \`cipherlog files get\` and \`files put\`, and give --skip-files to import the other values.`,
  )

export const machineOf = ({ nameField, amountField }: ImportPlan): 'kv' | 'counter' | 'log' =>
  nameField !== undefined ? 'kv' : amountField !== undefined ? 'counter' : 'log'

/** The reserved fields of a record that its namespace cannot keep. */
function lostFields(attributes: Attributes, plan: ImportPlan, keepsPartition: boolean): string[] {
  const lost = {
    kv: ['tags'],
    log: keepsPartition ? (['expiresAt'] as const) : (['expiresAt', 'partition'] as const),
    counter: ['partition', 'tags', 'expiresAt', 'subjectId'],
  } as const
  return lost[machineOf(plan)].filter((name) => attributes[name] !== undefined).map((name) => `cipherlog.${name}`)
}

/** Amounts that a counter takes, from the sums of all records. @param unit - what 1 of the counter stands for. */
function partsOf(sums: ReadonlyMap<string, bigint>, unit: bigint, chainOfAll: string): PlannedRecord[] {
  const parts: PlannedRecord[] = []
  for (const [cell, sum] of sums) {
    let rest = rounded(sum, unit)
    do {
      const amount = rest > partMax ? partMax : rest < -partMax ? -partMax : rest
      rest -= amount
      const text = `${cell}\n${amount}`
      const chain = nextChain(parts.at(-1)?.chain ?? chainOfAll, text)
      const location = `sum of ${JSON.stringify(cell)}`
      parts.push({
        number: parts.length + 1,
        size: cell.length,
        text,
        location,
        chain,
        key: undefined,
        value: null,
        name: '',
        cell,
        amount,
      })
    } while (rest !== 0n)
  }
  return parts
}

/** Halves go away from zero, as on bills. */
function rounded(sum: bigint, unit: bigint): bigint {
  const magnitude = ((sum < 0n ? -sum : sum) * 2n + unit) / (2n * unit)
  return sum < 0n ? -magnitude : magnitude
}

/** @param subjectId - the subject id in an exported record. The command line overrides it. */
function subjectIn(value: Value, subjectId: string | undefined, plan: ImportPlan, where: string): SubjectOptions {
  const { subject, subjectField, dropSubjects } = plan
  if ((subject ?? subjectField) === undefined)
    return subjectId === undefined || dropSubjects === true ? {} : { subjectId }
  // An export may mix records of people with others, such as settings.
  const hadNone = isExported(value) && subjectId === undefined
  if (hadNone && subjectField !== undefined && textOfField(value, subjectField) === undefined) return {}
  return subjectOfRecord(value, plan, where)
}

function nameIn(value: Value, field: string, where: string): string {
  const name = textOfField(value, field)
  if (name === undefined) {
    throw new UsageError(`${where} has no text or number in its field ${JSON.stringify(field)}. Is it a record?`)
  }
  if (utf8(name).length <= nameBytesMax) return name
  throw new UsageError(`${where} has more than ${nameBytesMax} bytes in its field ${JSON.stringify(field)}.`)
}

function amountIn(value: Value, field: string, decimals: number, isSummed: boolean, where: string): bigint {
  const amount = amountOf(fieldOf(value, field), decimals)
  if (typeof amount === 'string') throw new UsageError(`${where}, field ${JSON.stringify(field)}: ${amount}.`)
  if (isSummed || (amount >= amountMin && amount <= amountMax)) return amount
  throw new UsageError(
    `${where}: ${amount} does not fit one contribution, which is ${amountMin} to ${amountMax}. --sum-by splits larger sums; fewer --decimals make smaller amounts.`,
  )
}
