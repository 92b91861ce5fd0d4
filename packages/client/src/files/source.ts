/** Checks the kind and the size of a source of `files.put`. */
import { fileBytesMax } from '@cipherlog/value/file-manifest'
import { kindOf } from '@cipherlog/value/realm'
import { isBlob, isWebStream } from './chunks.ts'

const isIterable = (source: unknown): source is Iterable<Uint8Array> | AsyncIterable<Uint8Array> =>
  Symbol.iterator in Object(source) || Symbol.asyncIterator in Object(source)

export const tooLarge = (): RangeError => new RangeError(`a file has at most ${fileBytesMax} bytes; divide it`)

/** The size of a source that cannot pause. Undefined for a stream or an iterable. */
export function sizeAtHand(source: unknown): number | undefined {
  if (isBlob(source)) return source.size
  return ArrayBuffer.isView(source) || kindOf(source) === 'ArrayBuffer' ? (source as ArrayBuffer).byteLength : undefined
}

/** Refuses a source before anything is sent. The upload checks each chunk. */
export function checkSource(source: unknown): void {
  if (isBlob(source)) {
    if (source.size > fileBytesMax) throw tooLarge()
  } else if (kindOf(source) !== 'ArrayBuffer' && !isWebStream(source) && !isIterable(source)) {
    throw new TypeError(
      `the source of put() must be a Uint8Array, an ArrayBuffer, a Blob, or a stream or iterable of Uint8Array, not ${kindOf(source)}`,
    )
  }
}
