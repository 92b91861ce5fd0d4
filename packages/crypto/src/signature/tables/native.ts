/** The binary that is built from `native/verify-tables.c`. Importing this module does not load it. */
import { loadBinary } from '../../native-binary.ts'

/** The functions throw a RangeError for an array of another size. */
export interface NativeTables {
  /** SHA-256 of the sources that it was built from. */
  readonly source: string
  readonly baseTableBytes: number
  readonly keyTableBytes: number
  fillBaseTable(table: Uint8Array): void
  /** @throws RangeError unless the key is the canonical encoding of a point. */
  fillKeyTable(table: Uint8Array, publicKey: Uint8Array): void
  /** Whether the key is the canonical encoding of a point of order L. */
  hasPrimeOrder(publicKey: Uint8Array): boolean
  /** Whether S < L and encode(S·B − k·A) equals the R bytes. */
  verify(baseTable: Uint8Array, keyTable: Uint8Array, message: Uint8Array, signature: Uint8Array): boolean
}

/** Undefined if there is no usable binary. */
export function loadNativeTables(): NativeTables | undefined {
  return loadBinary('verify-') as NativeTables | undefined
}
