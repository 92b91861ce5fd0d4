/**
 * A name key hides the names of values and sums from servers. Its version stands in each stored key, so names under several
 * versions are told apart (docs/reference/protocol.md "Name keys").
 */
import { array, bytes, record, uint, type TypeOf } from '@cipherlog/core'
import { digest } from './common.ts'

/** Shares of so many readers fit one key event. */
export const nameKeySharesMax = 800

/** Rules 3: new names are hidden under this key from now on. */
export const replaceNameKey = record('replace-name-key', {
  /** One above that of the key before it. */
  version: [1, uint(255, 2)],
  /** The empty name in the namespace with the empty name, hidden under the new key: it shows that all have the same key. */
  check: [2, bytes(33)],
  shares: [
    3,
    array(
      record('name-key-share', {
        /** Id of the X-Wing key to which it is sealed. */
        reader: [1, digest],
        enc: [2, bytes(1120)],
        ciphertext: [3, bytes(48)],
      }),
      nameKeySharesMax,
    ),
  ],
})
export type ReplaceNameKey = TypeOf<typeof replaceNameKey>

/** Where the version stands in a hidden key, by the key's length. Names in a partition begin with the partition. */
const versionAt: Readonly<Record<number, number>> = { 33: 0, 49: 16 }

/** The version of the name key that hides a name; undefined if these bytes are no hidden name. */
export function nameKeyVersionOf(key: Uint8Array): number | undefined {
  const at = versionAt[key.length]
  return at === undefined ? undefined : key[at]
}
