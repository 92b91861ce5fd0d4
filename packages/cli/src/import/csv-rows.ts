/**
 * Reads a table in CSV (RFC 4180) that may be larger than memory, as people and spreadsheets save it: separated by commas,
 * semicolons or tabs, with a title above the names of its columns, and with empty rows and columns.
 *
 * Every field stays text, unless it stands for null. Spaces around a field are dropped unless it is in quotes.
 */
import { UsageError } from '@cipherlog/common/exit-codes'
import { FieldFinder, nameAmong } from '@cipherlog/value/fields'
import { withFormulas } from '@cipherlog/value/fields/output'
import { CsvError, parse } from 'csv-parse'
import { headerRowsMax, separatorOf } from './csv-separator.ts'

export interface CsvRow {
  /** Where the row begins, from 1. */
  readonly line: number
  readonly fields: Readonly<Record<string, string | null>>
  /** How the field of one of the columns is written. */
  readonly cellOf: (column: string) => WrittenCell
}

/** Quotes are noted only if some text stands for null, because that makes the parser slower. */
export interface WrittenCell {
  readonly text: string | undefined
  readonly isQuoted: boolean
  /** The name of its column is in quotes. */
  readonly isNameQuoted: boolean
}

interface Row {
  readonly line: number
  /** Undefined: nothing was exported for this field. */
  readonly cells: readonly (string | undefined)[]
  /** For each cell, whether it is in quotes. Empty if no text stands for null. */
  readonly quoted: readonly boolean[]
  /** No cell has more than spaces. */
  readonly isEmpty: boolean
}

/** The separator is detected from this many characters. */
const beginLength = 65536
/** Longer than any record that fits into a bundle. */
const rowBytesMax = 32 * 1024 * 1024

/**
 * @param pieces - the pieces of the text, without a byte order mark.
 * @param name - the name of the source, for errors.
 * @param needed - columns that must be there. They tell the row with the names from a title above it.
 * @param separator - by default it is detected from the text.
 * @param rowLengthMax - in UTF-16 units. The parser's own limit does not count separators, and keeps a cell for each.
 * @param nullTexts - stand for null outside of quotes. PostgreSQL and R put a real text of that spelling in quotes.
 * With the empty text among them, a row without values is a record, and not the padding of a spreadsheet.
 * @param onNote - is told of the first row that is left out although it could be a record.
 * @returns the rows, in batches.
 * @throws UsageError, with the line, if the text is not a table with a name for each column.
 */
export async function* csvRows(
  pieces: AsyncIterable<string>,
  name: string,
  needed: readonly string[],
  separator?: string,
  rowLengthMax: number = Infinity,
  nullTexts: readonly string[] = [],
  onNote?: (note: string) => void,
): AsyncGenerator<CsvRow[]> {
  let parser: RowParser | undefined
  let begin = ''
  let sinceRow = 0
  const keepsEmptyRows = nullTexts.includes('')
  const table = new Table(name, needed, nullTexts, onNote)
  const start = (): RowParser => {
    const told = toldSeparator.exec(begin)?.[1]
    const isExported = exported.test(begin)
    if (isExported) table.takeNamesAsTheyAre()
    const delimiter = separator ?? told ?? separatorOf(begin, name, needed)
    return new RowParser(name, { delimiter, firstLine: told === undefined ? 1 : 2, isExported, nullTexts })
  }
  for await (const piece of pieces) {
    if (parser === undefined) {
      begin += piece
      if (begin.length < beginLength) continue
      parser = start()
      yield table.rows(await parser.read(begin))
      continue
    }
    const rows = await parser.read(piece)
    sinceRow = rows.some((row) => keepsEmptyRows || !row.isEmpty) ? 0 : sinceRow + piece.length
    if (sinceRow > rowLengthMax) {
      throw new UsageError(
        `${name} has no end of a row within ${rowLengthMax} characters. Is a quotation mark missing, or is it the wrong file?`,
      )
    }
    yield table.rows(rows)
  }
  if (parser === undefined) {
    parser = start()
    yield table.rows(await parser.read(begin))
  }
  yield table.rows(await parser.end())
  table.requireHeader()
}

