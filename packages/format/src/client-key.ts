/** A client replaces the key with which it signs. */
import { record, tuple } from '@cipherlog/core'
import { clusterId, id16, publicKey, signature } from './common.ts'

export const changeClientKey = record('change-client-key', {
  client: [1, id16],
  /** The new key, which must never have been used. */
  publicKey: [2, publicKey],
  possession: [3, signature],
  /**
   * A signature by the current key over {@link clientKeyClaim}, so that operators alone cannot install a key that they
   * hold.
   */
  signature: [4, signature],
})

/** The message that the current key signs, with label `client-key`: CBOR [cluster, client, new key]. */
export const clientKeyClaim = tuple(clusterId, id16, publicKey)
