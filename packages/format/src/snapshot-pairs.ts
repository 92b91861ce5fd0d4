/**
 * The stream of a snapshot, pair by pair (docs/reference/formats/snapshot.md).
 *
 * Invariant: keys ascend strictly, so a set of pairs has one stream.
 */
import { compareBytes, concatBytes, DecodeError, emptyBytes, readU32, writeU32 } from '@cipherlog/core'

/** Longest key: the bound of a state store. */
export const snapshotKeyBytesMax = 4096
/** Longest value: the bound of a state store's records. */
export const snapshotValueBytesMax = 16 * 1024 * 1024

export type SnapshotPair = readonly [key: Uint8Array, value: Uint8Array]

const headBytes = 6

/** The length of a pair in the stream. @throws RangeError for a key or value out of bounds. */
export function snapshotPairBytes([key, value]: SnapshotPair): number {
  if (key.length < 1 || key.length > snapshotKeyBytesMax || value.length > snapshotValueBytesMax) {
    throw new RangeError(`a pair of ${key.length} and ${value.length} bytes does not fit into a snapshot`)
  }
  return headBytes + key.length + value.length
}

/** Writes a pair in the bytes of the stream. `target` must have room for {@link snapshotPairBytes} from `at` on. */
export function writeSnapshotPair(target: Uint8Array, at: number, [key, value]: SnapshotPair): void {
  target[at] = key.length >> 8
  target[at + 1] = key.length
  writeU32(target, at + 2, value.length)
  target.set(key, at + headBytes)
  target.set(value, at + headBytes + key.length)
}

/** A pair in the bytes of the stream. @throws RangeError for a key or value out of bounds. */
export function encodeSnapshotPair(pair: SnapshotPair): Uint8Array {
  const bytes = new Uint8Array(snapshotPairBytes(pair))
  writeSnapshotPair(bytes, 0, pair)
  return bytes
}

/** Finds the pairs in the chunks of a stream. The chunks are pushed in order. */
export class SnapshotPairReader {
  /** Bytes of the pair that is not yet complete, in order. */
  #parts: Uint8Array[] = []
  #available = 0
  #needed = headBytes
  #last: Uint8Array = emptyBytes
  #pairs = 0

  /** Pairs so far. */
  get pairs(): number {
    return this.#pairs
  }

  /** The pairs that `chunk` completes, as views. @throws DecodeError if the bytes are not a snapshot stream. */
  push(chunk: Uint8Array): SnapshotPair[] {
    this.#parts.push(chunk)
    this.#available += chunk.length
    const pairs: SnapshotPair[] = []
    if (this.#available < this.#needed) return pairs
    const bytes = this.#parts.length === 1 ? chunk : concatBytes(...this.#parts)
    let at = 0
    for (;;) {
      this.#needed = headBytes
      if (bytes.length - at < headBytes) break
      const keyBytes = (bytes[at]! << 8) | bytes[at + 1]!
      const valueBytes = readU32(bytes, at + 2)
      if (keyBytes < 1 || keyBytes > snapshotKeyBytesMax || valueBytes > snapshotValueBytesMax) {
        fail('ERR_DECODE_LIMIT', `has a pair of ${keyBytes} and ${valueBytes} bytes`)
      }
      this.#needed = headBytes + keyBytes + valueBytes
      if (bytes.length - at < this.#needed) break
      const key = bytes.subarray(at + headBytes, at + headBytes + keyBytes)
      if (compareBytes(this.#last, key) >= 0) fail('ERR_DECODE_NOT_CANONICAL', 'has keys out of order')
      pairs.push([key, bytes.subarray(at + headBytes + keyBytes, at + this.#needed)])
      this.#last = key
      this.#pairs++
      at += this.#needed
    }
    this.#parts = at === bytes.length ? [] : [bytes.subarray(at)]
    this.#available = bytes.length - at
    return pairs
  }

  /** @throws DecodeError if the stream ends inside a pair. */
  end(): void {
    if (this.#available > 0) fail('ERR_DECODE_TRUNCATED', 'ends inside a pair')
  }
}

function fail(code: string, what: string): never {
  throw new DecodeError(code, `The snapshot ${what}; discard it and fetch another one.`)
}