/** Excel can be told the separator in a line of its own. */
const toldSeparator = /^sep=(.)(?=\r|\n)/i

/** `cipherlog export` has written the table: records, whose own columns older versions may have put first, or sums. */
const exported = /^"?cipherlog\.|^[^\r\n]*,cipherlog\.position[,\r\n]|^cell,(?:unnamed,)?sum,count,position,time[,\r\n]/

/** The text as it was before the export. */
function exportedCell(cell: string, { quoting }: { readonly quoting: boolean }): string | undefined {
  return cell === '' && !quoting ? undefined : withFormulas(cell)
}

/** Many programs write tabs without quoting, so two stray quotation marks can join rows. With commas, real texts look like that. */
function looksLikeRows(cells: readonly (string | undefined)[]): boolean {
  const lines = cells.join('\t').match(/[^\r\n]+/g) ?? []
  return cells.length > 1 && lines.length > 1 && lines.every((line) => line.split('\t').length === cells.length)
}

interface Dialect {
  readonly delimiter: string
  readonly firstLine: number
  readonly isExported: boolean
  readonly nullTexts: readonly string[]
}

class RowParser {
  readonly #name: string
  readonly #parser: ReturnType<typeof parse>
  #rows: Row[] = []
  #surplus = 0
  #lastLine = 0

  constructor(name: string, { delimiter, firstLine, isExported, nullTexts }: Dialect) {
    const quoted: boolean[] = []
    const cast = (cell: string, field: { readonly quoting: boolean; readonly index: number }): string | undefined => {
      quoted[field.index] = field.quoting
      return isExported ? exportedCell(cell, field) : cell
    }
    this.#name = name
    this.#parser = parse({
      delimiter,
      from_line: firstLine,
      record_delimiter: ['\r\n', '\n', '\r'],
      relax_column_count: true,
      trim: true,
      max_record_size: rowBytesMax,
      ...(isExported || nullTexts.length > 0 ? { cast } : {}),
      on_record: (cells: string[], { lines }) => {
        // In quotes the parser counts \r\n as two lines.
        const text = cells.join('')
        const within = text.split(/[\r\n]/).length - 1
        const line = lines - this.#surplus - within
        if (within > 0 && delimiter === '\t' && looksLikeRows(cells)) {
          throw new UsageError(
            `${name}, line ${line}: a quotation mark joins ${within + 1} lines that each look like a row. Put a field with such a mark in quotes, and double the mark. If the lines are one record, save the table with commas.`,
          )
        }
        this.#rows.push({
          line,
          cells,
          quoted: quoted.splice(0),
          isEmpty: text.trim() === '',
        })
        this.#surplus += text.split('\r\n').length - 1
        this.#lastLine = lines - this.#surplus
        return null
      },
    })
    // The callbacks of write() and end() report the error.
    this.#parser.on('error', () => undefined).resume()
  }

  /** The rows that end in this piece. */
  read(piece: string): Promise<Row[]> {
    return this.#parsed((done) => void this.#parser.write(piece, done))
  }

  end(): Promise<Row[]> {
    return this.#parsed((done) => void this.#parser.end(done))
  }

  async #parsed(step: (done: (error?: Error | null) => void) => void): Promise<Row[]> {
    await new Promise<void>((resolve, reject) => {
      step((error) => (error ? reject(this.#problem(error)) : resolve()))
    })
    return this.#rows.splice(0)
  }

  #problem(error: Error): Error {
    if (!(error instanceof CsvError)) return error
    const isOpen = error.code === 'CSV_QUOTE_NOT_CLOSED' || error.code === 'CSV_MAX_RECORD_SIZE'
    const where = isOpen ? `behind line ${this.#lastLine}` : `line ${Number(error['lines']) - this.#surplus}`
    const says = isOpen
      ? 'a field begins with a quotation mark that nothing closes'
      : 'a quotation mark is inside a field'
    return new UsageError(
      `${this.#name}, ${where}: ${says}. Put the whole field in quotes, and double each quotation mark inside it.`,
    )
  }
}

