/**
 * Finds the wrong clocks among several: those far from the median, if more than half of all clocks are near it.
 * Two clocks that differ tell only that one of them is wrong.
 */

/** One measurement of a clock. */
export interface ClockReading {
  readonly id: string
  /** Milliseconds by which it is ahead of the clock that measured it; negative: behind. */
  readonly offsetMs: number
}

export type ClockJudgement =
  | { readonly kind: 'agree' }
  /** Offsets are relative to the median of the clocks that agree. */
  | { readonly kind: 'wrong'; readonly clocks: readonly ClockReading[] }
  /** No majority of the clocks agrees. The readings are returned unchanged. */
  | { readonly kind: 'undecided'; readonly clocks: readonly ClockReading[] }

/**
 * Compares clocks with each other.
 * @param toleranceMs - the allowed distance from the median, in either direction.
 */
export function judgeClocks(readings: readonly ClockReading[], toleranceMs: number): ClockJudgement {
  if (readings.length === 0) return { kind: 'agree' }
  const middle = middleOf(readings.map(({ offsetMs }) => offsetMs))
  const wrong = readings.filter(({ offsetMs }) => Math.abs(offsetMs - middle) > toleranceMs)
  if (wrong.length === 0) return { kind: 'agree' }
  if (wrong.length * 2 >= readings.length) return { kind: 'undecided', clocks: readings }
  return { kind: 'wrong', clocks: wrong.map(({ id, offsetMs }) => ({ id, offsetMs: offsetMs - middle })) }
}

/** The median, the lower of two; `values` is not empty. */
export function middleOf(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b)
  return sorted[Math.floor((sorted.length - 1) / 2)]!
}

const units = [
  ['days', 86_400_000],
  ['hours', 3_600_000],
  ['minutes', 60_000],
] as const

/**
 * A length of time for people: `75 seconds`, `61 minutes`, `5 hours`. At least two of a unit, so that no digit is lost
 * that matters.
 */
export function formatDuration(ms: number): string {
  const length = Math.abs(ms)
  for (const [name, unitMs] of units) {
    if (length >= 2 * unitMs) return `${Math.round(length / unitMs)} ${name}`
  }
  const seconds = Math.round(length / 1000)
  return `${seconds} second${seconds === 1 ? '' : 's'}`
}

/**
 * `61 minutes ahead of …`, `75 seconds behind …`.
 * @param than - the owner of the reference clock, such as `the others'`.
 */
export function formatOffset(ms: number, than: string): string {
  return `${formatDuration(ms)} ${ms < 0 ? 'behind' : 'ahead of'} ${than}`
}
