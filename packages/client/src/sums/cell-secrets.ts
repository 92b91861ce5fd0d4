/** Collects the secrets for all slices of a cell before any slice is opened. */
import { type StoredSlice } from '@cipherlog/format'
import { type Keyring } from '../keys/keyring.ts'
import { secretOfVersion } from '../keys/key-shares.ts'
import { type LogView } from '../verify/log-view.ts'

/** @throws CipherlogError `ERR_KEY_MISSING` if the keyring lacks one. */
export async function secretsOfSlices(
  keyring: Keyring,
  log: LogView,
  keyset: Uint8Array,
  slices: readonly StoredSlice[],
  batchLeaf: number,
): Promise<Uint8Array[]> {
  let { registry } = log.current
  const newest = slices.at(-1)?.keyEpoch ?? 0
  // The cell, and its last key version, may be newer than the view.
  if (newest > (registry.keyset(keyset)?.versions.size ?? 0)) registry = (await log.past(batchLeaf)).registry
  const secrets: Uint8Array[] = []
  for (const { keyEpoch } of slices) secrets.push(await secretOfVersion(keyring, registry, keyset, keyEpoch))
  return secrets
}
