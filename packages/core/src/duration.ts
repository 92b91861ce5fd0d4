/** Durations as people write them: `500ms`, `60s`, `5m`, `36h`, `7d`, `25y`. */
import { counted } from './wording.ts'

/** Milliseconds of each unit. A year has 366 days, so that a term in years is never short. */
export const unitMs: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
  y: 31_622_400_000,
}

/** Milliseconds; undefined if the text is not a duration. */
export function durationMs(text: string): number | undefined {
  const match = /^(\d{1,12})(ms|s|m|h|d|y)$/.exec(text)
  return match === null ? undefined : Number(match[1]) * unitMs[match[2]!]!
}

const unitNames = { y: 'year', d: 'day', h: 'hour', m: 'minute', s: 'second', ms: 'millisecond' }

/** In the coarsest exact unit, so that nobody takes `6m` for months: `6 minutes`. @param ms - a whole number. */
export function spellDuration(ms: number): string {
  const [unit, name] = Object.entries(unitNames).find(([each]) => ms % unitMs[each]! === 0)!
  return counted(ms / unitMs[unit]!, name)
}
