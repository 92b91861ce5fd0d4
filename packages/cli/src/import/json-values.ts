/**
 * Finds the records in JSON that may be larger than memory: values one after the other (JSON Lines, also indented), the
 * items of a list, or the items of the one list of records in an object, such as CloudTrail's `Records`.
 *
 * It only finds where a record begins and ends. Whether that text is JSON is checked when it is parsed.
 */
import type { TextPosition } from '@cipherlog/common/exact-json'
import { UsageError } from '@cipherlog/common/exit-codes'
import { CipherlogError, parseJson } from '@cipherlog/core'

export interface JsonText {
  readonly text: string
  /** Where it begins. */
  readonly begin: TextPosition
}

/** In UTF-16 units; twice as long as any record that fits into a bundle. */
const recordLengthDefault = 16 * 1024 * 1024

/** Number of brackets around each record. */
const depths = { values: 0, list: 1, object: 2 } as const

/**
 * @param pieces - the pieces of the text.
 * @param name - the name of the source, for errors.
 * @param form - `lines`: each object is a record, even if it holds a list of records. `unknown`: the same, but one object alone that
 *   holds a list of records is refused, because it may be meant either way.
 * @param onNote - receives notes about content of the source that is not a record.
 * @param recordLengthMax - in UTF-16 units. A parsed record can take thirty times as many bytes.
 * @returns the records, in batches.
 * @throws UsageError, CipherlogError `ERR_FILE` if it cannot be taken apart.
 */
export async function* jsonValues(
  pieces: AsyncIterable<string>,
  name: string,
  form: 'lines' | 'document' | 'unknown',
  onNote?: (note: string) => void,
  recordLengthMax: number = recordLengthDefault,
): AsyncGenerator<JsonText[]> {
  let finder: ValueFinder | undefined
  // One object alone may hold the records. So it is kept until another value follows, or until it is too long for a record.
  const first = new ValueFinder(depths.values, name, recordLengthMax)
  const kept: string[] = []
  let [length, found] = [0, 0]
  for await (const piece of pieces) {
    if (finder !== undefined) {
      yield finder.find(piece)
      continue
    }
    kept.push(piece)
    length += piece.length
    found += first.find(piece).length
    const depth = depthOf(first, form, { found, isLong: length > recordLengthMax / 2 })
    if (depth === undefined) continue
    if (depth === depths.object)
      onNote?.(`${name}: the items of its list are the records. Any field beside the list is left out.`)
    finder = new ValueFinder(depth, name, recordLengthMax)
    for (const part of kept.splice(0)) yield finder.find(part)
  }
  if (finder === undefined) {
    const text = kept.join('')
    finder = new ValueFinder(
      holdsRecords(text, name, form, onNote) ? depths.object : depths.values,
      name,
      recordLengthMax,
    )
    yield finder.find(text)
  }
  yield finder.end()
}

/** Undefined as long as it cannot be known. */
function depthOf(
  { opening, isWithin }: ValueFinder,
  form: 'lines' | 'document' | 'unknown',
  { found, isLong }: { readonly found: number; readonly isLong: boolean },
): number | undefined {
  if (opening === undefined) return undefined
  // Also in a file that is named `.jsonl`.
  if (opening === '[') return depths.list
  if (form === 'lines' || opening !== '{') return depths.values
  if (found > 1 || (found === 1 && isWithin)) return depths.values
  return isLong ? depths.object : undefined
}

/** Whether the only value of a text is an object around a list of records. */
function holdsRecords(
  text: string,
  name: string,
  form: 'document' | 'unknown' | 'lines',
  onNote?: (note: string) => void,
): boolean {
  // A fault is reported when the record is parsed.
  const value = parseJson(text)
  if (typeof value !== 'object' || value === null) return false
  const lists = Object.entries(value).filter(
    ([, inner], _i, all) => Array.isArray(inner) && (inner.length === 0 ? all.length === 1 : isObject(inner[0])),
  )
  if (lists.length === 0) return false
  const names = lists.map(([list]) => JSON.stringify(list)).join(' and ')
  if (lists.length > 1) throw severalLists(name, names)
  if (form !== 'document') {
    throw new UsageError(
      `${name} is one object with the list ${names}. Give --format json if each item of the list is a record, or --format jsonl if the object is one.`,
    )
  }
  const others = Object.keys(value).filter((field) => field !== lists[0]![0])
  if (others.length > 0) {
    onNote?.(
      `${name}: the items of the list ${names} are the records, and these fields are left out: ${others.map((field) => JSON.stringify(field)).join(', ')}. With --format jsonl the whole object is one record.`,
    )
  }
  return true
}

const isObject = (value: unknown): boolean => typeof value === 'object' && value !== null && !Array.isArray(value)

