/** One range of the bytes of a file (RFC 9110, section 14). */
import { RequestError } from './errors.ts'

/** `end` is exclusive. */
export interface ByteRange {
  readonly start: number
  readonly end: number
}

/**
 * @returns undefined if the answer is the whole file, as the RFC allows for several ranges and demands for other units.
 * @throws RequestError if the range lies beyond the file.
 */
export function rangeOf(header: string, size: number): ByteRange | undefined {
  const [, first = '', last = ''] = /^bytes=(\d*)-(\d*)$/i.exec(header) ?? []
  if (first === '' && (last === '' || size === 0)) return undefined
  if (first !== '' && last !== '' && Number(last) < Number(first)) return undefined
  const start = first === '' ? Math.max(0, size - Number(last)) : Number(first)
  if (start < size) return { start, end: first === '' || last === '' ? size : Math.min(size, Number(last) + 1) }
  throw new RequestError(416, `The range begins beyond the file, which has ${size} bytes.`, {
    'content-range': `bytes */${size}`,
  })
}

export async function* bytesIn(
  chunks: AsyncIterable<Uint8Array>,
  { start, end }: ByteRange,
): AsyncGenerator<Uint8Array> {
  let offset = 0
  for await (const chunk of chunks) {
    if (offset + chunk.length > start) yield chunk.subarray(Math.max(0, start - offset), end - offset)
    offset += chunk.length
    if (offset >= end) return
  }
}
