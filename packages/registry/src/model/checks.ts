/**
 * The operation `check` of the machine `kv` (rules 4): a condition without a value. It changes nothing, and makes its
 * atomic bundle fail if the key has changed (docs/reference/protocol.md "Bundles").
 */
import type { NamespaceDefinition } from '@cipherlog/format'
import { transactionsSince } from './rules.ts'

export const checkOperation = 'check'

/** The operation that a grant must name for a client to lock keys and to decide transactions across groups. */
export const transactOperation = 'transact'

/** A check reveals only a position, which the log shows to everyone. So any of these grants allows it. */
export const grantsOfCheck: readonly string[] = [transactOperation, 'put', 'delete', 'read']

/** Whether a command is a check. An application's own machine may have an operation of the same name. */
export function isCheck(op: string, namespace: NamespaceDefinition | undefined, rulesVersion: number): boolean {
  return (
    op === checkOperation &&
    rulesVersion >= transactionsSince &&
    namespace?.machine === 'kv' &&
    namespace.application === undefined
  )
}
