/** A fault in a leaf, which becomes a problem in the report. It is never a failure of the auditing host. */
import { CipherlogError, InvariantViolation } from '@cipherlog/core'

export class LeafProblem extends CipherlogError {
  override readonly name = 'LeafProblem'

  constructor(message: string, code = 'ERR_AUDIT_REPLAY', cause?: unknown) {
    super(code, message, { cause })
  }
}

const needsOtherSoftware: ReadonlySet<string> = new Set(['ERR_RULES_UNKNOWN', 'ERR_MACHINE_UNKNOWN'])

/**
 * Runs a check of the log's rules. A refusal becomes a {@link LeafProblem} with the rule's own code. An {@link
 * InvariantViolation} is a fault of this software and is passed on.
 */
export async function byTheRules<T>(check: () => T | Promise<T>): Promise<T> {
  try {
    return await check()
  } catch (error) {
    if (!(error instanceof CipherlogError) || error instanceof InvariantViolation || error instanceof LeafProblem) {
      throw error
    }
    const finding = needsOtherSoftware.has(error.code)
      ? 'This leaf cannot be checked'
      : "The log's rules do not allow this leaf here"
    throw new LeafProblem(`${finding}: ${error.message}`, error.code, error)
  }
}
