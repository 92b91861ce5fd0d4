import { errorCode, NotLeaderError } from '@cipherlog/core'
import { expect, it } from 'vitest'
import { LogTip } from './log-tip.ts'

const never = (): Promise<void> => new Promise(() => {})
const noLeader = (): Promise<void> => Promise.reject(new NotLeaderError(undefined))

function replica(barrier: (second: number) => Promise<void>, isAsleep = (_second: number) => false) {
  let second = 0
  const asked: number[] = []
  const faults: unknown[] = []
  const tip = new LogTip({
    clock: { monotonic: () => second * 1000 },
    caughtUp: () => (asked.push(second), barrier(second)),
    isAsleep: () => isAsleep(second),
    onFatal: (error) => faults.push(error),
  })
  /** @returns the second in which the streams were ended. */
  async function wait(seconds: number, streams = 1): Promise<number | undefined> {
    for (const since = second; second < since + seconds; second++) {
      try {
        for (let i = 0; i < streams; i++) tip.requireFollowing(since * 1000)
      } catch (error) {
        expect(errorCode(error)).toBe('ERR_UNAVAILABLE')
        return second
      }
      await new Promise((resolve) => setImmediate(resolve))
    }
    return undefined
  }
  return { wait, asked, faults }
}

it('keeps the streams of an idle log, which share their barriers', async () => {
  const { wait, asked } = replica(() => Promise.resolve())
  expect(await wait(9, 100)).toBeUndefined()
  expect(asked).toEqual([2, 4, 6, 8])
})

it.each([
  ['has no leader', noLeader],
  ['cannot apply what is committed', never],
])('ends a stream whose replica %s, and lets the next one wait too', async (_, barrier) => {
  const { wait, faults } = replica(barrier)
  expect([await wait(60), await wait(60), faults]).toEqual([5, 8, []])
})

it('keeps a stream through an election', async () => {
  const { wait } = replica((second) => (second < 4 ? noLeader() : Promise.resolve()))
  expect(await wait(60)).toBeUndefined()
})

it('keeps new streams once the fault has ended', async () => {
  const { wait } = replica((second) => (second <= 5 ? noLeader() : Promise.resolve()))
  expect([await wait(60), await wait(60)]).toEqual([5, undefined])
})

it('leaves a sleeping group asleep, and checks it when it wakes', async () => {
  const { wait, asked } = replica(never, (second) => second < 30)
  expect([await wait(60), asked]).toEqual([33, [30]])
})

it('reports an error that no fault of the cluster explains', async () => {
  const bug = new TypeError('a bug')
  const { wait, faults } = replica(() => Promise.reject(bug))
  await wait(3)
  expect(faults).toEqual([bug])
})
