/** Loads the optional prover, and the files that `cipherlog circuits build` writes. */
import { readBytes } from '@cipherlog/common/files'
import { CipherlogError } from '@cipherlog/core'
import { circuitFileBytesMax, decodeCircuitFile, type CircuitFile } from '@cipherlog/format/own-circuit'
import type * as Prover from '@cipherlog/prover'

export const circuitEnding = '.circuit'

/** @param what - the work that needs the package, such as `A ceremony`. @throws CipherlogError `ERR_PROVER_MISSING` */
export async function loadProver(what: string): Promise<typeof Prover> {
  try {
    return await import('@cipherlog/prover')
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code !== 'ERR_MODULE_NOT_FOUND') throw cause
    const message = `${what} needs @cipherlog/prover (GPL-3.0-or-later): install it beside this package.`
    throw new CipherlogError('ERR_PROVER_MISSING', message, { cause })
  }
}

/** @param name - the path of the file, with or without its ending. @throws CipherlogError `ERR_FILE`, `ERR_CIRCUIT_FILE` */
export async function readCircuit(
  name: string,
): Promise<{ readonly stored: Uint8Array; readonly circuit: CircuitFile }> {
  const path = `${name.replace(/\.circ(?:uit|om)$/, '')}${circuitEnding}`
  const stored = await readBytes(path, circuitFileBytesMax)
  try {
    return { stored, circuit: decodeCircuitFile(stored) }
  } catch (cause) {
    if (!(cause instanceof CipherlogError)) throw cause
    throw new CipherlogError(cause.code, `${path}: ${cause.message}`, { cause, details: { path } })
  }
}
