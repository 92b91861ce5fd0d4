import { expect, test } from 'vitest'
import type { TimedClock } from './environment.ts'
import { pollUntil } from './poll.ts'

const limits = { msMax: 100, pollMs: 50 }

/** A clock that jumps to the end of each pause. */
function jumpingClock(): Pick<TimedClock, 'monotonic' | 'after'> {
  let time = 0
  return {
    monotonic: () => time,
    after(ms, run) {
      time += ms
      run()
      return () => {}
    },
  }
}

test('pollUntil() returns the first value other than undefined and false', async () => {
  const clock = jumpingClock()
  const answers = [undefined, false, 0, 1]
  expect(await pollUntil(clock, limits, () => Promise.resolve(answers.shift()))).toBe(0)
  expect(clock.monotonic()).toBe(100)
})

test('pollUntil() checks once after the deadline, and then returns undefined', async () => {
  const clock = jumpingClock()
  const times: number[] = []
  expect(await pollUntil(clock, limits, () => void times.push(clock.monotonic()))).toBeUndefined()
  expect(times).toEqual([0, 50, 100, 150])
})

test('pollUntil() ends with the error of a check', async () => {
  await expect(pollUntil(jumpingClock(), limits, () => Promise.reject(new Error('broken')))).rejects.toThrow('broken')
})
