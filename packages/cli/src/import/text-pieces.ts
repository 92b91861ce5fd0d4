/**
 * Decodes a file or standard input, which may be larger than memory, piece by piece: UTF-8, or UTF-16 with a byte order
 * mark. A guessed code page would change names silently, so everything else is refused with its line.
 */
import type { Hash } from 'node:crypto'
import { CipherlogError, fileTextDecoder } from '@cipherlog/core'

/** Common formats that are given by mistake, by their first bytes. */
const otherFiles = [
  { begin: [0x1f, 0x8b], says: 'is compressed; unpack it with `gunzip`' },
  { begin: [0x50, 0x4b, 0x03, 0x04], says: 'is a workbook or an archive; save the table as "CSV UTF-8", or unpack it' },
  { begin: [0xd0, 0xcf, 0x11, 0xe0], says: 'is an Excel workbook; save the table as "CSV UTF-8"' },
  { begin: [0xff, 0xfe, 0x00, 0x00], says: 'is in UTF-32; save it as UTF-8' },
] as const

const [lineFeed, carriageReturn] = [0x0a, 0x0d]

/** Passes the bytes on, and adds them to a hash. A second reading of the file could find other bytes. */
export async function* hashed(chunks: AsyncIterable<Uint8Array>, hash: Hash): AsyncGenerator<Uint8Array> {
  for await (const chunk of chunks) {
    hash.update(chunk)
    yield chunk
  }
}

/**
 * The text without its byte order mark.
 * @param name - the name of the source, for errors.
 * @throws CipherlogError `ERR_FILE`, with the line, if it is in another encoding. The lines before it are returned first.
 */
export async function* textPieces(chunks: AsyncIterable<Uint8Array | string>, name: string): AsyncGenerator<string> {
  let decoder: ReturnType<typeof fileTextDecoder> | undefined
  let [line, last] = [1, '']
  for await (const bytes of withWholeMark(chunks)) {
    if (decoder === undefined) requireText(bytes, name)
    decoder ??= fileTextDecoder(bytes)
    let [text, fault]: [string, unknown] = ['', undefined]
    try {
      // A decoder does not say where it failed, so it gets one line at a time.
      for (const part of linesIn(bytes)) text += decoder.decode(part, { stream: part.length > 0 })
    } catch (cause) {
      fault = cause
    }
    // A file that had a mark before it was converted to UTF-16 has two.
    if (last === '' && decoder.encoding !== 'utf-8') text = text.replace(/^\ufeff/, '')
    line += (text.match(/\r\n?|\n/g)?.length ?? 0) - (last === '\r' && text.startsWith('\n') ? 1 : 0)
    last = text.at(-1) ?? last
    if (text !== '') yield text
    if (fault !== undefined) throw notText(name, line, decoder.encoding, fault)
  }
}

/** The first chunk has the two bytes that decide the encoding. Only the last chunk is empty. */
async function* withWholeMark(chunks: AsyncIterable<Uint8Array | string>): AsyncGenerator<Uint8Array> {
  let begin: Buffer | undefined = Buffer.alloc(0)
  for await (const chunk of chunks) {
    const bytes: Buffer = Buffer.concat([begin ?? Buffer.alloc(0), Buffer.from(chunk as Uint8Array)])
    begin = begin !== undefined && bytes.length < 2 ? bytes : undefined
    if (begin === undefined && bytes.length > 0) yield bytes
  }
  if (begin?.length === 1) yield begin
  yield new Uint8Array(0)
}

/** Cuts after each byte that can end a line. An empty chunk stays one empty part, which ends the decoder's stream. */
function* linesIn(bytes: Uint8Array): Generator<Uint8Array> {
  let from = 0
  for (let at = 0; at < bytes.length - 1; at++) {
    if (bytes[at] !== lineFeed && bytes[at] !== carriageReturn) continue
    yield bytes.subarray(from, at + 1)
    from = at + 1
  }
  yield bytes.subarray(from)
}

function requireText(bytes: Uint8Array, name: string): void {
  const other = otherFiles.find(({ begin }) => begin.every((byte, i) => bytes[i] === byte))
  if (other !== undefined) throw new CipherlogError('ERR_FILE', `${name} ${other.says}.`)
  // Every second byte of Latin text in UTF-16 is 0.
  if (bytes[0] === 0 || bytes[1] === 0)
    throw new CipherlogError('ERR_FILE', `${name} is in UTF-16 without a byte order mark; save it as UTF-8.`)
}

function notText(name: string, line: number, encoding: string, cause: unknown): CipherlogError {
  if (encoding !== 'utf-8')
    return new CipherlogError('ERR_FILE', `${name} is not text in UTF-16; save it as UTF-8.`, { cause })
  return new CipherlogError(
    'ERR_FILE',
    `${name}, line ${line}: this is not UTF-8 text. Save it as UTF-8, which Excel calls "CSV UTF-8", or convert it: iconv -f windows-1252 -t utf-8`,
    { cause, details: { line } },
  )
}
