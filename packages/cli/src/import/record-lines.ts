/**
 * Records from lines: JSON if the first one is an object or a list, else text. Records cannot be changed, so a file that
 * mixes both is refused, and so is JSON that continues on the next line.
 */
import type { SubjectOptions, Value } from '@cipherlog/client'
import { UsageError } from '@cipherlog/common/exit-codes'
import { parseJson } from '@cipherlog/core'
import { beginsLikeJson, jsonOf } from '../arguments/arguments.ts'
import type { SourceRecord } from './import-run.ts'
import { emptyChain, nextChain } from './import-state.ts'
import { readLines } from './lines.ts'
import { keyOfRecord } from './record-key.ts'
import { chainWithSubjects, subjectOfRecord, type SubjectPlan } from './record-subject.ts'

export interface RecordForm extends SubjectPlan {
  /** Lines are text, even if they look like JSON. */
  readonly text?: boolean
  /** Fields that tell records apart. */
  readonly keyField?: readonly string[]
  readonly partition?: string
  readonly tag?: Readonly<Record<string, string>>
}

export interface ParsedLine extends SourceRecord {
  readonly value: Value
  readonly isJson: boolean
  readonly about: SubjectOptions
}

/**
 * Empty lines hold no record.
 * @param name - the name of the source, for errors.
 * @returns the records, in batches.
 * @throws UsageError on a line that cannot be sealed; CipherlogError `ERR_FILE` as readLines() does
 */
export async function* readRecords(
  chunks: AsyncIterable<Uint8Array | string>,
  name: string,
  { text: keepText = false, keyField, partition, tag, ...plan }: RecordForm,
): AsyncGenerator<ParsedLine[]> {
  let first: { readonly line: number; readonly isJson: boolean } | undefined
  let chain = chainWithSubjects(emptyChain, plan)
  // The same text in another partition or with other tags is another import.
  if ((partition ?? tag) !== undefined) chain = nextChain(chain, JSON.stringify([partition, tag]))
  for await (const lines of readLines(chunks, name)) {
    const records: ParsedLine[] = []
    try {
      for (const { number: line, text } of lines) {
        if (text.trim() === '') continue
        first ??= { line, isJson: !keepText && beginsLikeJson(text) }
        const { isJson } = first
        if (isJson) requireEnd(text, `${name}, line ${line}`)
        else if (!keepText) requireText(text, `${name}, line ${line}`, first.line)
        const value = (isJson ? jsonOf(text, true, `${name}, `, { line, column: 1 }) : text) as Value
        chain = nextChain(chain, text)
        const key = keyField && keyOfRecord(value, keyField, `${name}, line ${line}`)
        const about = subjectOfRecord(value, plan, `${name}, line ${line}`)
        records.push({
          number: line,
          location: `line ${line}`,
          value,
          text,
          size: text.length,
          chain,
          isJson,
          key,
          about,
        })
      }
    } finally {
      // Also yields the records that precede an invalid line.
      yield records
    }
  }
}

function requireEnd(text: string, where: string): void {
  if (!/[,[{:]\s*$/.test(text)) return
  throw new UsageError(
    `${where}: the JSON continues after this line. Put each record on one line, as \`jq -c .\` writes them, and a list's items as \`jq -c '.[]'\`.`,
  )
}

/** A comment or a title above JSON would make text of all records. */
function requireText(text: string, where: string, firstLine: number): void {
  if (!beginsLikeJson(text) || parseJson(text) === undefined) return
  throw new UsageError(
    `${where} is JSON, and line ${firstLine} is text. Remove lines that are not records, or give --text to seal each line as text.`,
  )
}
