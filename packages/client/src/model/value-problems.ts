/**
 * Distinguishes a value that cannot be opened from a read that has failed. Only the former may be reported and skipped.
 */
import { CipherlogError, DecodeError, VerificationError } from '@cipherlog/core'

const codes: ReadonlySet<string> = new Set([
  'ERR_KEY_MISSING',
  'ERR_OPEN_FAILED',
  'ERR_VERIFY_NAME',
  'ERR_VERIFY_COMMIT',
  'ERR_VERIFY_COMMITMENT',
])

const ofRequests = new WeakSet<CipherlogError>()

/** Records that a request has failed with this error. A replica chooses the code of its error, and can send malformed bytes. */
export function noteFailedRequest(error: CipherlogError): void {
  ofRequests.add(error)
}

/** Whether the value's writer or this keyring is the reason, so that neither another replica nor waiting could help. */
export function isProblemOfValue(error: unknown): error is CipherlogError {
  if (!(error instanceof CipherlogError) || ofRequests.has(error)) return false
  return error instanceof DecodeError || codes.has(error.code)
}

/** Whether a quorum has called the envelope of a value erased. No other call passes that code on from one replica. */
export function isErasure(error: unknown): boolean {
  return error instanceof CipherlogError && error.code === 'ERR_ERASED'
}

/** @param put - the writer of the value, and its position if that is known. */
export function wrongName(put: {
  readonly client: Uint8Array
  readonly leaf?: number
  readonly command?: number
}): VerificationError {
  const { client, leaf, command } = put
  return new VerificationError(
    'ERR_VERIFY_NAME',
    'The value was sealed under one name and is stored under another; its writer is faulty. Tell an operator.',
    { details: { client, leaf, command } },
  )
}
