import { expect, test } from 'vitest'
import { jumpLastsMs, jumpMsMin, steadyTimeOf } from './steady-clock.ts'

const day = 86_400_000

function host() {
  const time = { real: 0, error: 0, suspended: 0 }
  const clock = { now: () => 20_000 * day + time.real + time.error, monotonic: () => time.real - time.suspended }
  const steady = steadyTimeOf(clock, () => time.real)
  /** How far the steady time is from the real one after a change. */
  const errorAfter = (change: Partial<typeof time>): number => {
    Object.assign(time, change)
    return steady() - 20_000 * day - time.real
  }
  return errorAfter
}

test('a clock that jumps ahead and is corrected has no lasting effect, however often that happens', () => {
  const errorAfter = host()
  const changes = [
    { error: day },
    { real: jumpLastsMs - 1 },
    { error: 0 },
    { error: jumpMsMin + 1 },
    { real: 2 * jumpLastsMs - 2 },
    { error: 0 },
  ]
  expect(changes.map(errorAfter)).toEqual(changes.map(() => 0))
})

test('a clock jump is accepted once it has persisted', () => {
  const errorAfter = host()
  expect([{ error: day }, { real: jumpLastsMs - 1 }, { real: jumpLastsMs }].map(errorAfter)).toEqual([0, 0, day])
})

test('a clock that was set back may return at once, but no further', () => {
  const errorAfter = host()
  expect([{ error: -day }, { real: 2 * jumpLastsMs }, { error: 0 }, { error: day }].map(errorAfter)).toEqual([
    -day,
    -day,
    0,
    0,
  ])
})

test('a small forward step, a backward step and time spent suspended take effect at once', () => {
  expect(host()({ error: jumpMsMin })).toBe(jumpMsMin)
  expect(host()({ error: -day })).toBe(-day)
  const errorAfter = host()
  expect([{ real: day, suspended: day }, { error: day }].map(errorAfter)).toEqual([0, 0])
})
