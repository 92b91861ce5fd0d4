/**
 * Vector clocks: how many changes of each writer a state contains. They tell what happened before what, without a common
 * clock.
 */
import { kindOf } from '@cipherlog/value/realm'

/** Changes by name of their writer; a writer without changes is absent. */
export type VectorClock = Readonly<Record<string, number>>

/** `concurrent`: each contains a change that the other one lacks. */
export type Order = 'equal' | 'before' | 'after' | 'concurrent'

/** Whether `a` happened before `b`. */
export function compareClocks(a: VectorClock, b: VectorClock): Order {
  const [aHasMore, bHasMore] = [hasMore(a, b), hasMore(b, a)]
  if (aHasMore) return bHasMore ? 'concurrent' : 'after'
  return bHasMore ? 'before' : 'equal'
}

const hasMore = (a: VectorClock, b: VectorClock): boolean =>
  Object.entries(a).some(([writer, changes]) => changes > countOf(b, writer))

/** Changes of a writer. */
export function countOf(clock: VectorClock, writer: string): number {
  return Object.hasOwn(clock, writer) ? clock[writer]! : 0
}

/** The clock after one more change, or `by` more. */
export function advanced(clock: VectorClock, writer: string, by = 1): VectorClock {
  return { ...clock, [writer]: countOf(clock, writer) + by }
}

const isClock = (clock: unknown): boolean =>
  kindOf(clock) === 'Object' && Object.values(clock as object).every((count) => typeof count === 'number')

/** The clock of a state that contains both. @throws TypeError if one is another value, which the result would replace. */
export function joinClocks(a: VectorClock, b: VectorClock): VectorClock {
  if (!isClock(a) || !isClock(b))
    throw new TypeError('a state does not have this mergeable type; check the name and the type')
  const writers = new Set([...Object.keys(a), ...Object.keys(b)])
  return Object.fromEntries([...writers].map((writer) => [writer, Math.max(countOf(a, writer), countOf(b, writer))]))
}

/** The same record under other names of its writers. */
export function renamed<T>(
  byWriter: Readonly<Record<string, T>>,
  rename: (writer: string) => string,
): Record<string, T> {
  return Object.fromEntries(Object.entries(byWriter).map(([writer, value]) => [rename(writer), value]))
}
