/** Events as the CSV file of `cipherlog export`, in which no text runs as a formula. */
import { csvTable, exportedFields, isAdded, valueField } from '@cipherlog/client/fields/output'
import type { OpenedRecord } from '@cipherlog/client/verify/export'

/** Every row has a cell for each column, so events with names of their own would make the file grow quadratically. */
export const csvFieldsMax = 256
const linesPerPart = 1000

/**
 * An event whose fields would exceed the limit is written whole into `cipherlog.value`.
 * @param caveat - goes into every row, so that it outlasts a renamed file and copied rows.
 */
export function csvOf(records: readonly OpenedRecord[], caveat?: string): Blob {
  const [added, fields] = [new Set<string>(), new Set<string>()]
  const rows = records.map(({ position, logTime, partition, tags, value }) => {
    const described = { position, time: new Date(logTime).toISOString(), partition, tags }
    const flat = exportedFields(described, value)
    const fresh = Object.keys(flat).filter((name) => !isAdded(name) && !fields.has(name))
    const own =
      fields.size + fresh.length <= csvFieldsMax ? flat : { ...exportedFields(described, {}), [valueField]: value }
    const row = caveat === undefined ? own : { ...own, 'cipherlog.caveat': caveat }
    for (const name of Object.keys(row)) (isAdded(name) ? added : fields).add(name)
    return row
  })
  const { header, lineOf } = csvTable([...added, ...fields])
  const parts = [new Blob([header])]
  for (let at = 0; at < rows.length; at += linesPerPart)
    parts.push(new Blob(rows.slice(at, at + linesPerPart).map(lineOf)))
  return new Blob(parts)
}
