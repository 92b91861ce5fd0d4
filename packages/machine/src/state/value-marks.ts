/**
 * Spares a put the read of the value that it replaces, in a namespace whose values have never had a subject or an expiry.
 *
 * Invariant: in a namespace that was created under rules 8, a state has the namespace's mark if it has any such value.
 * So the mark changes no verdict. It is never removed, and a merge keeps the marks of both groups.
 */
import { omissionsSince, type Registry } from '@cipherlog/registry'
import { stateKeys } from './state-keys.ts'
import type { State, Transaction } from './state.ts'

export const valueMark = Uint8Array.of(1)

export class ValueMarks {
  readonly #state: Pick<State, 'get'>
  readonly #registry: Pick<Registry, 'rulesAtCreation'>
  /** By namespace. A mark that was rolled back stays here, which only costs reads. */
  readonly #known = new Map<string, boolean>()

  constructor(state: Pick<State, 'get'>, registry: Pick<Registry, 'rulesAtCreation'>) {
    this.#state = state
    this.#registry = registry
  }

  /** Whether no value of the namespace can have a subject or an expiry. */
  isPlain(namespace: string): boolean {
    if (!this.#keepsMark(namespace)) return false
    const isMarked = this.#known.get(namespace) ?? this.#state.get(stateKeys.valueMark(namespace)) !== undefined
    this.#known.set(namespace, isMarked)
    return !isMarked
  }

  /** Call it for each value with a subject or an expiry. */
  mark(transaction: Transaction, namespace: string): void {
    if (!this.#keepsMark(namespace)) return
    transaction.put(stateKeys.valueMark(namespace), valueMark)
    this.#known.set(namespace, true)
  }

  #keepsMark(namespace: string): boolean {
    return this.#registry.rulesAtCreation(namespace) >= omissionsSince
  }
}
