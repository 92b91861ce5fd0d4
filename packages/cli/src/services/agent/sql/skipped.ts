/** Names a record that a view has skipped, for a warning. */
import type { UnreadableValue } from '@cipherlog/client'
import { describeRecord } from '@cipherlog/client/watch/unreadable'

export function describeSkipped(problem: UnreadableValue): string {
  const { code, details } = problem.error
  const { namespace, column } = details as { readonly namespace?: string; readonly column?: string }
  return `${describeRecord(problem)}: ${column === undefined ? code : `it does not fit the column ${namespace}.${column}`}`
}
