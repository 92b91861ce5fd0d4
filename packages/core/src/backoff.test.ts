import { expect, it } from 'vitest'
import { doubledPause } from './backoff.ts'

it('doubledPause() doubles up to its bound, and stays there after any number of failures', () => {
  expect([0, 1, 2, 3, 5000].map((times) => doubledPause(25, 150, times))).toEqual([25, 50, 100, 150, 150])
  expect(doubledPause(25, 150)).toBe(50)
})
