import { systemClock } from '@cipherlog/core'
import { routingKeyOf } from '@cipherlog/registry'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { testWorld } from '../fixtures/test-world.fixture.ts'
import { holdFactor, holdMsMax, roundCommandsMin, Rounds } from './rounds.ts'

describe('Rounds', () => {
  let rounds: Rounds
  beforeEach(() => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'setImmediate', 'clearImmediate', 'performance'] })
    rounds = new Rounds(systemClock)
  })
  afterEach(() => vi.useRealTimers())

  /** Sends two bundles. The first is answered after `ms`. @returns the function that answers the second. */
  function firstOfTwoAnswered(commands: number, ms: number): () => void {
    const [first, second] = [rounds.sent(commands - 1), rounds.sent(1)]
    vi.advanceTimersByTime(ms)
    expect(rounds.next).toBeUndefined()
    first()
    return second
  }

  test('delays no bundle after a round with a single bundle or few commands', () => {
    rounds.sent(256)()
    expect(rounds.next).toBeUndefined()
    firstOfTwoAnswered(roundCommandsMin - 1, 5)
    expect(rounds.next).toBeUndefined()
  })

  test('delays new bundles from the first answer of a round until just after its last answer', async () => {
    const answerLast = firstOfTwoAnswered(roundCommandsMin, 5)
    answerLast()
    const { next } = rounds
    expect(next).toBeDefined()
    vi.advanceTimersByTime(0)
    expect(rounds.next).toBeUndefined()
    await next
    expect(vi.getTimerCount()).toBe(0)
  })

  test.each([
    [5, 5 * holdFactor],
    [2_000, holdMsMax],
  ])('waits only once for an unresponsive log, if the first answer took %i ms', (firstMs, heldMs) => {
    const answerLate = firstOfTwoAnswered(roundCommandsMin, firstMs)
    vi.advanceTimersByTime(heldMs - 1)
    expect(rounds.next).toBeDefined()
    vi.advanceTimersByTime(1)
    expect(rounds.next).toBeUndefined()
    rounds.sent(256)()
    expect(rounds.next).toBeUndefined()
    answerLate()
    expect(rounds.next).toBeUndefined()
  })
})

test('callers that write to two logs in turn share one bundle for each log and round', async () => {
  const { testLog, operator, connect } = await testWorld()
  await operator.enableGroups()
  await testLog.groups[0]!.split(routingKeyOf('orders'))
  await testLog.groups[0]!.record()
  // No timer ends a round, so the result does not depend on the speed of the machine.
  let ms = 0
  const after = (wait: number, run: () => void) => (wait === 0 ? systemClock.after(0, run) : () => undefined)
  const clock = { now: () => testLog.clock.now(), monotonic: () => (ms += 0.01), after }
  const log = await connect({ clock })
  try {
    const write = (n: number) => (n % 2 === 0 ? log.kv('orders').put('a', n) : log.log('audit').append(n))
    await Promise.all([write(0), write(1)])
    testLog.intercept = async ({ group }, next) => {
      if (group === testLog.groups[2]) for (let i = 0; i < 3; i++) await new Promise(setImmediate)
      return next()
    }
    const bundles = new Set<string>()
    // Half of the callers of each bundle write to the other log next.
    const caller = async (n: number): Promise<void> => {
      for (const to of [n, n >> 1, n >> 2]) bundles.add((await write(to)).position.replace(/\.\d+$/, ''))
    }
    await Promise.all(Array.from({ length: 2 * roundCommandsMin }, (_, n) => caller(n)))
    expect(bundles.size).toBe(2 * 3)
  } finally {
    await log.close()
  }
})
