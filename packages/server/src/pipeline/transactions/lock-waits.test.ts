import { expect, test, vi } from 'vitest'
import { LockWaits, type LockWaitsOptions } from './lock-waits.ts'

test('while keys are locked, one of the waiting watchers hurries the root log, and wakes to do so again', async () => {
  const [locks, hurry, wait] = [{ size: 0 }, vi.fn(), vi.fn((_ms: number) => Promise.resolve())]
  const waits = new LockWaits({ ledger: { locks }, leaves: { wait }, hurry } as unknown as LockWaitsOptions)
  const twoWatchers = () => Promise.all([1, 2].map(() => waits.forLeaf(9000, new AbortController().signal)))
  await twoWatchers()
  locks.size = 1
  await twoWatchers()
  await twoWatchers()
  expect(hurry.mock.calls).toEqual([[true], [true]])
  expect(wait.mock.calls.map(([ms]) => ms)).toEqual([9000, 9000, 25, 9000, 25, 9000])
})
