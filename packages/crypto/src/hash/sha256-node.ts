/** SHA-256 (FIPS 180-4) by the OpenSSL inside Node; the twin for browsers is sha256-noble.ts. */
import { hash } from 'node:crypto'

/** SHA-256 of `bytes`: 32 fresh bytes. */
export function sha256(bytes: Uint8Array): Uint8Array {
  const out = new Uint8Array(32)
  sha256Into(bytes, out, 0)
  return out
}

/** Writes SHA-256 of `bytes` into `out`: 32 bytes from `at` on. */
export function sha256Into(bytes: Uint8Array, out: Uint8Array, at: number): void {
  // One call with a latin-1 string as result takes under half the time of one with a Buffer, which may also share a
  // pool.
  const digest = hash('sha256', bytes, 'binary')
  for (let i = 0; i < 32; i++) out[at + i] = digest.charCodeAt(i)
}
