/**
 * Divides a bundle into the parts that are applied one after the other. A command with the argument `atomic` begins a run
 * of commands that are applied together or not at all (rules 4), so that many transactions of a session can share a bundle.
 */
import type { CommandArguments } from '@cipherlog/format'

export interface BundlePart {
  readonly first: number
  /** The number after that of its last command. */
  readonly end: number
  readonly isAtomic: boolean
}

/**
 * A run ends with its bundle at the latest. The argument has no effect inside a run or an atomic bundle.
 * @param args - the arguments of each command of the bundle.
 */
export function partsOf(isAtomic: boolean, args: readonly (CommandArguments | undefined)[]): BundlePart[] {
  if (isAtomic) return [{ first: 0, end: args.length, isAtomic }]
  const parts: BundlePart[] = []
  for (let first = 0; first < args.length;) {
    const count = args[first]?.atomic
    let end = Math.min(first + (count ?? 1), args.length)
    if (count === undefined) while (end < args.length && args[end]?.atomic === undefined) end++
    parts.push({ first, end, isAtomic: count !== undefined })
    first = end
  }
  return parts
}
