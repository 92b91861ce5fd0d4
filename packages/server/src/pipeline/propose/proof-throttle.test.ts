import { errorCode, type TimedClock } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { ProofThrottle } from './proof-throttle.ts'

function throttled() {
  const timers: (() => void)[] = []
  const time = { ms: 0 }
  const clock: TimedClock = {
    now: () => time.ms,
    monotonic: () => time.ms,
    after: (_ms, run) => {
      timers.push(run)
      return () => undefined
    },
  }
  const throttle = new ProofThrottle(clock)
  /** A check that takes 50 ms. @returns its answer, or the code of the refusal. */
  const check = (owner: string, holds: boolean) =>
    throttle
      .check(owner, async () => {
        await Promise.resolve()
        time.ms += 50
        return [true, holds]
      })
      .then((answers) => answers[1], errorCode)
  return { throttle, time, timers, check }
}

test('a client that sends only invalid proofs gets a tenth of the verification time, without affecting others', async () => {
  const { time, check } = throttled()
  let failed = 0
  while (time.ms < 100_000) {
    if ((await check('flooder', false)) === false) failed++
    expect(await check('honest', true)).toBe(true)
  }
  // A tenth of 100 s, and the allowance of half a second, in checks of 50 ms
  expect(failed).toBeGreaterThanOrEqual(200)
  expect(failed).toBeLessThanOrEqual(211)
})

test('a few invalid proofs cause no throttling, and the throttling after many expires', async () => {
  const { time, check } = throttled()
  for (let i = 0; i < 10; i++) expect(await check('ana', false)).toBe(false)
  expect(await check('ana', true)).toBe(true)
  while ((await check('ana', false)) === false);
  expect(await check('ana', true)).toBe('ERR_BUSY')
  time.ms += 500
  expect(await check('ana', true)).toBe(true)
})

test('of many invalid proofs that arrive at once, only the first are checked', async () => {
  const { check } = throttled()
  const answers = await Promise.all(Array.from({ length: 100 }, () => check('flooder', false)))
  expect(answers.filter((answer) => answer === false).length).toBeLessThanOrEqual(14)
  expect(answers.at(-1)).toBe('ERR_BUSY')
})

test('only refusals to a throttled client are delayed, up to a byte limit', async () => {
  const { throttle, timers, check } = throttled()
  while ((await check('flooder', false)) === false);
  await throttle.holdRefusal('honest', 100)
  const held = throttle.holdRefusal('flooder', 10_000_000)
  await throttle.holdRefusal('flooder', 10_000_000)
  expect(timers).toHaveLength(1)
  timers[0]!()
  await held
  void throttle.holdRefusal('flooder', 10_000_000)
  expect(timers).toHaveLength(2)
})
