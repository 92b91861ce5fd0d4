/**
 * Errors of the SDK, beside those in `@cipherlog/core`. A rejection is an outcome on the log. Every other error here
 * means that nothing was sent, or that an answer was not valid.
 */
import { CipherlogError, recognizeCopies, VerificationError } from '@cipherlog/core'
import { verdictName, type Verdict } from '@cipherlog/format'

/** The code of a log that takes no more commands, because its successors have its data. Only the root log can confirm it. */
export const logEnded = 'ERR_GROUP_ENDED'

/**
 * The command is recorded on the log, but was rejected and will never have an effect. The code is
 * `ERR_REJECTED_<VERDICT>`, such as `ERR_REJECTED_REVOKED`. Writing it again creates a new command.
 */
export class RejectedError extends CipherlogError {
  static {
    recognizeCopies(this, 'RejectedError')
  }

  override readonly name = 'RejectedError'
  readonly verdict: Verdict
  /** `origin#leaf.command`; for a session opening `origin#leaf`. Empty for a call of a machine that failed before it was sent. */
  readonly position: string

  /**
   * @param first - the position of the earlier command with the same idempotency key and different content.
   * @param write - the write that failed, in an atomic call.
   */
  constructor(verdict: Verdict, position: string, first?: string, write?: FailedWrite) {
    const name = verdictName(verdict)
    const what = write === undefined ? 'the command' : `the ${write.op} of ${JSON.stringify(write.name)}`
    const none = write === undefined ? 'it changed nothing' : 'nothing was written'
    super(
      `ERR_REJECTED_${name.replace(/([A-Z])|-/g, '_$1').toUpperCase()}`,
      first === undefined
        ? `The log holds ${what} at ${position}, rejected (${name}): ${none}. ${advice[name] ?? ''}`.trim()
        : `The command was not applied: its idempotency key belongs to the one at ${first}, which has different content. Give each command a key of its own.`,
      { details: { verdict, position, ...(first === undefined ? {} : { first }), ...(write && { write }) } },
    )
    this.verdict = verdict
    this.position = position
  }
}

/** The write that made an atomic call fail. */
export interface FailedWrite {
  /** Its index among the writes of the call, from 0. */
  readonly index: number
  readonly op: string
  readonly name: string
}

const advice: Readonly<Record<string, string>> = {
  notAfter: 'It arrived too late; write it again.',
  revoked: 'The client is revoked; have an operator add a new one.',
  grant: 'No grant allows it; ask an operator for one.',
  epoch:
    'Its key version no longer accepts writes. The next write uses the newer one; if there is none, have a reader run `cipherlog keys rotate`.',
  envelope: 'Its key envelope is not on the log; the next write creates a new one.',
  seen: 'The log does not know the checkpoint that this client has verified; compare checkpoints before you continue.',
  proof: 'Its proof is invalid.',
  notVerified: 'An earlier proof of the same bundle is invalid.',
  rotationDue:
    'The cell has reached its limit of contributions under this key version; add to another cell, or have a reader run `cipherlog keys rotate-due`.',
  suspended: 'The cell is suspended after a failed opening; ask its readers.',
  limit: 'A limit or quota is used up; wait, or ask an operator for more.',
  atomic: 'Another command of its atomic bundle failed.',
  repeated: 'An earlier command under its idempotency key was applied instead.',
  changed:
    'The name already exists (ifAbsent), or its value has changed (ifPosition): read the name again, then write.',
  nameKey: 'The name key was replaced; write again, so that the new key is used.',
  locked: 'A transaction has locked its name; write again in a moment.',
  prepared: 'It waits for the decision about its transaction.',
  overtaken: 'A key event came before its transaction could commit; run the transaction again.',
  aborted: 'Its client has aborted the transaction.',
  unclaimed: 'It does not have the claim on its idempotency key; write again.',
  indexes: 'The indexes of its namespace have changed; write again, so that they are kept.',
  permanent:
    'A permanent log keeps each event for its term, which `cipherlog namespaces list` shows. Erase a partition once its newest event is that old.',
  voted: 'This client has already voted, and its first ballot counts.',
  pollClosed: 'The poll has not opened yet, or has closed.',
  pollRunning: 'The poll has not closed by log time; try again after its close.',
  fewBallots: 'The poll has closed with too few ballots, and has no result.',
  command: 'The namespace does not accept this command; check operation and arguments.',
}

/** The error for a secret that this keyring does not hold. */
export function keyMissing(what: string, details: Readonly<Record<string, unknown>> = {}): CipherlogError {
  return new CipherlogError('ERR_KEY_MISSING', `The keyring does not hold ${what}; add it, or use another keyring.`, {
    details,
  })
}

export function anotherCommand(): VerificationError {
  return new VerificationError(
    'ERR_VERIFY_VALUE',
    'The replica returned the wrong command as the value; ask another replica.',
  )
}

export function identityMissing(): CipherlogError {
  return new CipherlogError('ERR_IDENTITY_MISSING', 'This log was opened read-only; connect with an identity.')
}

/** For `catch`, where a failed call means that there is no result. Any other error is a bug, and is thrown again. */
export function noResult(error: unknown): undefined {
  if (error instanceof CipherlogError) return undefined
  throw error
}
