/** Checks the circuits that a schema declares, without a cluster (docs/reference/schema.md "Circuits"). */
import { decodeCircuitFile, type CircuitFile } from '@cipherlog/format/own-circuit'
import { checkArgument, checkOptions } from '@cipherlog/operator/schema'
import type { CircuitSchema } from './types.ts'

export interface CheckedCircuit extends CircuitSchema {
  readonly built: CircuitFile
}

export function checkCircuit(id: string, declared: CircuitSchema): CheckedCircuit {
  const { file, ceremony } = declared
  checkArgument('file, with the bytes that `cipherlog circuits build` has written,', file, 'Uint8Array')
  checkOptions('defineSchema', declared, { file: ['Uint8Array'], ceremony: ['object'] })
  if (ceremony !== undefined) {
    checkOptions('defineSchema', ceremony, { file: ['Uint8Array'], hashes: ['Array'], trustedPowers: ['Uint8Array'] })
    checkArgument('the file of the ceremony', ceremony.file, 'Uint8Array')
  }
  const built = decodeCircuitFile(file)
  if (built.id !== id)
    throw new RangeError(`the file has the circuit ${built.id}; declare it under that name, or build with --name ${id}`)
  return { file, ceremony, built }
}
