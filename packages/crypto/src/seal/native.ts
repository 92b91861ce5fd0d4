/**
 * The native twin of sealing, built from `native/seal-values.c`: a binary for this platform that uses the OpenSSL inside
 * Node. Where there is none, or Node refuses it, JavaScript makes the same bytes. `CIPHERLOG_NATIVE=off` turns it off.
 */
import { constants } from 'node:os'
import { fileURLToPath } from 'node:url'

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
  /** Writes the MAC of `message` to the end of `out`. */
  hmacSha256(key: Uint8Array, message: Uint8Array, out: Uint8Array): void
}

function load(): Native | undefined {
  if (process.env['CIPHERLOG_NATIVE'] === 'off') return undefined
  const module = { exports: {} }
  try {
    // A CommonJS bundle has no `import.meta.url`, so this can throw too.
    const file = new URL(`../../native/${process.platform}-${process.arch}.node`, import.meta.url)
    // Looks up all functions now: a Node without one of them refuses the binary here, not at the first value.
    process.dlopen(module, fileURLToPath(file), constants.dlopen.RTLD_NOW)
  } catch {
    return undefined // the JavaScript twin seals
  }
  return module.exports as Native
}

export const native: Native | undefined = load()
