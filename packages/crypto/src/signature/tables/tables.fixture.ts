/** The native verifier by itself, without the checks and the confirmation around it. */
import type { Verifier } from '../signature.ts'
import { loadNativeTables, type NativeTables } from './native.ts'

export const nativeTables: NativeTables | undefined = loadNativeTables()

let base: Uint8Array | undefined

export function tableVerifierFor(publicKey: Uint8Array): Verifier {
  const native = nativeTables!
  if (base === undefined) native.fillBaseTable((base = new Uint8Array(native.baseTableBytes)))
  const table = new Uint8Array(native.keyTableBytes)
  native.fillKeyTable(table, publicKey)
  return (message, signature) => native.verify(base!, table, message, signature)
}
