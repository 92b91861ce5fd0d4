/**
 * The text of a file that a person saved. Editors, Excel and PowerShell write UTF-8 with or without a byte order mark,
 * and UTF-16 with one. Everything else is refused, because a guessed code page would change names silently.
 */
import { getBOMEncoding } from '@exodus/bytes/encoding-lite.js'
import { CipherlogError } from './errors.ts'

export interface FileText {
  /** Without the byte order mark. */
  readonly text: string
  readonly encoding: 'utf-8' | 'utf-16le' | 'utf-16be'
  /** Whether a byte order mark preceded the text. */
  readonly marked: boolean
}

/**
 * The decoder for a person's file. It drops the byte order mark.
 * @param begin - the file, or at least its first two bytes.
 * @param fatal - whether bytes of another encoding throw a TypeError. Otherwise they become U+FFFD.
 */
export function fileTextDecoder(begin: Uint8Array, fatal = true): InstanceType<typeof TextDecoder> {
  return new TextDecoder(getBOMEncoding(begin) ?? 'utf-8', { fatal })
}

/**
 * @returns the text, decoded as its byte order mark says, or as UTF-8 without one.
 * @throws {@link CipherlogError} `ERR_DECODE_VALUE` on bytes that are not of that encoding. The message has no subject:
 * the caller puts the name of the file before it.
 */
export function decodeFileText(bytes: Uint8Array): FileText {
  const decoder = fileTextDecoder(bytes)
  const encoding = decoder.encoding as FileText['encoding']
  try {
    return { text: decoder.decode(bytes), encoding, marked: getBOMEncoding(bytes) !== null }
  } catch (cause) {
    if (!(cause instanceof TypeError)) throw cause
    const name = encoding === 'utf-8' ? 'UTF-8' : 'UTF-16'
    throw new CipherlogError('ERR_DECODE_VALUE', `is not text in ${name}; save it as UTF-8.`, { cause })
  }
}

/** The text of a file in which only ASCII has a meaning, such as PEM. Its comments may be in any code page. */
export const decodeAsciiFile = (bytes: Uint8Array): string => fileTextDecoder(bytes, false).decode(bytes)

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
