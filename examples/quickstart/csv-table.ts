/**
 * A table in CSV (RFC 4180) as people save it: separated by commas, semicolons or tabs, its columns in any order and
 * among others, a title above them, empty lines in between.
 */
import { CsvError, parse } from 'csv-parse/sync'
import { StepFailed } from './show.ts'

export interface TableRow<Column extends string> {
  /** Where the row starts in the file, from 1. */
  readonly line: number
  readonly fields: Readonly<Record<Column, string>>
}

const separators = [',', ';', '\t', '|'] as const
/** The number of lines that are searched for the header, because a report's title may come first. */
const headerLinesMax = 20

interface Row {
  readonly line: number
  readonly cells: readonly string[]
}

/**
 * @param columns - those that are needed; letter case and spaces in the file's names do not matter.
 * @param file - named in errors.
 * @throws StepFailed with the line, on a column that is missing or appears twice, and on unbalanced quotes.
 */
export function readTable<Column extends string>(
  text: string,
  columns: readonly Column[],
  file: string,
): TableRow<Column>[] {
  // Excel can be told the separator in a line of its own.
  const told = /^sep=(.)(?=\r|\n)/i.exec(text)?.[1]
  const known = (cells: readonly string[]): number =>
    columns.filter((name) => cells.map(plainName).includes(name)).length
  const begin = text.split(/\r\n|\r|\n/, headerLinesMax)
  const knownWith = (separator: string): number => Math.max(...begin.map((line) => known(line.split(separator))))
  const separator = told ?? separators.reduce((best, next) => (knownWith(next) > knownWith(best) ? next : best))

  const rows = parseRows(text, separator, file).slice(told === undefined ? 0 : 1)
  const candidates = rows.slice(0, headerLinesMax)
  const header = candidates.reduce<Row | undefined>(
    (best, next) => (best === undefined || known(next.cells) > known(best.cells) ? next : best),
    undefined,
  )
  if (header === undefined) throw new StepFailed(`${file} is empty; its first line names the columns ${columns.join()}`)
  const names = header.cells.map(plainName)
  for (const column of columns) {
    const problem = !names.includes(column)
      ? 'is missing'
      : names.indexOf(column) !== names.lastIndexOf(column)
        ? 'appears twice'
        : ''
    if (problem === '') continue
    const found = header.cells.map((name) => JSON.stringify(name)).join(', ')
    throw new StepFailed(`${file}:${header.line}: the column ${column} ${problem}; the columns are ${found}`)
  }
  return rows.slice(rows.indexOf(header) + 1).map(({ line, cells }) => {
    if (cells.slice(names.length).some((cell) => cell !== '')) {
      const hint = `put a field that holds ${JSON.stringify(separator)} in quotes`
      throw new StepFailed(`${file}:${line}: ${cells.length} columns, expected ${names.length}; ${hint}`)
    }
    const fields = columns.map((column) => {
      const cell = cells[names.indexOf(column)]
      if (cell === undefined) throw new StepFailed(`${file}:${line}: the column ${column} is missing in this line`)
      return [column, cell] as const
    })
    return { line, fields: Object.fromEntries(fields) as Record<Column, string> }
  })
}

/** `"Amount Cents"` → `amount_cents`. */
const plainName = (name: string): string =>
  name
    .replaceAll('"', ' ')
    .trim()
    .toLowerCase()
    .replaceAll(/[\s_-]+/g, '_')

function parseRows(text: string, separator: string, file: string): Row[] {
  const rows: Row[] = []
  // In quotes the parser counts \r\n as two lines.
  let [lastLine, surplus] = [0, 0]
  try {
    parse(text, {
      delimiter: separator,
      record_delimiter: ['\r\n', '\n', '\r'],
      relax_column_count: true,
      skip_empty_lines: true,
      skip_records_with_empty_values: true,
      trim: true,
      on_record: (cells: string[], { lines }) => {
        const text = cells.join('')
        const within = text.split(/[\r\n]/).length - 1
        rows.push({ line: lines - surplus - within, cells: cells.map((cell) => cell.trim()) })
        surplus += text.split('\r\n').length - 1
        lastLine = lines - surplus
        return null
      },
    })
    return rows
  } catch (error) {
    if (!(error instanceof CsvError)) throw error
    const unclosed = error.code === 'CSV_QUOTE_NOT_CLOSED'
    const lines = text.split(/\r\n|\r|\n/)
    // The unfinished row starts after the last complete row and any empty lines.
    const line = unclosed
      ? lines.findIndex((one, i) => i >= lastLine && one.trim() !== '') + 1
      : Number(error['lines']) - surplus
    const problem = unclosed
      ? 'a field begins with a quotation mark that nothing closes'
      : 'a quotation mark is inside a field'
    throw new StepFailed(
      `${file}:${line}: ${problem}; write the field in quotes, and double each quotation mark inside it`,
    )
  }
}