interface Header {
  readonly line: number
  /** Undefined for a column without a name. */
  readonly names: readonly (string | undefined)[]
  /** The first column has got its name from {@link withRowLabels}. */
  readonly hasRowLabels?: true
}

/** pandas and R write the labels of rows into a first column without a name. */
function withRowLabels(header: Header): Header {
  const [first, ...others] = header.names
  if (first !== undefined || others.length === 0 || others.includes(undefined)) return header
  const taken = new FieldFinder(Object.fromEntries(others.map((other) => [other!, null])))
  let name = 'row'
  // Further underscores would not do, because a run of them matches a single one.
  for (let i = 1; taken.find([name]) !== undefined; i++) name = i === 1 ? 'row_' : `row_${i}`
  return { line: header.line, names: [name, ...others], hasRowLabels: true }
}

/** Gives each field the name of its column. */
class Table {
  readonly #name: string
  readonly #needed: readonly string[]
  readonly #nullTexts: readonly string[]
  readonly #onNote: ((note: string) => void) | undefined
  /** Rows above the names. */
  readonly #above: Header[] = []
  #header: Header | undefined
  readonly #columns = new Map<string, { readonly index: number; readonly isNameQuoted: boolean }>()
  readonly #lowerNames = new Set<string>()
  #takesAnyName = false
  #hasLeftOut = false
  #hasNamedLabels = false

  constructor(name: string, needed: readonly string[], nullTexts: readonly string[], onNote?: (note: string) => void) {
    this.#name = name
    this.#needed = needed
    this.#nullTexts = nullTexts
    this.#onNote = onNote
  }

  /** In an export, numbers and the empty text are names too. */
  takeNamesAsTheyAre(): void {
    this.#takesAnyName = true
  }

