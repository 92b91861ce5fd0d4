import { describe, expect, test } from 'vitest'
import type { TimedClock } from './environment.ts'
import { extendingBytesMax, limitClock, Line, slowestBytesPerMs } from './line.ts'

/** A line with a time limit of one second, on virtual time. */
function setUp() {
  let now = 0
  const timers = new Map<() => void, number>()
  const clock: TimedClock = {
    now: () => now,
    monotonic: () => now,
    after: (ms, run) => (timers.set(run, now + ms), () => void timers.delete(run)),
  }
  const line = new Line(clock)
  const limit = limitClock(clock, line)
  const state = { endedAt: Infinity }
  const cancel = limit.after(1000, () => (state.endedAt = now))
  const pass = (ms: number): void => {
    for (const end = now + ms; now < end;) {
      now++
      for (const [run, at] of timers) if (at <= now && timers.delete(run)) run()
    }
  }
  /** One message arrives in records of TLS for this long. */
  const receive = (ms: number, bytesPerMs: number, pieceBytes = 16_000): void => {
    for (const end = now + ms; now < end;) {
      line.received(pieceBytes)
      const endWait = line.awaitPiece()
      pass(pieceBytes / bytesPerMs)
      endWait()
    }
  }
  return { line, limit, state, cancel, pass, receive }
}

describe('a time limit', () => {
  test.each([1, 10])('does not count the time of a message that arrives at %i times the minimum rate', (times) => {
    const { line, limit, state, pass, receive } = setUp()
    receive(60_000, times * slowestBytesPerMs)
    expect([limit.monotonic(), state.endedAt]).toEqual([0, Infinity])
    pass(3000)
    expect(state.endedAt).toBeGreaterThanOrEqual(61_000)
    expect(state.endedAt).toBeLessThanOrEqual(61_500)
    expect(line.isReceiving).toBe(false)
  })

  test('ends during a trickle', () => {
    const { state, receive } = setUp()
    receive(10_000, slowestBytesPerMs / 2, 160)
    expect(state.endedAt).toBeLessThanOrEqual(2000)
  })

  test('ends two seconds late if a fast sender stops within a message', () => {
    const { line, state, pass } = setUp()
    line.received(5_000_000)
    line.awaitPiece()
    pass(10_000)
    expect(state.endedAt).toBe(3000)
  })

  test('ignores whole messages, however many', () => {
    const { line, state, pass } = setUp()
    for (let i = 0; i < 200; i++) {
      line.received(10_000)
      pass(10)
    }
    expect(state.endedAt).toBe(1000)
  })

  test('ends although a message never does', () => {
    const { state, receive } = setUp()
    receive(20_000, extendingBytesMax / 8192, 65_536)
    expect(state.endedAt).toBeGreaterThan(8000)
    expect(state.endedAt).toBeLessThan(10_000)
  })

  test.each([
    [4000, 5000],
    [60_000, 11_000],
  ])('waits for a request that needs 10 s at the minimum rate, if its answer takes %i ms', (answerMs, endedAt) => {
    const { line, state, pass } = setUp()
    const answered = line.sending(10_000 * slowestBytesPerMs)
    expect(line.isReceiving).toBe(false)
    pass(answerMs)
    answered()
    pass(2000)
    expect(state.endedAt).toBe(endedAt)
  })

  test('can be cancelled after it has been extended', () => {
    const { state, cancel, pass, receive } = setUp()
    receive(5000, slowestBytesPerMs)
    cancel()
    pass(5000)
    expect(state.endedAt).toBe(Infinity)
  })
})
