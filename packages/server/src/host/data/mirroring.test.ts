import { setImmediate as nextTurn } from 'node:timers/promises'
import { aborted, silentLogger } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { Mirroring } from './mirroring.ts'

test('a failed mirror update is a finding until one succeeds, and an unresponsive bucket does not delay shutdown', async () => {
  const outcomes = [
    () => Promise.reject(new Error('outer', { cause: new Error('S3 returned 403.') })),
    () => Promise.resolve(),
    (signal: AbortSignal) => aborted(signal).then(() => signal.throwIfAborted()),
  ]
  let [now, updates, failures] = [0, 0, 0]
  const mirroring = new Mirroring({
    update: (signal) => outcomes[updates++]!(signal),
    intervalMs: 1000,
    selfId: 'aa',
    clock: { monotonic: () => now },
    logger: silentLogger,
    onFailure: () => void failures++,
  })
  const tickAt = (time: number): Promise<void> => {
    now = time
    mirroring.tick()
    return nextTurn()
  }
  for (const time of [0, 999]) await tickAt(time)
  expect(mirroring.problems()).toMatchObject([
    { code: 'mirror-fails', says: expect.stringContaining('(S3 returned 403)') as string },
  ])
  for (const time of [1000, 2000, 3000]) await tickAt(time)
  await mirroring.stop()
  expect([updates, failures, mirroring.problems()]).toEqual([3, 1, []])
})
