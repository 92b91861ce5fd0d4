/** `cipherlog append NS --lines FILE|-`: one record a line. */
import type { Context } from '../../context.ts'
import { runImport } from '../../import/import-run.ts'
import { readRecords, type RecordForm } from '../../import/record-lines.ts'
import { checkSubjectPlan } from '../../import/record-subject.ts'

export interface LinesOptions extends RecordForm {
  /** A file, or `-` for standard input. */
  readonly lines: string
  /** The first line to take. */
  readonly fromLine?: number
}

export async function appendLines(context: Context, namespace: string, options: LinesOptions): Promise<void> {
  const { output } = context
  checkSubjectPlan(options)
  let isJson = false
  const { written, duplicates, last } = await runImport(context, {
    ...{ namespace, source: options.lines, unit: 'line', first: options.fromLine },
    read: (chunks, name) => readRecords(chunks, name, options),
    write: (log, record, keyed) => {
      isJson = record.isJson
      return log.log(namespace).append(record.value, { ...keyed, ...record.about })
    },
  })
  output.result(
    { records: written, duplicates, last },
    `${written} records applied${last === undefined ? '' : `, the last at ${last}`}`,
  )
  if (duplicates > 0) output.note(`${duplicates} were on the log before; nothing was changed for them.`)
  if (written > 0) output.note(`Sealed as ${isJson ? 'JSON' : 'text'}, one record a line.`)
}
