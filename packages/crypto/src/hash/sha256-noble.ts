/** SHA-256 (FIPS 180-4) for browsers; the twin for Node is sha256-node.ts. */
import { sha256 as nobleSha256 } from '@noble/hashes/sha2.js'

/** SHA-256 of `bytes`: 32 fresh bytes. */
export function sha256(bytes: Uint8Array): Uint8Array {
  return nobleSha256(bytes)
}

/** Writes SHA-256 of `bytes` into `out`: 32 bytes from `at` on. */
export function sha256Into(bytes: Uint8Array, out: Uint8Array, at: number): void {
  out.set(nobleSha256(bytes), at)
}

/** SHA-256 of bytes that arrive in pieces. `digest` ends it. */
export function sha256Stream(): { update(bytes: Uint8Array): void; digest(): Uint8Array } {
  return nobleSha256.create()
}
