/** The error for runtimes in which the WebAssembly programs of counters and polls cannot start. */
import { CipherlogError } from '@cipherlog/core'

/** @param cause - the error with which a WebAssembly program has failed to start. */
export function refuseRuntime(cause: unknown): never {
  throw new CipherlogError(
    'ERR_UNSUPPORTED_RUNTIME',
    "Counters and polls need WebAssembly with SIMD, which does not compile here. On x64, use a processor with SSE4.1; in a page, allow 'wasm-unsafe-eval'.",
    { cause },
  )
}
