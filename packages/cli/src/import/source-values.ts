/** The records of a file or of standard input, in CSV, JSON Lines or JSON. */
import type { Value } from '@cipherlog/client'
import { parseExactJson, syntaxProblem, type TextPosition } from '@cipherlog/common/exact-json'
import { UsageError } from '@cipherlog/common/exit-codes'
import { csvRows, type CsvRow } from './csv-rows.ts'
import { jsonValues } from './json-values.ts'
import { textPieces } from './text-pieces.ts'

export const sourceFormats = ['csv', 'jsonl', 'json'] as const
export type SourceFormat = (typeof sourceFormats)[number]

export interface SourceValue {
  readonly value: Value
  /** The text in the source; equal texts are equal records. */
  readonly text: string
  /** Where it begins, such as `line 7`. */
  readonly location: string
  /** Only in a table. */
  readonly cellOf?: CsvRow['cellOf']
}

const formatsOfFiles: Readonly<Record<string, SourceFormat>> = {
  csv: 'csv',
  tsv: 'csv',
  tab: 'csv',
  jsonl: 'jsonl',
  ndjson: 'jsonl',
  json: 'json',
}

export interface SourceOptions {
  readonly format?: SourceFormat | undefined
  /** Separates the fields of a table. It implies the format `csv`. */
  readonly separator?: string | undefined
  /** In a table, a field with one of these texts is null, unless it is in quotes. */
  readonly nullTexts?: readonly string[] | undefined
  /** The caller applies those texts to all fields that it uses, also in JSON. */
  readonly appliesNulls?: boolean | undefined
  /** Columns that a table must have. */
  readonly columns: readonly string[]
  /** Receives notes about content of the source that is not a record. */
  readonly onNote?: ((note: string) => void) | undefined
  /** A lower limit than that of a value, in UTF-16 units. It is checked after each piece of the source, before a record is parsed. */
  readonly recordLengthMax?: number | undefined
}

/** The format that a file's extension implies, if any. */
export function formatOfFile(name: string): SourceFormat | undefined {
  return formatsOfFiles[/\.(\w+)$/.exec(name)?.[1]?.toLowerCase() ?? '']
}

/**
 * @param name - the name of the source. The format is `format`, else that of its extension, else detected.
 * @returns the records, in batches.
 * @throws UsageError, CipherlogError `ERR_FILE`, with the line, if the text is not in that format.
 */
export async function* sourceValues(
  chunks: AsyncIterable<Uint8Array | string>,
  name: string,
  { format, separator, columns, onNote, recordLengthMax, nullTexts, appliesNulls }: SourceOptions,
): AsyncGenerator<SourceValue[]> {
  const known = format ?? (separator === undefined ? formatOfFile(name) : 'csv')
  const { opening, pieces } = await withOpening(textPieces(chunks, name), name, recordLengthMax)
  // JSON is often saved as `.json`, one record a line. jsonValues() takes both.
  if (known === 'csv' || (known === undefined && !/[[{]/.test(opening))) {
    for await (const rows of csvRows(pieces, name, columns, separator, recordLengthMax, nullTexts, onNote)) {
      yield rows.map(({ line, fields, cellOf }) => ({
        value: fields,
        text: JSON.stringify(Object.entries(fields)),
        location: `line ${line}`,
        cellOf,
      }))
    }
    return
  }
  if (nullTexts !== undefined && appliesNulls !== true)
    onNote?.('In JSON, --null applies only to the fields of --number-field and --date-field.')
  const form = known === 'jsonl' ? 'lines' : known === 'json' ? 'document' : 'unknown'
  for await (const values of jsonValues(pieces, name, form, onNote, recordLengthMax)) {
    yield values.map(({ text, begin }) => ({
      value: valueOf(text, name, begin),
      text,
      location: `line ${begin.line}`,
    }))
  }
}

function valueOf(text: string, name: string, begin: TextPosition): Value {
  const value = parseExactJson(text, `${name}, `, begin)
  if (value === undefined) throw new UsageError(`${name}, ${syntaxProblem(text, begin)}.`)
  return value as Value
}

/** The first character that is not a space, and the whole text. */
async function withOpening(
  text: AsyncGenerator<string>,
  name: string,
  lengthMax = Infinity,
): Promise<{ readonly opening: string; readonly pieces: AsyncGenerator<string> }> {
  const read: string[] = []
  let [opening, length] = ['', 0]
  while (opening === '') {
    const { value, done } = await text.next()
    if (done === true) break
    read.push(value)
    opening = value.trimStart().slice(0, 1)
    if (opening === '' && (length += value.length) > lengthMax) {
      throw new UsageError(`${name} begins with more than ${lengthMax} spaces and line breaks. Is it the right file?`)
    }
  }
  async function* pieces(): AsyncGenerator<string> {
    yield* read
    yield* text
  }
  return { opening, pieces: pieces() }
}
