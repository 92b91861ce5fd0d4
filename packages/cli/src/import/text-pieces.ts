/**
 * Decodes a file or standard input, which may be larger than memory, piece by piece: UTF-8, or UTF-16 with a byte order
 * mark. A guessed code page would change names silently, so everything else is refused with its line.
 */
import { CipherlogError, decodeFileText, lineAndColumnOf } from '@cipherlog/core'
import { inUtf8 } from './lines.ts'

/** Common binary formats that are given by mistake, by their first bytes. */
const otherFiles = [
  { begin: [0x1f, 0x8b], says: 'is compressed; unpack it with `gunzip`' },
  { begin: [0x50, 0x4b, 0x03, 0x04], says: 'is a workbook or an archive; save the table as "CSV UTF-8", or unpack it' },
  { begin: [0xd0, 0xcf, 0x11, 0xe0], says: 'is an Excel workbook; save the table as "CSV UTF-8"' },
] as const

/**
 * The text without its byte order mark.
 * @param name - the name of the source, for errors.
 * @throws CipherlogError `ERR_FILE`, with the line, if it is in another encoding.
 */
export async function* textPieces(chunks: AsyncIterable<Uint8Array | string>, name: string): AsyncGenerator<string> {
  let rest: Uint8Array = new Uint8Array(0)
  let [lines, isFirst] = [0, true]
  const decode = (bytes: Uint8Array): string => {
    try {
      const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: !isFirst }).decode(bytes)
      isFirst = false
      lines += lineAndColumnOf(text).line - 1
      return text
    } catch (cause) {
      throw notText(bytes, name, lines, cause)
    }
  }
  for await (const chunk of inUtf8(chunks, name)) {
    const bytes = rest.length === 0 ? chunk : Buffer.concat([rest, chunk])
    if (isFirst) requireText(bytes, name)
    const end = bytes.length - cutOff(bytes)
    rest = bytes.subarray(end)
    if (end > 0) yield decode(bytes.subarray(0, end))
  }
  if (rest.length > 0) yield decode(rest)
}

function requireText(bytes: Uint8Array, name: string): void {
  const other = otherFiles.find(({ begin }) => begin.every((byte, i) => bytes[i] === byte))
  if (other !== undefined) throw new CipherlogError('ERR_FILE', `${name} ${other.says}.`)
  // Every second byte of Latin text in UTF-16 is 0.
  if (bytes[0] === 0 || bytes[1] === 0)
    throw new CipherlogError('ERR_FILE', `${name} is in UTF-16 without a byte order mark; save it as UTF-8.`)
}

/** Number of bytes at the end that begin a character and do not complete it. */
function cutOff(bytes: Uint8Array): number {
  for (let count = 1; count <= Math.min(3, bytes.length); count++) {
    const byte = bytes[bytes.length - count]!
    const isLead = byte >= 0xc0
    if (isLead) return count < (byte >= 0xf0 ? 4 : byte >= 0xe0 ? 3 : 2) ? count : 0
    if (byte < 0x80) return 0
  }
  return 0
}

function notText(bytes: Uint8Array, name: string, linesBefore: number, cause: unknown): CipherlogError {
  let position = { line: 1, column: 1 }
  try {
    decodeFileText(bytes)
  } catch (error) {
    position = (error as CipherlogError).details as unknown as typeof position
  }
  const line = linesBefore + position.line
  return new CipherlogError(
    'ERR_FILE',
    `${name}, line ${line}: this is not UTF-8 text, perhaps because Excel saved it as "CSV". Save it as "CSV UTF-8", or convert it: iconv -f windows-1252 -t utf-8`,
    { cause, details: { line } },
  )
}
