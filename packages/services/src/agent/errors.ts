/** The errors of the agent as HTTP answers (docs/reference/agent.md "Errors"). */
import { exitCodeOf, exitCodes, UsageError } from '@cipherlog/common/exit-codes'
import { CipherlogError } from '@cipherlog/core'
import { OutOfRoom } from './memory-guard.ts'

/** The agent cannot use a request, and has sent nothing to the cluster. */
export class RequestError extends CipherlogError {
  override readonly name = 'RequestError'
  readonly status: number
  readonly headers: Readonly<Record<string, string>>

  constructor(status: number, message: string, headers: Readonly<Record<string, string>> = {}) {
    super('ERR_AGENT_REQUEST', message)
    this.status = status
    this.headers = headers
  }
}

/** A restored cluster has a new generation, and its nodes have new keys. */
export const afterRestore: ReadonlySet<unknown> = new Set(['ERR_POLICY_GENERATION', 'ERR_POLICY_ENDPOINT'])

/** The OpenAPI description publishes these. */
export const statusMeanings: Readonly<Record<string, string>> = {
  '400, 401, 405, 413, 415, 416, 431': 'The request is wrong, as the message says. Nothing was stored.',
  403: "The agent's client lacks a grant or a key, or is revoked.",
  404: 'The value, the namespace, the index or the path does not exist.',
  '409, 412, 422': 'A conflict, a condition or another rule has rejected the write. Nothing was changed.',
  500: 'The agent has an internal error, or is configured wrongly.',
  502: "A replica's data has failed a check. Tell an operator.",
  503: 'The cluster or the agent cannot answer now. Nothing was written, although an erasure may be partly done. Try again.',
  504:
    'The write may have been applied, as may a write whose connection breaks. Repeat it only with the same idempotency key or ' +
    'condition. With `details.committed`, a transaction has committed, and only the order of its appends is unknown.',
}

const statusOfCode: Readonly<Record<string, number>> = {
  ERR_SQL: 400,
  ERR_KEY_MISSING: 403,
  ERR_POLICY_DECLARED: 400,
  ERR_POLICY_CLIENT: 403,
  ERR_POLICY_GRANT: 403,
  ERR_POLICY_READ: 403,
  ERR_POLICY_REVOKED: 403,
  ERR_NOT_FOUND: 404,
  ERR_POLICY_NAMESPACE: 404,
  ERR_INDEX_UNKNOWN: 404,
  ERR_FILE_ABANDONED: 409,
  ERR_FILE_GONE: 409,
  ERR_NOT_UNIQUE: 409,
  ERR_REJECTED_OMITTED: 409,
  ERR_POLICY_PERMANENT: 409,
  ERR_REJECTED_PERMANENT: 409,
  ERR_TRANSACTION_CONFLICT: 409,
  ERR_REJECTED_CHANGED: 412,
  ERR_TOO_LARGE: 413,
  ERR_CLOSED: 503,
  ERR_INDEX_NOT_READY: 503,
  ERR_KEY_UNPROVEN: 503,
  ERR_POLICY_ENDPOINT: 503,
  ERR_POLICY_GENERATION: 503,
  ERR_OUTCOME_UNKNOWN: 504,
}

export interface Failure {
  readonly status: number
  readonly headers: Readonly<Record<string, string>>
  readonly error: Pick<CipherlogError, 'code' | 'message' | 'details'>
}

export function failureOf(thrown: unknown): Failure {
  if (thrown instanceof OutOfRoom) return failureOf(new CipherlogError('ERR_BUSY', thrown.message))
  const cause = isWrongArgument(thrown) ? new RequestError(400, asSentence(thrown.message)) : thrown
  if (!(cause instanceof CipherlogError)) {
    const message = 'The agent has an internal error, which it has printed. Report it.'
    return { status: 500, headers: {}, error: { code: 'ERR_INTERNAL', message, details: {} } }
  }
  const { code, details } = cause
  const message = code === 'ERR_OUTCOME_UNKNOWN' && details['committed'] !== true ? outcomeUnknown : cause.message
  const error = { code, message, details }
  return cause instanceof RequestError
    ? { status: cause.status, headers: cause.headers, error }
    : { status: statusOf(cause), headers: {}, error }
}

/** The SDK's advice is about methods of its error. */
const outcomeUnknown =
  'The write was sent and no replica has answered, so it may have been applied. Repeat it only with the same Idempotency-Key or condition.'

const isWrongArgument = (error: unknown): error is Error =>
  error instanceof RangeError || error instanceof TypeError || error instanceof UsageError

/** The name of an option at the start, such as `expiresIn`, keeps its case. */
const asSentence = (text: string): string =>
  text.replace(/^[a-z](?=[a-z]* )/, (first) => first.toUpperCase()).replace(/\.?$/, '.')

function statusOf(error: CipherlogError): number {
  if (Object.hasOwn(statusOfCode, error.code)) return statusOfCode[error.code]!
  if (error.code.startsWith('ERR_VERIFY_')) return 502
  const exitCode = exitCodeOf(error)
  if (exitCode === exitCodes.unavailable) return 503
  return exitCode === exitCodes.internal || exitCode === exitCodes.config ? 500 : 422
}
