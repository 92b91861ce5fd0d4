import { expect, test, vi } from 'vitest'
import { concatBytes } from './bytes.ts'
import { inPieces, sleep, systemClock, type Random } from './environment.ts'

test('inPieces() serves small requests from one random buffer without reuse, and draws large requests separately', () => {
  const draws: Uint8Array[] = []
  const counting: Random = {
    bytes(length) {
      const drawn = Uint8Array.from({ length }, (_, i) => (i + 31 * draws.length) & 255)
      draws.push(drawn.slice())
      return drawn
    },
  }
  const random = inPieces(counting)
  const given = Array.from({ length: 256 }, () => random.bytes(16))
  expect(concatBytes(...given)).toEqual(draws.at(-1))
  const next = random.bytes(16)
  expect(next).toEqual(draws.at(-1)!.subarray(0, 16))
  expect(random.bytes(4097)).toEqual(draws.at(-1))
  // The caller owns the returned bytes, and may change them.
  next.fill(0)
  expect(random.bytes(16)).toEqual(draws.at(-2)!.subarray(16, 32))
})

test('a wait that is longer than one timer allows ends at its time, and can be cancelled in any part', () => {
  vi.useFakeTimers()
  try {
    const days = 86_400_000
    const [ended, cancelled] = [vi.fn(), vi.fn()]
    systemClock.after(60 * days, ended)
    const cancel = systemClock.after(60 * days, cancelled)
    vi.advanceTimersByTime(60 * days - 1)
    expect(ended).not.toHaveBeenCalled()
    cancel()
    vi.advanceTimersByTime(1)
    expect([ended.mock.calls.length, cancelled.mock.calls.length]).toEqual([1, 0])
  } finally {
    vi.useRealTimers()
  }
})

test('without setImmediate, a wait of 0 ms needs no timer, ends after pending promises, and can be cancelled', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout'] })
  vi.stubGlobal('setImmediate', undefined)
  try {
    const events: string[] = []
    systemClock.after(0, () => events.push('cancelled'))()
    const waited = sleep(systemClock, 0).then(() => events.push('waited'))
    for (let i = 0; i < 100; i++) await Promise.resolve()
    events.push('promises')
    await waited
    expect(events).toEqual(['promises', 'waited'])
  } finally {
    vi.unstubAllGlobals()
    vi.useRealTimers()
  }
})

test('under fake timers, a wait of 0 ms ends once, whether or not they advance', async () => {
  vi.useFakeTimers()
  try {
    const events: string[] = []
    systemClock.after(0, () => events.push('advanced'))
    vi.runAllTimers()
    systemClock.after(0, () => events.push('cancelled'))()
    await new Promise((resolve) => systemClock.after(0, () => resolve(events.push('waited'))))
    vi.runAllTimers()
    expect(events).toEqual(['advanced', 'waited'])
  } finally {
    vi.useRealTimers()
  }
})
