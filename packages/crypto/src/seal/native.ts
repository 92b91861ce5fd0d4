/** The native twin of sealing and opening values, built from `native/seal-values.c`. */
import { loadBinary } from '../native-binary.ts'

/** The functions of the binary. */
export interface Native {
  /** SHA-256 of the source that it was built from. */
  readonly source: string
  /** Described in that source. */
  sealValues(
    keys: Uint8Array,
    random: Uint8Array,
    contexts: Uint8Array,
    places: Uint32Array,
    body: Uint8Array,
    digests: Uint8Array,
  ): void
  /** Writes the padded plaintext to `text`, and returns whether the tag and the commitment are right. If not, `text` is zeros. */
  openValue(key: Uint8Array, context: Uint8Array, sealed: Uint8Array, text: Uint8Array): boolean
  /** Writes the MAC of `message` to the end of `out`. */
  hmacSha256(key: Uint8Array, message: Uint8Array, out: Uint8Array): void
}

/** Undefined if there is no usable binary. JavaScript then makes the same bytes. */
export const native: Native | undefined = loadBinary('') as Native | undefined
