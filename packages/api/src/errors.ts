/**
 * Errors of the API. A {@link CipherlogError} travels as its stable code, its message and its details, in an `ErrorDetail`
 * beside a Connect error (unary calls) or inside an answer (streams). The client gets an error of the class for which
 * callers decide: refused, not leader, outcome unknown.
 *
 * Invariant: only {@link RefusedError}s and errors whose code is listed in {@link classes} leave the process with their
 * text. Other errors may name files, memory or keys of the host. They become a fixed message, and the server logs the
 * original.
 */
import { create } from '@bufbuild/protobuf'
import { Code, ConnectError } from '@connectrpc/connect'
import {
  CipherlogError,
  DecodeError,
  NotLeaderError,
  PolicyError,
  ProposalOutcomeUnknownError,
  RefusedError,
  toHex,
  VerificationError,
  type ErrorOptionsWithDetails,
} from '@cipherlog/core'
import { ErrorDetailSchema, type ErrorDetail } from './gen/cipherlog/v1/cipherlog_pb.ts'

type ErrorClass = new (code: string, message: string, options?: ErrorOptionsWithDetails) => CipherlogError

/** Code, or prefix of codes (ending in `_`), of errors that clients may see. */
const classes: readonly (readonly [code: string, connectCode: Code, errorClass: ErrorClass])[] = [
  ['ERR_DECODE_', Code.InvalidArgument, DecodeError],
  ['ERR_REQUEST_', Code.InvalidArgument, CipherlogError],
  ['ERR_VERIFY_', Code.FailedPrecondition, VerificationError],
  ['ERR_POLICY_', Code.FailedPrecondition, PolicyError],
  ['ERR_KEY_UNPROVEN', Code.FailedPrecondition, PolicyError],
  ['ERR_SEQUENCE_', Code.FailedPrecondition, RefusedError],
  ['ERR_SESSION_', Code.FailedPrecondition, RefusedError],
  ['ERR_REGISTRY_', Code.FailedPrecondition, CipherlogError],
  ['ERR_MEMBERSHIP_', Code.FailedPrecondition, CipherlogError],
  ['ERR_TRANSFER_', Code.FailedPrecondition, CipherlogError],
  ['ERR_BUSY', Code.ResourceExhausted, RefusedError],
  ['ERR_NOT_LEADER', Code.Unavailable, CipherlogError],
  // The only code for which gRPC says that the change may have been made (https://grpc.io/docs/guides/status-codes/).
  ['ERR_OUTCOME_UNKNOWN', Code.DeadlineExceeded, CipherlogError],
  ['ERR_NOT_FOUND', Code.NotFound, CipherlogError],
  ['ERR_ERASED', Code.NotFound, CipherlogError],
  ['ERR_NOT_PUBLISHED', Code.DeadlineExceeded, CipherlogError],
  ['ERR_UNAVAILABLE', Code.Unavailable, CipherlogError],
  ['ERR_TRAIL_NOT_HERE', Code.Unavailable, CipherlogError],
  ['ERR_TIMEOUT', Code.DeadlineExceeded, CipherlogError],
  ['ERR_CANCELED', Code.Canceled, CipherlogError],
  ['ERR_UNIMPLEMENTED', Code.Unimplemented, CipherlogError],
]

const classOf = (code: string) =>
  classes.find(([prefix]) => (prefix.endsWith('_') ? code.startsWith(prefix) : code === prefix))

const codePattern = /^ERR_[A-Z0-9_]{1,60}$/
/**
 * The codes that nodes of any release send. A client concludes every other code from what it has verified or opened, and its
 * callers would take it for a fact: they would discard a view after a "restore", or repeat an update that was applied.
 */
const ofReplicas =
  /^ERR_(?:(?:DECISION|DECODE|GROUP|MEMBERSHIP|NOT_(?:FOUND|LEADER|PUBLISHED)|OTHER|PROOF|QUARANTINE|REGISTRY|REQUEST|SEQUENCE|SESSION|TRANSFER)(?:_|$)|(?:BODY_DIGEST|BUSY|CANCELED|CLIENT_UNKNOWN|DISK_FULL|ERASED|GATE|INTERNAL|KEYS_LOCKED|KIND|MACHINE_UNKNOWN|ORIGIN|OUTCOME_UNKNOWN|POLICY_READ|REFUSED|RULES_UNKNOWN|RULES_UNSUPPORTED|SIGNATURE|TIMEOUT|TOO_LARGE|TRAIL_NOT_HERE|UNAVAILABLE|UNIMPLEMENTED)$)/

/** Whether one replica can cause an error with this code by merely naming it. */
export function isCodeOfReplicas(code: string): boolean {
  return ofReplicas.test(code)
}

/** Largest length of a message or detail from a peer. Longer ones are truncated. */
const textLengthMax = 1024
const detailsMax = 32

/** The message that replaces an internal error. */
const internalMessage = 'The replica could not answer because of an internal error; see its log output.'

/** The detail for `error`. Uint8Arrays in `details` become hex, other values text. */
export function toErrorDetail(error: unknown): ErrorDetail {
  if (!(error instanceof CipherlogError) || (classOf(error.code) === undefined && !(error instanceof RefusedError))) {
    // These errors share one code, because the client does the same for all: it asks another replica, and its proposal
    // may have been appended.
    const details: Record<string, string> = error instanceof CipherlogError ? { cause: error.code } : {}
    return create(ErrorDetailSchema, { code: 'ERR_INTERNAL', message: internalMessage, details })
  }
  const details: Record<string, string> = {}
  let retryAfterMs = 0
  for (const [name, value] of Object.entries(error.details).slice(0, detailsMax)) {
    if (name === 'retryAfterMs' && typeof value === 'number' && value >= 0 && value <= 0xffff_ffff) {
      retryAfterMs = Math.ceil(value)
    } else if (value !== undefined) {
      details[name] = detailText(value).slice(0, textLengthMax)
    }
  }
  return create(ErrorDetailSchema, {
    code: error.code,
    message: error.message.slice(0, textLengthMax),
    details,
    retryAfterMs,
    refused: error instanceof RefusedError,
  })
}

