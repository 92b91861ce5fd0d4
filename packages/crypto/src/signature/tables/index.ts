/**
 * Faster verification for the process of a node, with a table of multiples for each key that signs often. Nothing else
 * imports this module: auditors and the SDK check the verdicts of nodes with another implementation.
 */
import { useTables } from '../signature.ts'
import { KeyTables, type KeyTablesOptions } from './key-tables.ts'
import { loadNativeTables } from './native.ts'

/**
 * Makes `verify` use tables on this thread, from now on.
 * @returns false if OpenSSL goes on verifying alone, because `bytesMax` is 0 or there is no usable binary.
 */
export function verifyWithTables(options: KeyTablesOptions): boolean {
  const native = options.bytesMax === 0 ? undefined : loadNativeTables()
  useTables(native && new KeyTables(native, options))
  return native !== undefined
}
