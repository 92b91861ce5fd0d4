/**
 * Reads lines of a file or of standard input, which may be larger than memory. They are in UTF-8, or in UTF-16 with a
 * byte order mark. A line ends with a line feed, with or without a carriage return.
 */
import { CipherlogError } from '@cipherlog/core'

export interface Line {
  /** From 1; empty lines count. */
  readonly number: number
  readonly text: string
}

/** Longer than any record that fits into a bundle. */
const lineBytesMax = 32 * 1024 * 1024

const lineFeed = 0x0a

/**
 * @param name - the name of the source, for errors.
 * @returns lines in the groups in which they were read.
 * @throws CipherlogError `ERR_FILE`, with the line, if it is not text or too long.
 */
export async function* readLines(chunks: AsyncIterable<Uint8Array | string>, name: string): AsyncGenerator<Line[]> {
  let number = 0
  let parts: Uint8Array[] = []
  let size = 0
  const failed = (problem: string, cause?: unknown): CipherlogError =>
    new CipherlogError('ERR_FILE', `${name}, line ${number}: ${problem}.`, { cause, details: { line: number } })
  const end = (): Line => {
    const bytes = Buffer.concat(parts)
    parts = []
    size = 0
    try {
      // The decoder would remove a byte order mark anywhere. Only the first line may have one.
      const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: number > 1 }).decode(bytes)
      return { number, text: text.endsWith('\r') ? text.slice(0, -1) : text }
    } catch (cause) {
      throw failed('it is not text in UTF-8; save the file as UTF-8', cause)
    }
  }
  for await (const chunk of inUtf8(chunks, name)) {
    const lines: Line[] = []
    try {
      for (let from = 0; from < chunk.length;) {
        if (size === 0) number++
        const at = chunk.indexOf(lineFeed, from)
        const part = chunk.subarray(from, at === -1 ? chunk.length : at)
        size += part.length + 1
        if (size > lineBytesMax) throw failed(`it is longer than ${lineBytesMax} bytes`)
        parts.push(part)
        from += part.length + 1
        if (at !== -1) lines.push(end())
      }
    } finally {
      // Lines before a fault are returned too.
      if (lines.length > 0) yield lines
    }
  }
  if (size > 0) yield [end()]
}

/** Converts marked UTF-16 to UTF-8. Other input passes unchanged. @throws CipherlogError `ERR_FILE` */
export async function* inUtf8(chunks: AsyncIterable<Uint8Array | string>, name: string): AsyncGenerator<Buffer> {
  let begin: Buffer | undefined = Buffer.alloc(0)
  let decoder: TextDecoder | undefined
  const converted = (bytes?: Buffer): Buffer => {
    if (decoder === undefined) return bytes ?? Buffer.alloc(0)
    try {
      return Buffer.from(bytes === undefined ? decoder.decode() : decoder.decode(bytes, { stream: true }))
    } catch (cause) {
      throw new CipherlogError('ERR_FILE', `${name} is not text in UTF-16; save it as UTF-8.`, { cause })
    }
  }
  for await (const chunk of chunks) {
    const bytes = Buffer.from(chunk as Uint8Array)
    if (begin === undefined) {
      yield converted(bytes)
      continue
    }
    begin = Buffer.concat([begin, bytes])
    if (begin.length < 2) continue
    const mark = begin.readUInt16BE()
    if (mark === 0xfffe || mark === 0xfeff) {
      decoder = new TextDecoder(mark === 0xfffe ? 'utf-16le' : 'utf-16be', { fatal: true })
    }
    yield converted(begin)
    begin = undefined
  }
  yield begin ?? converted()
}
