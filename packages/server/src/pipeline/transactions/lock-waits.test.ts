import { Signal } from '@cipherlog/core'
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

test('the other watchers wake when the one that hurries leaves', async () => {
  const leaves = new Signal({ after: () => () => undefined })
  const waits = new LockWaits({ ledger: { locks: { size: 1 } }, leaves, hurry: vi.fn() } as unknown as LockWaitsOptions)
  const [leaving, woken] = [new AbortController(), vi.fn()]
  void waits.forLeaf(9000, leaving.signal)
  void waits.forLeaf(9000, new AbortController().signal).then(woken)
  leaving.abort()
  await new Promise(setImmediate)
  expect(woken).toHaveBeenCalled()
})
