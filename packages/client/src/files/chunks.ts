/** Reads the kinds of source that `files.put` takes. Unlike the rest of an upload, it is loaded with the handle. */
import { kindOf } from '@cipherlog/value/realm'
import type { FileSource } from './files.ts'

export const isBlob = (source: unknown): source is Blob => ['Blob', 'File'].includes(kindOf(source))
export const isWebStream = (source: unknown): source is ReadableStream<Uint8Array> => 'getReader' in Object(source)

export function chunksOf(source: FileSource): Iterable<Uint8Array> | AsyncIterable<Uint8Array> {
  if (isBlob(source)) return readAll(source.stream())
  if (isWebStream(source)) return readAll(source)
  if (ArrayBuffer.isView(source) || typeof source === 'string') return [source]
  return kindOf(source) === 'ArrayBuffer' ? [new Uint8Array(source as ArrayBuffer)] : (source as Iterable<Uint8Array>)
}

/** Up to Safari 26, a web stream has no async iterator. */
async function* readAll(stream: ReadableStream<Uint8Array>): AsyncGenerator<Uint8Array> {
  const reader = stream.getReader()
  try {
    for (let next = await reader.read(); !next.done; next = await reader.read()) yield next.value
  } finally {
    // This tells the source of a failed upload to stop. After its end or its own error, it has no effect.
    await reader.cancel()
  }
}
