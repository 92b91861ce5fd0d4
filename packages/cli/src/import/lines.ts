/**
 * Reads lines of a file or of standard input, which may be larger than memory. They are in UTF-8, or in UTF-16 with a
 * byte order mark. A line ends with a line feed, with or without a carriage return.
 */
import { CipherlogError } from '@cipherlog/core'
import { textPieces } from './text-pieces.ts'

export interface Line {
  /** From 1; empty lines count. */
  readonly number: number
  readonly text: string
}

/** Longer than any record that fits into a bundle. */
const lineLengthMax = 32 * 1024 * 1024

/**
 * @param name - the name of the source, for errors.
 * @returns lines in the groups in which they were read.
 * @throws CipherlogError `ERR_FILE`, with the line, if it is not text or too long.
 */
export async function* readLines(chunks: AsyncIterable<Uint8Array | string>, name: string): AsyncGenerator<Line[]> {
  let [number, rest] = [0, '']
  const lineOf = (text: string): Line => ({ number: ++number, text: text.endsWith('\r') ? text.slice(0, -1) : text })
  for await (const piece of textPieces(chunks, name)) {
    const texts = piece.split('\n')
    texts[0] = rest + texts[0]!
    if (texts[0].length > lineLengthMax) {
      const line = number + 1
      const message = `${name}, line ${line}: it is longer than ${lineLengthMax} characters.`
      throw new CipherlogError('ERR_FILE', message, { details: { line } })
    }
    rest = texts.pop()!
    if (texts.length > 0) yield texts.map(lineOf)
  }
  if (rest !== '') yield [lineOf(rest)]
}
