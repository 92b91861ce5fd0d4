/**
 * The error family. Codes are stable and documented in docs/ERRORS.md; texts are free and say what to do.
 *
 * Wrong arguments of a local caller are plain `TypeError` or `RangeError`. Everything that depends on input
 * from outside is a {@link CipherlogError}. A broken invariant stops the node ({@link InvariantViolation}).
 */

export interface ErrorOptionsWithDetails {
  readonly cause?: unknown
  /** Structured facts for programs and logs: never secrets, never plaintext. */
  readonly details?: Readonly<Record<string, unknown>>
}

/** Base class: a stable `code`, a sentence that says what to do, structured `details`. */
export class CipherlogError extends Error {
  static {
    recognizeCopies(this, 'CipherlogError')
  }

  override readonly name: string = 'CipherlogError'
  readonly code: string
  readonly details: Readonly<Record<string, unknown>>

  constructor(code: string, message: string, options: ErrorOptionsWithDetails = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause })
    this.code = code
    this.details = options.details ?? {}
  }
}

/** Bytes that are not a valid encoding of what they claim to be (`ERR_DECODE_*`). */
export class DecodeError extends CipherlogError {
  override readonly name = 'DecodeError'
}

/** Signed, hashed or proven data that does not verify (`ERR_VERIFY_*`). It is invalid regardless of its sender. */
export class VerificationError extends CipherlogError {
  static {
    recognizeCopies(this, 'VerificationError')
  }

  override readonly name = 'VerificationError'
}

/**
 * Valid, but not what this party agreed to accept: other origin, too few cosigners, too old (`ERR_POLICY_*`,
 * `ERR_KEY_UNPROVEN`).
 */
export class PolicyError extends CipherlogError {
  static {
    recognizeCopies(this, 'PolicyError')
  }

  override readonly name = 'PolicyError'
}

/** A proposal that has no effect on the log and leaves no leaf: fix it or go elsewhere, then send again. */
export class RefusedError extends CipherlogError {
  static {
    recognizeCopies(this, 'RefusedError')
  }

  override readonly name = 'RefusedError'
}

/** This replica does not lead; `details.leaderId` is the probable leader (hex), if known. */
export class NotLeaderError extends CipherlogError {
  override readonly name = 'NotLeaderError'
  constructor(leaderId: string | undefined) {
    super('ERR_NOT_LEADER', 'This replica does not lead its group; send the proposal to the leader.', {
      details: leaderId === undefined ? {} : { leaderId },
    })
  }
}

/** Sent, but no answer: it may have been appended. Resend the same bytes; the session answers exactly once. */
export class ProposalOutcomeUnknownError extends CipherlogError {
  static {
    recognizeCopies(this, 'ProposalOutcomeUnknownError')
  }

  override readonly name = 'ProposalOutcomeUnknownError'
  constructor(
    message = 'No answer came; the proposal may have been appended. Resend the same bytes to learn its outcome.',
  ) {
    super('ERR_OUTCOME_UNKNOWN', message)
  }
}

/** An invariant does not hold. The node must stop: a stopped node is repairable, a forked log is not. */
export class InvariantViolation extends CipherlogError {
  override readonly name = 'InvariantViolation'
  constructor(message: string, details: Readonly<Record<string, unknown>> = {}) {
    super('ERR_INVARIANT', message, { details })
  }
}

/** Throws {@link InvariantViolation} unless `condition` holds. Stays on in production. */
export function invariant(
  condition: boolean,
  message: string,
  details?: Readonly<Record<string, unknown>>,
): asserts condition {
  if (!condition) throw new InvariantViolation(message, details)
}

/** The `code` of a {@link CipherlogError}, else undefined. */
export function errorCode(error: unknown): string | undefined {
  return error instanceof CipherlogError ? error.code : undefined
}

/** The result of `work`, or undefined if it throws an error of this class. Any other error is passed on. */
export function unlessThrown<T>(expected: new (...args: never[]) => Error, work: () => T): T | undefined {
  try {
    return work()
  } catch (error) {
    if (error instanceof expected) return undefined
    throw error
  }
}

/** The value of a JSON text. Undefined if the text is not JSON. */
export const parseJson = (text: string): unknown => unlessThrown(SyntaxError, (): unknown => JSON.parse(text))

/**
 * Makes `instanceof type` true for the errors of the same class in other copies of the package. Next.js bundles one copy for pages
 * and one for routes, and both use one connection. Every class that applications can import calls this.
 * @param name - the same in every release. `type.name` would not do, because minifiers change it.
 */
export function recognizeCopies(type: { readonly prototype: Error }, name: string): void {
  const mark = Symbol.for(`cipherlog.error.${name}`)
  Object.defineProperty(type.prototype, mark, { value: true })
  function hasInstance(this: unknown, value: unknown): boolean {
    // Subclasses inherit this function, and must not match all errors of their parent.
    if (this !== type) return Function.prototype[Symbol.hasInstance].call(this, value)
    return typeof value === 'object' && value !== null && mark in value
  }
  Object.defineProperty(type, Symbol.hasInstance, { value: hasInstance, writable: true, configurable: true })
}
