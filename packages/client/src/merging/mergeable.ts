/**
 * What all mergeable types have. A state is a plain value that can be sealed. Writers change their own copies, also
 * without a connection, and `merge` joins any two copies: in any order, in any grouping, and again and again, the result
 * is the same.
 */
export interface Mergeable<State> {
  /** The state before the first change. */
  readonly empty: State
  merge(a: State, b: State): State
  /**
   * The same state with other names of its writers. A type that counts for each writer needs it inside `mapOf`: a writer
   * counts from 0 again in an entry that was removed, and would otherwise use its old numbers twice.
   */
  renameWriters?(state: State, rename: (writer: string) => string): State
}
