/**
 * Keeps the lives of a map's entry apart. A removal ends a life, and the next change begins from the empty state. A copy that
 * has not seen the removal may still bring the old state back, and both are then merged. So the writers of each life have
 * names of their own in the state: `writer`, a separator, and the number of removals before.
 *
 * The first life uses plain names, so an entry that was never removed is stored as its type made it. Each enclosing map adds
 * its number to a name that has one already, so that the last number is always that of the outermost map.
 */
import type { Mergeable } from './mergeable.ts'

const separator = '\0'
/** The suffix that marks the writers of other lives while a change runs. */
const otherLife = `${separator}-`

/** The name under which the clock of a map counts the removals of an entry. */
export const removalsOf = (name: string): string => `${separator}${name}${separator}removed`

/** The name that the application gave a writer, without its lives. */
export const plainWriter = (writer: string): string => writer.split(separator)[0]!

/** Applies a change in which the writers of this life have their plain names. */
export function changeInLife<State>(
  type: Mergeable<State>,
  state: State,
  life: number,
  change: (state: State) => State,
): State {
  if (type.renameWriters === undefined) return change(state)
  const suffix = `${separator}${life}`
  const isPlain = (writer: string): boolean => life === 0 && !writer.includes(separator)
  const plain = type.renameWriters(state, (writer) => {
    if (isPlain(writer)) return writer
    return writer.endsWith(suffix) ? writer.slice(0, -suffix.length) : writer + otherLife
  })
  return type.renameWriters(change(plain), (writer) => {
    if (isPlain(writer)) return writer
    return writer.endsWith(otherLife) ? writer.slice(0, -otherLife.length) : writer + suffix
  })
}
