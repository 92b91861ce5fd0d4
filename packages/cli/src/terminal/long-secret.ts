/** Warns of a secret that may not fit into an environment variable. */
import type { Output } from './output.ts'

/** AWS Lambda allows this much for all variables of a function together. Linux allows 128 KiB for one. */
const environmentBytesMax = 4096

export function warnOfLongSecret(output: Output, secret: string): void {
  if (secret.length <= environmentBytesMax) return
  output.warn(
    `The secret has ${secret.length} bytes, which some platforms refuse in a variable. Store it in a file, and set CIPHERLOG_SECRET_FILE to its path.`,
  )
}
