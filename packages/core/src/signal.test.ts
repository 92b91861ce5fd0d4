import { expect, test } from 'vitest'
import { Signal } from './signal.ts'

function signalWithTimers(): { signal: Signal; timers: Set<() => void> } {
  const timers = new Set<() => void>()
  const signal = new Signal({
    after(_ms, run) {
      timers.add(run)
      return () => timers.delete(run)
    },
  })
  return { signal, timers }
}

test('Signal wakes all waiters and cancels their timers', async () => {
  const { signal, timers } = signalWithTimers()
  const waits = [signal.wait(undefined), signal.wait(10)]
  expect(timers.size).toBe(1)
  signal.wake()
  await Promise.all(waits)
  expect(timers.size).toBe(0)
})

test('Signal ends a wait at its timeout or abort', async () => {
  const { signal, timers } = signalWithTimers()
  const timedOut = signal.wait(10)
  for (const run of timers) run()
  await timedOut
  const controller = new AbortController()
  const aborted = signal.wait(10, controller.signal)
  controller.abort()
  await Promise.all([aborted, signal.wait(10, controller.signal)])
  expect(timers.size).toBe(0)
})
