/**
 * The text of a file that a person saved. Editors, Excel and PowerShell write UTF-8 with or without a byte order mark,
 * and UTF-16 with one. Everything else is refused with line and column: a guessed code page would change names
 * silently.
 */
import { plainBytes } from './bytes.ts'
import { CipherlogError } from './errors.ts'

export interface FileText {
  /** Without the byte order mark. */
  readonly text: string
  readonly encoding: 'utf-8' | 'utf-16le' | 'utf-16be'
  /** Whether a byte order mark preceded the text. */
  readonly marked: boolean
}

const marks = [
  { encoding: 'utf-8', mark: [0xef, 0xbb, 0xbf] },
  { encoding: 'utf-16le', mark: [0xff, 0xfe] },
  { encoding: 'utf-16be', mark: [0xfe, 0xff] },
] as const

/**
 * @returns the text, decoded as its byte order mark says, or as UTF-8 without one.
 * @throws {@link CipherlogError} `ERR_DECODE_VALUE`, with line and column, on bytes that are not of that encoding. The
 * message has no subject: the caller puts the name of the file before it.
 */
export function decodeFileText(bytes: Uint8Array): FileText {
  const marked = marks.find(({ mark }) => mark.every((byte, i) => bytes[i] === byte))
  const encoding = marked?.encoding ?? 'utf-8'
  const content = plainBytes(bytes).subarray(marked?.mark.length ?? 0)
  try {
    const text = new TextDecoder(encoding, { fatal: true, ignoreBOM: true }).decode(content)
    return { text, encoding, marked: marked !== undefined }
  } catch (cause) {
    if (!(cause instanceof TypeError)) throw cause
    const { line, column } = lineAndColumnOf(textBeforeFault(content, encoding))
    const name = encoding.toUpperCase().replace(/[LB]E$/, '')
    throw new CipherlogError(
      'ERR_DECODE_VALUE',
      `is not text in ${name} (line ${line}, column ${column}); save it as UTF-8.`,
      { cause, details: { line, column } },
    )
  }
}

/** A lenient decoder, such as Node's, puts U+FFFD in the place of bytes that are not UTF-8. */
export const hasLostBytes = (text: string): boolean => text.includes('\ufffd')

/** The line and column at which the text after `before` starts; both count from 1, columns in characters. */
export function lineAndColumnOf(before: string): { readonly line: number; readonly column: number } {
  let [line, column, previous] = [1, 1, '']
  for (const character of before) {
    if (character === '\r' || (character === '\n' && previous !== '\r')) line++
    column = character === '\r' || character === '\n' ? 1 : column + 1
    previous = character
  }
  return { line, column }
}

/**
 * Describes a syntax error in a TOML file.
 * @param error - an error of smol-toml. Its message also quotes the faulty line, which may hold other people's text.
 * @returns `is not valid TOML here: …`, for the position that the error names.
 */
export function tomlProblem(
  { message, line }: { readonly message: string; readonly line: number },
  text: string,
): string {
  const reason = /^Invalid TOML document: (.+)/.exec(message)?.[1] ?? 'unknown fault'
  const copied = text.split('\n')[line - 1]?.includes('\u00a0') === true
  const hint = copied ? '; the line holds a no-break space, copied perhaps: type a plain one' : ''
  return `is not valid TOML here: ${reason}${hint}`
}

/** The longest part that decodes. A streaming decoder tolerates a character that is cut off at the end. */
function textBeforeFault(content: Uint8Array, encoding: string): string {
  const decoded = (length: number): string | undefined => {
    try {
      return new TextDecoder(encoding, { fatal: true, ignoreBOM: true }).decode(content.subarray(0, length), {
        stream: true,
      })
    } catch {
      return undefined // It holds the fault.
    }
  }
  let [good, bad] = [0, content.length + 1]
  while (bad - good > 1) {
    const middle = Math.floor((good + bad) / 2)
    if (decoded(middle) === undefined) bad = middle
    else good = middle
  }
  return decoded(good)!
}

/** @deprecated Use {@link lineAndColumnOf}. */
export const placeOf = lineAndColumnOf