  rows(rows: readonly Row[]): CsvRow[] {
    return rows.flatMap((row) => {
      if (row.isEmpty && !this.#takesEmpty(row)) return []
      if (this.#header !== undefined)
        return [
          { line: row.line, fields: this.#fieldsOf(row, this.#header), cellOf: (name) => this.#cellOf(row, name) },
        ]
      const names = row.cells.map((cell) => (cell === '' && !this.#takesAnyName ? undefined : cell))
      const header = this.#takesAnyName ? { line: row.line, names } : withRowLabels({ line: row.line, names })
      if (this.#missing(header).length === 0) this.#header = this.#checked(header, row)
      else if (this.#above.push(header) === headerRowsMax) this.requireHeader()
      return []
    })
  }

  /** @throws UsageError if no row has had the names of the columns. */
  requireHeader(): void {
    if (this.#header !== undefined) return
    const [first] = this.#above
    if (first === undefined) throw new UsageError(`${this.#name} is empty. Its first line names the columns.`)
    throw new UsageError(
      `${this.#name}, line ${first.line} has no column ${this.#missing(first).join(', ')}; its columns are: ${first.names.join(', ')}. If these are not column names, put a line with the names of the columns above them.`,
    )
  }

  #takesEmpty({ line, cells }: Row): boolean {
    if (this.#header === undefined || cells.length < this.#header.names.length) return false
    if (this.#nullTexts.includes('')) return true
    if (!this.#hasLeftOut) {
      this.#onNote?.(
        `${this.#name}: rows without any value are left out, the first in line ${line}. An import into a namespace keeps them with --null ''.`,
      )
    }
    this.#hasLeftOut = true
    return false
  }

  #missing({ names }: Header): readonly string[] {
    const named = names.filter((name) => name !== undefined)
    return this.#needed.filter((column) => nameAmong(named, column) === undefined)
  }

  #cellOf({ cells, quoted }: Row, column: string): WrittenCell {
    const { index, isNameQuoted } = this.#columns.get(column)!
    return { text: cells[index], isQuoted: quoted[index] === true, isNameQuoted }
  }

  #checked(header: Header, { quoted }: Row): Header {
    const { line, names } = header
    for (const [index, name] of names.entries()) {
      if (name === undefined) continue
      if (this.#columns.has(name)) {
        throw new UsageError(
          `${this.#name}, line ${line}: the column ${JSON.stringify(name)} appears twice. Give each column a name of its own.`,
        )
      }
      if (index > 0 || header.hasRowLabels !== true) this.#lowerNames.add(name.toLowerCase())
      this.#columns.set(name, { index, isNameQuoted: quoted[index] === true })
    }
    const value = names.find((name = '') => isValue(name))
    if (value === undefined || this.#takesAnyName) return header
    throw new UsageError(
      `${this.#name}, line ${line}: ${JSON.stringify(value)} is not a column name. Put a line with the names of the columns above the first record.`,
    )
  }

  /** In any order or letter case. */
  #repeatsNames(cells: Row['cells']): boolean {
    const found = new Set<string>()
    for (const cell of cells) {
      // This also removes the byte order mark of a joined file.
      const text = cell?.trim().toLowerCase() ?? ''
      if (this.#lowerNames.has(text)) found.add(text)
      else if (text !== '') return false
    }
    return found.size > 0 && found.size === this.#lowerNames.size
  }

  #fieldsOf({ line, cells, quoted }: Row, { line: headerLine, names, hasRowLabels }: Header): CsvRow['fields'] {
    const where = `${this.#name}, line ${line}`
    if (this.#repeatsNames(cells)) {
      throw new UsageError(
        `${where} repeats the column names of line ${headerLine}, as if several files were joined. Import each file alone. If the line is a record, rename a column.`,
      )
    }
    const unnamed = cells.findIndex((cell = '', i) => cell !== '' && names[i] === undefined)
    if (unnamed !== -1) {
      throw new UsageError(
        `${where}: ${JSON.stringify(cells[unnamed])} is in column ${unnamed + 1}, which has no name in line ${headerLine}. Name the column, put a field that holds a separator in quotes, or remove a title above the names.${unnamed === names.length ? ' In R, give write.table the option col.names = NA.' : ''}`,
      )
    }
    const missing = names.findIndex((name, i) => name !== undefined && i >= cells.length)
    if (missing !== -1) {
      throw new UsageError(
        `${where} ends before the column ${JSON.stringify(names[missing])}. Is the file complete? Remove lines that are not records.`,
      )
    }
    const isNull = (i: number): boolean => quoted[i] === false && this.#nullTexts.includes(cells[i] ?? '')
    const fields = names.map((name, i) => [name, isNull(i) ? null : cells[i]] as const)
    // An empty first column is only the margin of a spreadsheet.
    if (hasRowLabels && cells[0] === '') fields.shift()
    else if (hasRowLabels && !this.#hasNamedLabels) {
      this.#hasNamedLabels = true
      this.#onNote?.(
        `${this.#name}: the first column has no name in line ${headerLine}, and is stored as ${JSON.stringify(names[0])}. If that line is a title, remove it.`,
      )
    }
    return Object.fromEntries(
      fields.filter((field): field is [string, string | null] => field[0] !== undefined && field[1] !== undefined),
    )
  }
}

/** Numbers and times are not column names, except for years. */
const isValue = (cell: string): boolean =>
  (/^[-+]?\d+(?:[.,]\d+)*$/.test(cell) && !/^(?:19|20)\d\d$/.test(cell)) || /^\d{4}-\d\d-\d\d[T ]\d\d:/.test(cell)
