/**
 * The operation `claim` of the built-in machines (rules 5). It uses up an idempotency key, and changes nothing else. With
 * claims, a client lets one log decide a key although its namespace spans groups (docs/reference/protocol.md "Claims").
 */
import type { NamespaceDefinition } from '@cipherlog/format'
import { claimsSince } from './rules.ts'

export const claimOperation = 'claim'

/** A claim concerns only its client's own keys. So the grant of any write that takes a key allows it. */
export const grantsOfClaim: readonly string[] = ['put', 'delete', 'append', 'add', 'adjust']

/** Whether a command is a claim. An application's own machine may have an operation of the same name. */
export function isClaim(op: string, namespace: NamespaceDefinition | undefined, rulesVersion: number): boolean {
  return (
    op === claimOperation &&
    rulesVersion >= claimsSince &&
    namespace !== undefined &&
    namespace.application === undefined
  )
}
