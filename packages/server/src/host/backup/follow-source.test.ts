import { expect, test, vi } from 'vitest'
import { answerFollower } from './follow-source.ts'

function memberWith(caughtUp: () => Promise<void>, { isAsleep = false, appliedIndex = 5 } = {}) {
  return {
    replicator: { isAsleep, status: () => ({ commitIndex: 5 }) },
    replica: { caughtUp: vi.fn(caughtUp) },
    ledger: { appliedIndex, hasEnded: false },
    trail: { checkpoint: () => undefined },
  }
}

/** @returns the number of barriers that each member has been asked for so far. */
async function askHeads(...members: ReturnType<typeof memberWith>[]): Promise<number[]> {
  await answerFollower({ groups: { root: members[0], members } } as never, 'heads')
  return members.map(({ replica }) => replica.caughtUp.mock.calls.length)
}

const atOnce = () => Promise.resolve()

test('only the first request waits for a log that cannot catch up, until it has done so', async () => {
  const stuck = Promise.withResolvers<void>()
  const members = [memberWith(atOnce), memberWith(() => stuck.promise)]
  expect(await askHeads(...members)).toEqual([1, 1])
  expect(await askHeads(...members)).toEqual([2, 1])
  stuck.resolve()
  await stuck.promise
  expect(await askHeads(...members)).toEqual([3, 2])
})

test('a sleeping log is woken only if it has not applied all that is committed', async () => {
  const asleep = [5, 4].map((appliedIndex) => memberWith(atOnce, { isAsleep: true, appliedIndex }))
  expect(await askHeads(...asleep)).toEqual([0, 1])
})
