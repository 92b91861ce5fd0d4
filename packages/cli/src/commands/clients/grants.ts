/**
 * Grants on the command line: `orders:put,delete`. `orders/*` stands for everything below `orders`, but not for
 * `orders` itself.
 */
import { UsageError } from '@cipherlog/common/exit-codes'
import type { Grant } from '@cipherlog/format'
import { pollOperations, usualOperations } from '@cipherlog/format/grant-operations'

const writesNoEnvelope: readonly string[] = ['add', 'adjust', 'rekey', 'read', 'transact', 'erase', ...pollOperations]

/** @throws UsageError `ERR_USAGE`. Without operations, all of the built-in machines are granted. */
export function parseGrant(text: string): Grant {
  const [pattern, operations, ...rest] = text.split(':')
  const chosen = operations?.split(',') ?? usualOperations
  const isWellFormed = chosen.every((name) => /^[a-z][a-z0-9-]{0,31}$/.test(name))
  if (!/^(\*|[a-z0-9][a-z0-9._/-]*(\/\*)?)$/.test(pattern!) || rest.length > 0 || !isWellFormed) {
    throw new UsageError(
      `${JSON.stringify(text)} is not a grant; write it like orders:put,delete, or * for everything.`,
    )
  }
  // A writer of sealed values also needs the envelope of their key.
  const sealed = chosen.some((operation) => !writesNoEnvelope.includes(operation))
  return { namespaces: pattern!, operations: [...new Set(sealed ? ['envelope', ...chosen] : chosen)] }
}

export const isForPolls = ({ operations }: Grant): boolean => operations.some((name) => pollOperations.includes(name))

/** For an option that may be repeated. */
export function collectGrants(text: string, before: readonly Grant[] = []): Grant[] {
  return [...before, parseGrant(text)]
}
