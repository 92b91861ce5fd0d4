/** SHA-256 (FIPS 180-4) by the OpenSSL inside Node; the twin for browsers is sha256-noble.ts. */
import { createHash, hash } from 'node:crypto'
import { loadBinary } from '../native-binary.ts'

/** The binary that is built from `native/sha256.c`. */
export interface NativeSha256 {
  /** SHA-256 of the source that it was built from. */
  readonly source: string
  /** Replaces the first `length` bytes with zeros, and the first 32 with their digest. @throws RangeError */
  readonly digestInPlace: (array: Uint8Array, length: number) => void
}

/** The binary is loaded after so many digests, so that a short process does not pay for it. */
export const digestsBeforeLoading = 500

let digests = 0
let digestInPlace: NativeSha256['digestInPlace'] | undefined

/** Short inputs are copied here for the binary, because V8 would have to give each of them a buffer of its own. */
const scratch = new Uint8Array(4096)
const digestInScratch = scratch.subarray(0, 32)

/** Undefined if there is no usable binary. */
export function loadNativeSha256(): NativeSha256 | undefined {
  return loadBinary('sha256-') as NativeSha256 | undefined
}

/** SHA-256 of `bytes`: 32 fresh bytes. */
export function sha256(bytes: Uint8Array): Uint8Array {
  const out = new Uint8Array(32)
  sha256Into(bytes, out, 0)
  return out
}

/** Writes SHA-256 of `bytes` into `out`: 32 bytes from `at` on. */
export function sha256Into(bytes: Uint8Array, out: Uint8Array, at: number): void {
  if (digestInPlace !== undefined && bytes instanceof Uint8Array && bytes.length <= scratch.length) {
    scratch.set(bytes)
    digestInPlace(scratch, bytes.length)
    out.set(digestInScratch, at)
    // The digest may be a key.
    for (let i = 0; i < 32; i++) scratch[i] = 0
    return
  }
  if (++digests === digestsBeforeLoading) digestInPlace = loadNativeSha256()?.digestInPlace
  // One call with a latin-1 string as result takes under half the time of one with a Buffer, which may also share a
  // pool.
  const digest = hash('sha256', bytes, 'binary')
  for (let i = 0; i < 32; i++) out[at + i] = digest.charCodeAt(i)
}

/** SHA-256 of bytes that arrive in pieces. `digest` ends it. */
export function sha256Stream(): { update(bytes: Uint8Array): void; digest(): Uint8Array } {
  return createHash('sha256')
}
