/** Encodes the inputs of a labelled hash or MAC as a CBOR array, so that different inputs have different bytes. */
import { CborWriter, majorType } from '@cipherlog/core'

/** The deterministic encoding. Numbers must be unsigned integers. */
export function cborArray(...items: readonly (Uint8Array | string | number)[]): Uint8Array {
  // A shared writer would keep the last input, which may be secret.
  const writer = new CborWriter(256)
  writer.head(majorType.array, items.length)
  for (const item of items) {
    if (typeof item === 'string') writer.text(item)
    else if (typeof item === 'number') writer.uint(item)
    else writer.bytes(item)
  }
  return writer.finish()
}
