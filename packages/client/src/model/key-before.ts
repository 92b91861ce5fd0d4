/** Converts "from this key on" into "after that key", which is how replicas are asked for a page. */
import { keyBytesMax } from '@cipherlog/format'

/** The largest stored key that is smaller than `key`, which must not be empty. `key` may be longer than a stored key. */
export function keyBefore(key: Uint8Array): Uint8Array {
  if (key.length > keyBytesMax) return key.slice(0, keyBytesMax)
  const last = key.at(-1)!
  if (last === 0) return key.slice(0, -1)
  const before = new Uint8Array(keyBytesMax).fill(0xff)
  before.set(key)
  before[key.length - 1] = last - 1
  return before
}
