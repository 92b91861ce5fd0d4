/** The errors that several services return to their callers. */
import { Code, type ConnectError } from '@connectrpc/connect'
import { toConnectError } from '@cipherlog/api'
import { CipherlogError, type Logger } from '@cipherlog/core'

export const badRequest = (field: string, problem: string): CipherlogError =>
  new CipherlogError('ERR_REQUEST_INVALID', `The field ${field} ${problem}.`, { details: { field } })

/** Ends a stream when the node shuts down. */
export const replicaStopping = (): CipherlogError =>
  new CipherlogError('ERR_UNAVAILABLE', 'The replica is stopping; continue on another one.')

/** Converts an error that a handler threw. An internal error is logged, and the client learns only its code. */
export function refusal(logger: Logger, method: string, error: unknown): ConnectError {
  const refused = toConnectError(error)
  if (refused.code === Code.Internal) logger.error({ method, error }, 'A request failed with an internal error.')
  return refused
}
