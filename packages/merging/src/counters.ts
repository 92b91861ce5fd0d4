/**
 * Counters that many writers change concurrently. Each writer has its own count, and a merge takes the newest of each.
 */
import type { Mergeable } from './mergeable.ts'
import { advanced, joinClocks, renamed, type VectorClock } from './vector-clock.ts'

/** Counts by writer. */
export type Tally = VectorClock

export interface TallyType extends Mergeable<Tally> {
  value(state: Tally): number
  /**
   * @param writer - a name that no other copy uses. Name a device or a process, not a person, who may have two of them.
   */
  increment(state: Tally, writer: string, by?: number): Tally
}

/** A counter that only grows. */
export const tally: TallyType = {
  empty: {},
  merge: joinClocks,
  renameWriters: renamed,
  value: (state) => Object.values(state).reduce((sum, count) => sum + count, 0),
  increment(state, writer, by = 1) {
    checkAmount(by)
    return advanced(state, writer, by)
  },
}

/** The amounts that each writer has added and subtracted. */
export interface Balance {
  readonly up: Tally
  readonly down: Tally
}

export interface BalanceType extends Mergeable<Balance> {
  value(state: Balance): number
  /**
   * @param writer - a name that no other copy uses.
   * @param by - negative to count down.
   */
  add(state: Balance, writer: string, by: number): Balance
}

/** A counter that goes up and down. */
export const balance: BalanceType = {
  empty: { up: {}, down: {} },
  merge: (a, b) => ({ up: joinClocks(a.up, b.up), down: joinClocks(a.down, b.down) }),
  renameWriters: ({ up, down }, rename) => ({ up: renamed(up, rename), down: renamed(down, rename) }),
  value: ({ up, down }) => tally.value(up) - tally.value(down),
  add({ up, down }, writer, by) {
    checkAmount(Math.abs(by))
    return by < 0 ? { up, down: advanced(down, writer, -by) } : { up: advanced(up, writer, by), down }
  },
}

function checkAmount(by: number): void {
  if (!Number.isSafeInteger(by) || by < 0) throw new RangeError('a counter must change by a whole number')
}
