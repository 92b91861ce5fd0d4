/** Signs an answer to a client with a key that may be in a token. */
import { CipherlogError, errorCode } from '@cipherlog/core'
import { signLabelled } from '@cipherlog/crypto/signature'

/** @throws CipherlogError `ERR_UNAVAILABLE` while the token does not sign, so that the client asks another replica. */
export function signAnswer(...what: Parameters<typeof signLabelled>): Uint8Array {
  try {
    return signLabelled(...what)
  } catch (cause) {
    if (errorCode(cause) !== 'ERR_TOKEN') throw cause
    throw new CipherlogError(
      'ERR_UNAVAILABLE',
      'The token of this replica cannot sign at the moment; ask another replica.',
      { cause },
    )
  }
}
