/** Events as the CSV file of `cipherlog export`, in which no text runs as a formula. */
import { csvTable, exportedFields, isAdded, valueField } from '@cipherlog/value/fields/output'
import type { OpenedRecord } from '@cipherlog/verify/export/verify-export'

/** Every row has a cell for each column, so events with names of their own would make the file grow quadratically. */
export const csvFieldsMax = 256
const linesPerPart = 1000

/**
 * An event whose fields would exceed the limit is written whole into `cipherlog.value`.
 * @param caveat - goes into every row, so that it outlasts a renamed file and copied rows.
 * @param areWrites - the records are of a history or a person, so each row also says where it belongs and what it does.
 */
export function csvOf(records: readonly OpenedRecord[], caveat?: string, areWrites = false): Blob {
  const [added, fields] = [new Set<string>(), new Set<string>()]
  const rows = records.map(({ position, logTime, namespace, op, name, partition, tags, by, reason, value }) => {
    const described = {
      position,
      time: new Date(logTime).toISOString(),
      by,
      reason,
      partition,
      tags,
      ...(name !== undefined && { name }),
    }
    const flat = exportedFields(described, value)
    const fresh = Object.keys(flat).filter((field) => !isAdded(field) && !fields.has(field))
    const own =
      fields.size + fresh.length <= csvFieldsMax ? flat : { ...exportedFields(described, {}), [valueField]: value }
    const further = Object.entries({ ...(areWrites && { namespace, op }), caveat }).flatMap(([field, text]) =>
      text === undefined ? [] : [[`cipherlog.${field}`, text] as const],
    )
    const row = { ...own, ...Object.fromEntries(further) }
    for (const field of Object.keys(row)) (isAdded(field) ? added : fields).add(field)
    return row
  })
  const { header, lineOf } = csvTable([...added, ...fields])
  const parts = [new Blob([header])]
  for (let at = 0; at < rows.length; at += linesPerPart)
    parts.push(new Blob(rows.slice(at, at + linesPerPart).map(lineOf)))
  return new Blob(parts)
}
