/**
 * Spares a put the read of the value that it replaces, in a namespace whose values have never had a subject or an expiry.
 *
 * Invariant: in a namespace that was created under rules 8, a state has the namespace's mark if it has any such value.
 * So the mark changes no verdict. It is never removed, and a merge keeps the marks of both groups.
 */
import { stateKeys } from './state-keys.ts'
import type { Transaction } from './state.ts'

export const valueMark = Uint8Array.of(1)

/** By namespace. A mark is read once for each bundle, because its read costs as much as that of a value. */
const known = new WeakMap<Transaction, Map<string, boolean>>()

export function isMarked(state: Transaction, namespace: string): boolean {
  let marks = known.get(state)
  if (marks === undefined) known.set(state, (marks = new Map()))
  if (!marks.has(namespace)) marks.set(namespace, state.get(stateKeys.valueMark(namespace)) !== undefined)
  return marks.get(namespace)!
}

export function mark(state: Transaction, namespace: string): void {
  if (isMarked(state, namespace)) return
  state.put(stateKeys.valueMark(namespace), valueMark)
  known.get(state)!.set(namespace, true)
}
