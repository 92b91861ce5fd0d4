/** Keys as strings with one character per byte: equal bytes are equal strings, and strings sort as the bytes do. */
import { plainBytes } from '@cipherlog/core'
import { stateKeyBytesMax } from './state-store.ts'

/**
 * Keys are copied here to be read as a string. V8 keeps short arrays without a buffer of their own, and `Buffer.from`
 * would have to make one, which takes four times as long as everything else here.
 */
const scratch = Buffer.alloc(stateKeyBytesMax)
/** By their length. */
const views: Uint8Array[] = []

export function keyOfBytes(bytes: Uint8Array): string {
  if (bytes.length > scratch.length) return Buffer.from(bytes).toString('latin1')
  scratch.set(bytes)
  return scratch.toString('latin1', 0, bytes.length)
}

/** The key in memory that native code can read as it is. It is valid until the next call of a function of this module. */
export function offHeap(key: Uint8Array): Uint8Array {
  if (key.length > scratch.length) return key
  scratch.set(key)
  return (views[key.length] ??= scratch.subarray(0, key.length))
}

export function bytesOfKey(key: string): Uint8Array {
  return plainBytes(Buffer.from(key, 'latin1'))
}
