/** Copies input that is kept, so that the caller may overwrite the original. The size is checked first. */
import { DecodeError } from '@cipherlog/core'

/** @throws {@link DecodeError} `ERR_DECODE_LIMIT` if there are more than `bytesMax` bytes. */
export function ownCopy(bytes: Uint8Array, bytesMax: number, what: string): Uint8Array {
  if (bytes.length > bytesMax) {
    throw new DecodeError('ERR_DECODE_LIMIT', `${what}: ${bytes.length} bytes are above the limit ${bytesMax}.`)
  }
  return new Uint8Array(bytes)
}
