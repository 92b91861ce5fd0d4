/**
 * Exit codes of `cipherlog`, from sysexits(3) where one fits. Scripts depend on them, so they are part of the
 * interface. docs/reference/command-line.md has the table.
 */
import { CipherlogError, errorCode } from '@cipherlog/core'

export const exitCodes = {
  done: 0,
  /** Something is not valid, or the cluster refused it. Nothing was written. */
  refused: 1,
  /** The command line is wrong. */
  usage: 2,
  /** The command is on the log, but was rejected. */
  rejected: 3,
  /** There is no answer yet. The same command may succeed later. */
  unavailable: 69,
  /** An internal error. */
  internal: 70,
  /** A file, passphrase, port or setting of this machine is wrong. */
  config: 78,
} as const

export type ExitCode = (typeof exitCodes)[keyof typeof exitCodes]

/** The command line is wrong (`ERR_USAGE`). */
export class UsageError extends CipherlogError {
  override readonly name = 'UsageError'
  constructor(message: string) {
    super('ERR_USAGE', message)
  }
}

/** The SDK and the prover throw a RangeError for an argument that they refuse. Other errors are returned unchanged. */
export function asUsageError(error: unknown): unknown {
  if (!(error instanceof RangeError)) return error
  return new UsageError(`${error.message.charAt(0).toUpperCase()}${error.message.slice(1)}.`)
}

const unavailable: ReadonlySet<string> = new Set([
  'ERR_UNAVAILABLE',
  'ERR_BUSY',
  'ERR_OUTCOME_UNKNOWN',
  'ERR_NOT_LEADER',
  'ERR_TIMEOUT',
  'ERR_CANCELED',
  'ERR_NOT_PUBLISHED',
  'ERR_REPLICA_BEHIND',
  'ERR_NODE_START',
  'ERR_NODE_STOPPED',
  'ERR_LOCKED',
  'ERR_POLL_RUNNING',
  'ERR_POLL_NOT_OPENED',
])

const config: ReadonlySet<string> = new Set([
  'ERR_CONFIG',
  'ERR_DIRECTORY',
  'ERR_FILE',
  'ERR_LISTEN_ADDRESS_IN_USE',
  'ERR_PROOF_ARTIFACT',
  'ERR_KEYS_FILE',
  'ERR_PASSPHRASE',
  'ERR_ALREADY_RUNNING',
  'ERR_KEY_MISSING',
  'ERR_IDENTITY_MISSING',
  'ERR_TOKEN',
  'ERR_BROKER',
  'ERR_KUBERNETES',
])

/** The exit code for an error of a command. */
export function exitCodeOf(error: unknown): ExitCode {
  const code = errorCode(error)
  if (code === undefined || code === 'ERR_INTERNAL' || code === 'ERR_INVARIANT') return exitCodes.internal
  if (code === 'ERR_USAGE') return exitCodes.usage
  if (code.startsWith('ERR_REJECTED_')) return exitCodes.rejected
  if (unavailable.has(code)) return exitCodes.unavailable
  if (config.has(code) || code.startsWith('ERR_KEYRING')) return exitCodes.config
  return exitCodes.refused
}
