/**
 * The interface of all mergeable types (state-based CRDTs). A state is a plain value that can be sealed. Writers change
 * their own copies, even offline, and `merge` joins any two copies. Merging is commutative, associative and idempotent.
 */
export interface Mergeable<State> {
  /** The state before the first change. */
  readonly empty: State
  merge(a: State, b: State): State
  /**
   * Returns the same state with its writers renamed. A type that counts per writer needs this inside `mapOf`: a writer
   * counts from 0 again in an entry that was removed, and would otherwise reuse its old numbers.
   */
  renameWriters?(state: State, rename: (writer: string) => string): State
  /**
   * Returns a writer that has given one number to two different changes, one in each state. A merge would lose at least one of
   * them, so `sync` refuses it. It must return undefined for all states that correct writers can make.
   */
  reusedWriter?(a: State, b: State): string | undefined
}
