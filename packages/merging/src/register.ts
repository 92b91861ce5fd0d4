/**
 * A last-writer-wins register. The time of a change comes from its writer's clock, but is always later than the
 * previous change. So a slow clock never loses a change to an older one that its writer had seen.
 */
import { systemClock } from '@cipherlog/core'
import type { Mergeable } from './mergeable.ts'
import { advanced, compareClocks, joinClocks, type VectorClock } from './vector-clock.ts'

export interface Register<T> {
  /** Undefined before the first change. */
  readonly last?: { readonly value: T; readonly time: number; readonly writer: string }
  /** Tells whether a change knew of another one. */
  readonly clock: VectorClock
}

export interface RegisterType extends Mergeable<Register<never>> {
  merge<T>(a: Register<T>, b: Register<T>): Register<T>
  /** Undefined before the first change. */
  value<T>(state: Register<T>): T | undefined
  /**
   * @param writer - a name that no other copy uses.
   * @param now - milliseconds; default: this machine's clock.
   */
  set<T>(state: Register<T>, writer: string, value: T, now?: number): Register<T>
  /** Whether two copies were changed without knowledge of each other, so that a merge drops one of the values. */
  conflict(a: Register<unknown>, b: Register<unknown>): boolean
}

/** A last-writer-wins register. */
export const register: RegisterType = {
  empty: { clock: {} },
  merge: (a, b) => ({ ...(isLater(a.last, b.last) ? a : b), clock: joinClocks(a.clock, b.clock) }),
  value: ({ last }) => last?.value,
  set({ last, clock }, writer, value, now = systemClock.now()) {
    return { last: { value, time: Math.max(now, (last?.time ?? 0) + 1), writer }, clock: advanced(clock, writer) }
  },
  conflict: (a, b) => compareClocks(a.clock, b.clock) === 'concurrent',
}

function isLater<T>(a: Register<T>['last'], b: Register<T>['last']): boolean {
  if (a === undefined || b === undefined) return b === undefined
  return a.time === b.time ? a.writer >= b.writer : a.time > b.time
}
