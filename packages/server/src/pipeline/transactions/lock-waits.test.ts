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
  expect(hurry.mock.calls).toEqual([['watcher'], ['watcher']])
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

test('a lock that does not end asks for the faster pace only at first, however many reads wait for it', async () => {
  const [lock, hurry] = [{ digest: Uint8Array.of(1) }, vi.fn()]
  let now = 0
  const waits = new LockWaits({
    ledger: { locks: { of: () => lock }, reads: { locksOn: () => [lock.digest.slice()] } },
    clock: { now: () => now, monotonic: () => now },
    leaves: { wait: (ms: number) => Promise.resolve((now += ms)) },
    stopped: () => false,
    hurry,
  } as unknown as LockWaitsOptions)
  for (let i = 0; i < 2; i++)
    await expect(waits.forKeys('orders', [Uint8Array.of(2)])).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
  expect(hurry.mock.calls.flat()).toEqual([...Array(4).fill('decision'), ...Array(396).fill('usual')])
})