function detailText(value: unknown): string {
  if (typeof value === 'string') return value
  if (value instanceof Uint8Array) return toHex(value)
  if (typeof value === 'number' || typeof value === 'boolean' || typeof value === 'bigint') return String(value)
  return JSON.stringify(value, (_key, inner: unknown) =>
    inner instanceof Uint8Array ? toHex(inner) : typeof inner === 'bigint' ? String(inner) : inner,
  )
}

/**
 * The error that `detail` describes. It comes from a server and is not verified. A code that replicas do not send moves to
 * `details.cause`, so a refusal of a later release keeps its message and its class.
 */
export function fromErrorDetail(detail: ErrorDetail, cause?: unknown): CipherlogError {
  const isWellFormed = codePattern.test(detail.code)
  const code = isWellFormed && isCodeOfReplicas(detail.code) ? detail.code : 'ERR_INTERNAL'
  const details: Record<string, unknown> = {}
  for (const [name, value] of Object.entries(detail.details).slice(0, detailsMax)) {
    details[name] = value.slice(0, textLengthMax)
  }
  if (isWellFormed && code !== detail.code) details['cause'] = detail.code
  if (detail.retryAfterMs > 0) details['retryAfterMs'] = detail.retryAfterMs
  if (code === 'ERR_NOT_LEADER') {
    const leaderId = details['leaderId']
    return new NotLeaderError(typeof leaderId === 'string' ? leaderId : undefined)
  }
  const message = detail.message.slice(0, textLengthMax)
  if (code === 'ERR_OUTCOME_UNKNOWN') return new ProposalOutcomeUnknownError(message)
  if (detail.refused && code !== detail.code) return new RefusedError('ERR_REFUSED', message, { details, cause })
  const ErrorType = detail.refused ? RefusedError : (classOf(code)?.[2] ?? CipherlogError)
  return new ErrorType(code, message, { details, cause })
}

/** The error that a handler must throw for `error`. Connect errors (limits, cancellation) pass unchanged. */
export function toConnectError(error: unknown): ConnectError {
  if (error instanceof ConnectError) return error
  const detail = toErrorDetail(error)
  const connectCode =
    classOf(detail.code)?.[1] ?? (error instanceof RefusedError ? Code.FailedPrecondition : Code.Internal)
  const headers = detail.retryAfterMs > 0 ? { 'retry-after': String(Math.ceil(detail.retryAfterMs / 1000)) } : undefined
  return new ConnectError(detail.message, connectCode, headers, [{ desc: ErrorDetailSchema, value: detail }], error)
}

/** Codes for Connect errors without an `ErrorDetail`: the library, a proxy or the network made them. */
const withoutDetail = new Map<Code, readonly [code: string, message: string]>([
  [Code.Unavailable, ['ERR_UNAVAILABLE', 'The replica cannot be reached; try another endpoint.']],
  [Code.DeadlineExceeded, ['ERR_TIMEOUT', 'No answer came in time; try again or another endpoint.']],
  [Code.Canceled, ['ERR_CANCELED', 'The call was cancelled.']],
  [Code.Aborted, ['ERR_CANCELED', 'The connection ended before the answer; try again.']],
  [
    Code.ResourceExhausted,
    ['ERR_REQUEST_TOO_LARGE', 'The message is above the limit of the replica; send less at once.'],
  ],
  [Code.Unimplemented, ['ERR_UNIMPLEMENTED', 'The endpoint does not know this call; check its address and version.']],
  [Code.InvalidArgument, ['ERR_REQUEST_INVALID', 'The endpoint could not read the request; check its version.']],
])

/**
 * Connect blames the request for these faults of a connection. HAProxy ends an idle stream early, and Node refuses a stream
 * with ENHANCE_YOUR_CALM while it still counts one that has just closed.
 */
const cutShort = /^protocol error: (missing EndStreamResponse|incomplete envelope|promised \d+ bytes)|ENHANCE_YOUR_CALM/

/** The error for the caller of a client, from anything that a Connect call threw. */
export function fromConnectError(error: unknown): CipherlogError {
  if (error instanceof CipherlogError) return error
  const connectError = ConnectError.from(error)
  const detail = connectError.findDetails(ErrorDetailSchema)[0]
  if (detail !== undefined) return fromErrorDetail(detail, connectError)
  // Nodes also serve files, so they answer an unknown call like a write to a read-only file.
  const isUnknownCall = connectError.code === Code.Unknown && connectError.rawMessage === 'HTTP 405'
  const connectCode = cutShort.test(connectError.rawMessage) ? Code.Unavailable : connectError.code
  const [code, message] = withoutDetail.get(isUnknownCall ? Code.Unimplemented : connectCode) ?? [
    'ERR_INTERNAL',
    'The endpoint answered with an error that does not come from a replica; check its address.',
  ]
  // A replica gives its own errors a detail.
  const status =
    /^HTTP \d{3}$/.test(connectError.rawMessage) && code !== 'ERR_UNIMPLEMENTED'
      ? ` A proxy or a forwarding node answered ${connectError.rawMessage}.`
      : ''
  const advice = connectError.rawMessage === 'HTTP 413' ? ' Raise its limit on the size of requests.' : ''
  return new CipherlogError(code, message + status + advice, {
    cause: connectError,
    details: { reason: connectError.rawMessage.slice(0, textLengthMax) },
  })
}
