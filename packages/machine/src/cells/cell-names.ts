/**
 * Names of cells, for listings (rules 3). A contribution may carry the sealed name of its cell. No verdict and
 * no root depends on names: replicas cannot open them, and readers check them against the stored key.
 */
import { encode, equalBytes } from '@cipherlog/core'
import { sealedCellName, storedCellNames, type CommandHead, type SealedCellName } from '@cipherlog/format'
import { stateKeys } from '../state/state-keys.ts'
import { readStored, type State } from '../state/state.ts'

/**
 * The most names that one cell keeps. This many clients would have to give it a wrong name to keep the right one out.
 */
const namesMax = 4

/** Keeps the first name that each client gives a cell. */
export function keepCellName(
  state: Pick<State, 'get' | 'put'>,
  { namespace, key }: Pick<CommandHead, 'namespace' | 'key'>,
  given: { readonly client: Uint8Array; readonly sealed: SealedCellName },
): void {
  const stateKey = stateKeys.cellNames(namespace, key!)
  const names = namesAt(state, stateKey)
  if (names.length === namesMax || names.some(({ client }) => equalBytes(client, given.client))) return
  state.put(stateKey, encode(storedCellNames, [...names, given]))
}

/** Replaces the names sealed under an older key version with the name from the reader who has rekeyed the sum. */
export function renameCell(
  state: Pick<State, 'get' | 'put'>,
  { namespace, key }: { readonly namespace: string; readonly key: Uint8Array },
  { from, ...given }: { readonly client: Uint8Array; readonly sealed: SealedCellName; readonly from: number },
): void {
  const stateKey = stateKeys.cellNames(namespace, key)
  const others = namesAt(state, stateKey).filter(
    ({ client, sealed }) => sealed.keyEpoch !== from && !equalBytes(client, given.client),
  )
  state.put(stateKey, encode(storedCellNames, [...others.slice(0, namesMax - 1), given]))
}

/** The encoded names of a cell, the oldest first. */
export function givenNames(state: Pick<State, 'get'>, namespace: string, key: Uint8Array): Uint8Array[] {
  return namesAt(state, stateKeys.cellNames(namespace, key)).map(({ sealed }) => encode(sealedCellName, sealed))
}

function namesAt(state: Pick<State, 'get'>, stateKey: Uint8Array) {
  return readStored(state, stateKey, storedCellNames) ?? []
}
