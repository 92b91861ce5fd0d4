import { expect, test } from 'vitest'
import { millisecondsOf } from './log-time.ts'

const ms = Date.UTC(2027, 0, 4)

test.each([ms / 1000, new Date(ms / 1000), 1e9, 1e11 - 1])('millisecondsOf() refuses %s as Unix seconds', (moment) => {
  expect(() => millisecondsOf('until', moment)).toThrow(/^until is 197.*multiply Unix seconds by 1000$/)
})

test.each([ms, new Date(ms), 0, 1e9 - 1, 1e11])('millisecondsOf() keeps the time %s', (moment) => {
  expect(millisecondsOf('since', moment)).toBe(Number(moment))
})
