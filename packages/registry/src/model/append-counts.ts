/**
 * The operation `count` of the machine `log` (rules 8). It changes nothing, and its leaf record has the number of the newest
 * append under its routing key (docs/reference/protocol.md "Numbered appends").
 */
import type { NamespaceDefinition } from '@cipherlog/format'
import { numberedAppendsSince } from './rules.ts'

export const countOperation = 'count'

/** A count reveals only what the public heads show to everyone. So either grant allows it. */
export const grantsOfCount: readonly string[] = ['read', 'append']

/** Whether the ledger numbers the appends of a namespace. */
export function numbersAppends(namespace: NamespaceDefinition | undefined, rulesVersion: number): boolean {
  return rulesVersion >= numberedAppendsSince && namespace?.machine === 'log' && namespace.application === undefined
}

/** Whether a command is a count. An application's own machine may have an operation of the same name. */
export function isCount(op: string, namespace: NamespaceDefinition | undefined, rulesVersion: number): boolean {
  return op === countOperation && numbersAppends(namespace, rulesVersion)
}
