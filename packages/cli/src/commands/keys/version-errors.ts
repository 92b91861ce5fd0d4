/** Explains refusals about a key version. The log's own advice is for programs that build key events. */
import { CipherlogError } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import type { KeysetEntry } from '@cipherlog/registry'

/**
 * Rewords the refusal of a version that does not exist. Other errors are returned unchanged.
 * @param name - the keyset, as the user has named it.
 */
export function asUnknownVersion(cause: unknown, { versions }: KeysetEntry, name: string, keyEpoch: number): unknown {
  if (!hasCode(cause, 'ERR_REGISTRY_UNKNOWN') || versions.has(keyEpoch)) return cause
  const message = `The key of ${name} has no version ${keyEpoch}, so nothing was changed. Its newest version is ${Math.max(...versions.keys())}; \`cipherlog keys list\` shows all versions.`
  return new CipherlogError(cause.code, message, { cause, details: cause.details })
}

/** Rewords the refusal to destroy the active version. Other errors are returned unchanged. */
export function asStillActive(cause: unknown, keyset: KeysetEntry, name: string, keyEpoch: number): unknown {
  const { activatedBy, replacedBy, compromised } = keyset.versions.get(keyEpoch) ?? {}
  const isActive = activatedBy !== undefined && replacedBy === undefined && compromised === undefined
  if (!isActive || !hasCode(cause, 'ERR_KEY_NEEDED', 'ERR_REGISTRY_KEY_STATE')) return cause
  const move = keyset.suite === suites.hpkeXwing ? 'rewrap' : 'rekey'
  const message = `Version ${keyEpoch} is the active key of ${name}, so it was not destroyed. First replace it with \`cipherlog keys rotate ${name}\`, move its data with \`cipherlog keys ${move} ${name}\`, and retire it with \`cipherlog keys retire ${name} ${keyEpoch}\`.`
  return new CipherlogError(cause.code, message, { cause, details: cause.details })
}

function hasCode(error: unknown, ...codes: readonly string[]): error is CipherlogError {
  return error instanceof CipherlogError && codes.includes(error.code)
}
