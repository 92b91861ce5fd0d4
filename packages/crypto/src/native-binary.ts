/**
 * Loads a binary of `native/`, which uses the OpenSSL inside Node. Every binary has a twin without native code, which
 * takes over where there is none for the platform, where Node refuses it, and with `CIPHERLOG_NATIVE=off`.
 */
import { constants } from 'node:os'
import { fileURLToPath } from 'node:url'

/** The exports of the binary whose file name is `prefix`, the platform and the architecture; undefined if it is unusable. */
export function loadBinary(prefix: string): unknown {
  if (process.env['CIPHERLOG_NATIVE'] === 'off') return undefined
  const module = { exports: {} }
  try {
    // A CommonJS bundle has no `import.meta.url`, so this can throw too.
    const file = new URL(`../native/${prefix}${process.platform}-${process.arch}.node`, import.meta.url)
    // Looks up all functions now: a Node without one of them refuses the binary here, not at the first call.
    process.dlopen(module, fileURLToPath(file), constants.dlopen.RTLD_NOW)
  } catch {
    return undefined // the twin takes over
  }
  return module.exports
}
