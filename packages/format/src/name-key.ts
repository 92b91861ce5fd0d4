/**
 * A name key blinds the names of values and sums, so that servers cannot read them. Its version is part of each stored
 * key, which tells names under different versions apart (docs/reference/protocol.md "Name keys").
 */
import { array, bytes, record, uint, type TypeOf } from '@cipherlog/core'
import { digest } from './common.ts'

/** The number of readers whose shares fit into one key event. */
export const nameKeySharesMax = 800

/** Rules 3: new names are blinded with this key from now on. */
export const replaceNameKey = record('replace-name-key', {
  /** One above the version of the previous key. */
  version: [1, uint(255, 2)],
  /**
   * The empty name in the namespace with the empty name, blinded with the new key. It lets readers confirm that they have
   * the same key.
   */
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

/** The offset of the version in a blinded name, by the name's length. Names in a partition begin with the partition. */
const versionAt: Readonly<Record<number, number>> = { 33: 0, 49: 16 }

/** The version of the name key that blinded a name; undefined if these bytes are not a blinded name. */
export function nameKeyVersionOf(key: Uint8Array): number | undefined {
  const at = versionAt[key.length]
  return at === undefined ? undefined : key[at]
}