function severalLists(name: string, names: string): UsageError {
  return new UsageError(
    `${name} holds several lists of records${names === '' ? '' : `, ${names}`}. Extract one of them, such as with \`jq -c '.Records[]'\`; or give --format jsonl if the object is one record.`,
  )
}

class ValueFinder {
  readonly #recordDepth: number
  readonly #name: string
  readonly #lengthMax: number
  /** Brackets that are open. */
  #depth = 0
  #inText = false
  #isEscaped = false
  /** The list or object around the records is closed. */
  #isOver = false
  /** Counts the fields of an object; the current one; the one whose items are the records. */
  #field = { number: 0, isList: false, ofRecords: undefined as number | undefined }
  /** The first character of the first record. */
  opening: string | undefined
  /** The start of the record that is being read. */
  #begin: TextPosition | undefined
  #parts: string[] = []
  #length = 0
  /** The position of the current character. */
  #position = { line: 1, column: 0 }
  #last = ''

  constructor(recordDepth: number, name: string, lengthMax: number) {
    this.#lengthMax = lengthMax
    this.#recordDepth = recordDepth
    this.#name = name
  }

  /** Whether a record has begun and not ended. */
  get isWithin(): boolean {
    return this.#begin !== undefined
  }

  /** Records that end in this piece. */
  find(piece: string): JsonText[] {
    const records: JsonText[] = []
    let start = 0
    const finish = (end: number): void => {
      records.push({ text: this.#parts.join('') + piece.slice(start, end), begin: this.#begin! })
      this.#begin = undefined
      this.#parts = []
      this.#length = 0
    }
    for (let i = 0; i < piece.length; i++) {
      const character = piece[i]!
      this.#count(character)
      if (this.#inText) {
        // A line break in a text is a fault. The next record begins after it.
        this.#inText = (character !== '"' || this.#isEscaped) && character !== '\n' && character !== '\r'
        this.#isEscaped = character === '\\' && !this.#isEscaped
        continue
      }
      const isAtRecord = this.#depth === this.#recordDepth
      if (isAtRecord && this.isWithin && this.#isBetween(character)) finish(i)
      if (isAtRecord && !this.isWithin && this.#begins(character)) {
        this.#begin = { ...this.#position }
        this.opening ??= character
        start = i
      }
      if (character === '"') this.#inText = true
      else if (character === '[' || character === '{') this.#open(character)
      else if (character === ']' || character === '}') {
        this.#depth = Math.max(0, this.#depth - 1)
        this.#isOver = this.#depth === 0 && this.#recordDepth > 0
        if (this.#depth === this.#recordDepth && this.isWithin) finish(i + 1)
      }
    }
    if (this.isWithin) this.#keep(piece.slice(start))
    return records
  }

  /** The last record, which nothing has ended. @throws CipherlogError `ERR_FILE` if the list around the records is not closed. */
  end(): JsonText[] {
    if (this.#recordDepth > 0 && !this.#isOver) {
      const { line } = this.#position
      throw new CipherlogError(
        'ERR_FILE',
        `${this.#name}, line ${line}: the file ends before its JSON does. Is it complete?`,
        { details: { line } },
      )
    }
    return this.#begin === undefined ? [] : [{ text: this.#parts.join(''), begin: this.#begin }]
  }

  #isBetween(character: string): boolean {
    return /\s/.test(character) || (this.#recordDepth > 0 && /[,\]}]/.test(character))
  }

  #begins(character: string): boolean {
    if (this.#isBetween(character)) return false
    if (this.#recordDepth < depths.object) return true
    const field = this.#field
    if (field.ofRecords === field.number) return true
    if (!field.isList || character !== '{') return false
    field.ofRecords ??= field.number
    if (field.ofRecords !== field.number) throw severalLists(this.#name, '')
    return true
  }

  #open(bracket: string): void {
    if (this.#isOver) {
      throw new UsageError(
        `${this.#name}, line ${this.#position.line}: more JSON follows the first list. Put all records into one list, or each on a line of its own.`,
      )
    }
    this.#depth++
    if (this.#recordDepth === depths.object && this.#depth === depths.object) {
      this.#field.number++
      this.#field.isList = bracket === '['
    }
  }

  #keep(part: string): void {
    this.#parts.push(part)
    this.#length += part.length
    if (this.#length <= this.#lengthMax) return
    const { line } = this.#begin!
    throw new CipherlogError(
      'ERR_FILE',
      `${this.#name}, line ${line}: the record that begins here is longer than ${this.#lengthMax} characters. Is a bracket missing?`,
      { details: { line } },
    )
  }

  #count(character: string): void {
    if (character === '\r' || (character === '\n' && this.#last !== '\r')) {
      this.#position.line++
      this.#position.column = 0
    } else if (character !== '\n') this.#position.column++
    this.#last = character
  }
}
