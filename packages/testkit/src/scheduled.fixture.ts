/**
 * Runs the replicas of a test file on the simulator's scheduler. Their timers and messages then have the same order on every
 * machine and under any load, and `CIPHERLOG_SEED` decides their random choices.
 *
 * Virtual time passes whenever the test waits. Such a test must therefore wait only with the functions of this file, or with
 * `sleep(clock, ms)`: a real timer or file would take another amount of virtual time in each run.
 */
import { every, sleep, type TimedClock } from '@cipherlog/core'
import { afterAll, beforeEach, expect } from 'vitest'
import { patienceMs } from './eventually.ts'
import { createdAt } from './fixtures/paper-cluster.ts'
import { Prng } from './prng.ts'
import { seed } from './seed.fixture.ts'
import { Scheduler } from './simulation/world/scheduler.ts'

/** A timer of 0 ms takes this long. Otherwise a busy exchange of messages would keep time from passing. */
const turnMs = 0.25

/** Virtual time advances by at most this in one turn of the event loop, so that no distant timer overtakes a `setImmediate`. */
const stepMsMax = 1

let current: { readonly scheduler: Scheduler; readonly prng: Prng } | undefined

function running(): NonNullable<typeof current> {
  if (current === undefined) throw new Error('Call useScheduler() at the top of this test file.')
  return current
}

/** @param hook - `beforeAll` if the tests of the file share their replicas. Otherwise each test begins at the time 0. */
export function useScheduler(hook: (begin: () => void) => void = beforeEach): void {
  hook(startScheduler)
  afterAll(stopScheduler)
}

/** Drops the timers of an earlier start. */
export function startScheduler(): void {
  const scheduler = new Scheduler()
  current = { scheduler, prng: new Prng(seed) }
  every(clock, stepMsMax, () => {})
  void scheduler.run(() => current?.scheduler !== scheduler, Infinity)
}

export function stopScheduler(): void {
  current = undefined
}

/** Its date begins at the creation of the fixtures' clusters. */
export const clock: TimedClock = {
  now: () => createdAt + Math.floor(running().scheduler.now),
  monotonic: () => running().scheduler.now,
  after(ms, run) {
    const event = running().scheduler.after(Math.max(ms, turnMs), undefined, 'timer', run)
    return () => event.cancel()
  },
}

/** Uniform in [0, 1). */
export const random = (): number => running().prng.float()

/** As `expect.poll`, in virtual time: repeats `read` and the matcher until it passes, for at most {@link patienceMs}. */
export function poll<T>(read: () => T, intervalMs = 10, isNegated = false): ReturnType<typeof expect.poll<T>> {
  const repeat = async (matcher: string, args: unknown[]): Promise<void> => {
    for (const deadline = clock.monotonic() + patienceMs; ; await sleep(clock, intervalMs)) {
      try {
        const assertion = expect(await read())
        const target = isNegated ? assertion.not : assertion
        return void Reflect.apply(Reflect.get(target, matcher) as () => void, target, args)
      } catch (error) {
        if (clock.monotonic() > deadline) throw error
      }
    }
  }
  return new Proxy({} as ReturnType<typeof poll<T>>, {
    get: (_, name: string) =>
      name === 'not' ? poll(read, intervalMs, true) : (...args: unknown[]) => repeat(name, args),
  })
}

/** Waits until `condition` holds. */
export async function until(condition: () => boolean, what: string, msMax = patienceMs): Promise<void> {
  const deadline = clock.monotonic() + msMax
  while (!condition()) {
    if (clock.monotonic() > deadline) throw new Error(`timed out: ${what}`)
    await sleep(clock, 2)
  }
}
