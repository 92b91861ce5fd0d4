/**
 * Maps the entries of a keyring to those of its file (docs/reference/formats/keyring.md).
 *
 * Invariant: the file has only the kinds of entries that its format defines, and one secret for each epoch. Stored keyrings have
 * the forms below, and programs of 0.6.0 that share a keyring read and write them.
 */
import { concatBytes, toHex, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import type { KeyringEntry } from '@cipherlog/format'
import type { Entry } from './keyring.ts'

/** The nth further secret of an epoch is stored with n times this number added to the epoch. */
const spareStep = 2 ** 20
const fingerprintLabel = utf8('cipherlog/v1/secret-fingerprint')

/** Identifies a secret without revealing it. */
export const fingerprintOf = (secret: Uint8Array): Uint8Array => sha256(concatBytes(fingerprintLabel, secret))

/** Records that a secret was destroyed. In the file it is the content key of an envelope that nothing names. */
export function tombstoneOf({ cluster, keyset, keyEpoch, secret }: Entry<'keyVersion'>): Entry<'contentKey'> {
  return { type: 'contentKey', cluster, keyset, keyEpoch, envelope: fingerprintOf(secret), key: new Uint8Array(32) }
}

export const isTombstone = (entry: KeyringEntry): entry is Entry<'contentKey'> =>
  entry.type === 'contentKey' && entry.key.every((byte) => byte === 0)

/** The epoch that an entry belongs to, as a key of a map. */
export const epochOf = ({ cluster, keyset, keyEpoch }: Entry<'keyVersion' | 'contentKey'>): string =>
  `${toHex(cluster)} ${toHex(keyset)} ${keyEpoch}`

/** The last secret of each epoch keeps its number. */
export function toStored(entries: readonly KeyringEntry[]): KeyringEntry[] {
  const counts = new Map<string, number>()
  const numbered = entries.toReversed().map((entry) => {
    if (entry.type !== 'keyVersion') return entry
    const later = counts.get(epochOf(entry)) ?? 0
    counts.set(epochOf(entry), later + 1)
    return { ...entry, keyEpoch: entry.keyEpoch + later * spareStep }
  })
  return numbered.reverse()
}

export function fromStored(entries: readonly KeyringEntry[]): KeyringEntry[] {
  const isSpare = (entry: KeyringEntry): entry is Entry<'keyVersion'> =>
    entry.type === 'keyVersion' && entry.keyEpoch > spareStep
  const spares = entries
    .filter(isSpare)
    .map((entry) => ({ ...entry, keyEpoch: ((entry.keyEpoch - 1) % spareStep) + 1 }))
  return [...spares, ...entries.filter((entry) => !isSpare(entry))]
}
