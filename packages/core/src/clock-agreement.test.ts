import { describe, expect, test } from 'vitest'
import { formatOffset, judgeClocks } from './clock-agreement.ts'

const clocks = (...offsets: number[]) => offsets.map((offsetMs, i) => ({ id: 'abcdefg'[i]!, offsetMs }))

describe('judgeClocks()', () => {
  test('names the outlying clock and its offset, whichever node measured it', () => {
    expect(judgeClocks(clocks(0, 300, 3_600_000), 10_000)).toEqual({
      kind: 'wrong',
      clocks: [{ id: 'c', offsetMs: 3_599_700 }],
    })
    // Measured by the one that is wrong.
    expect(judgeClocks(clocks(0, -3_600_000, -3_600_000), 10_000)).toEqual({
      kind: 'wrong',
      clocks: [{ id: 'a', offsetMs: 3_600_000 }],
    })
    expect(judgeClocks(clocks(0, -60_000, 60_000, 5, -5), 10_000)).toMatchObject({
      clocks: [{ id: 'b' }, { id: 'c' }],
    })
  })

  test('blames no clock when two clocks or two equal halves disagree', () => {
    expect(judgeClocks(clocks(0, 3_600_000), 10_000).kind).toBe('undecided')
    expect(judgeClocks(clocks(0, 1, 3_600_000, 3_600_001), 10_000).kind).toBe('undecided')
    expect(judgeClocks(clocks(0, 60_000, 120_000), 10_000).kind).toBe('undecided')
  })

  test('reports nothing within the tolerance, or with fewer than two clocks', () => {
    expect(judgeClocks(clocks(0, 10_000), 10_000)).toEqual({ kind: 'agree' })
    expect(judgeClocks(clocks(0, 10_001), 10_000).kind).toBe('undecided')
    expect(judgeClocks(clocks(0), 10_000)).toEqual({ kind: 'agree' })
    expect(judgeClocks([], 10_000)).toEqual({ kind: 'agree' })
  })
})

test.each([
  [3_600_000, "60 minutes ahead of b's"],
  [-75_400, "75 seconds behind b's"],
  [1_000, "1 second ahead of b's"],
  [7_200_000, "2 hours ahead of b's"],
  [-31_536_000_000, "365 days behind b's"],
])('formatOffset(%d) reads %s', (ms, text) => {
  expect(formatOffset(ms, "b's")).toBe(text)
})
