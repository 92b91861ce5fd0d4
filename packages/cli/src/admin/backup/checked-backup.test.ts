import { existsSync } from 'node:fs'
import { dirname } from 'node:path'
import { CipherlogError } from '@cipherlog/core'
import { expect, test, vi } from 'vitest'
import { checkedBackup } from './checked-backup.ts'

test('an encrypted backup deletes the plaintext copy left by a killed run, but only for the same target', async () => {
  const end = Promise.withResolvers<never>()
  const runs: Promise<unknown>[] = []
  /** @returns the scratch folder of a run that gets no further. */
  const begin = (target: string) =>
    new Promise<string>((resolve) => {
      const fetch = (to: string) => (resolve(dirname(to)), end.promise)
      runs.push(
        checkedBackup({
          target,
          to: target,
          earlier: [],
          cluster: new Uint8Array(32),
          recipients: ['age1'],
          fetch,
          onProgress: () => {},
        }),
      )
    })
  const [killed, other] = [await begin(`/a/${process.pid}`), await begin(`/b/${process.pid}`)]
  const next = await begin(`/a/${process.pid}`)
  expect([killed, other, next].map((folder) => existsSync(folder))).toEqual([false, true, true])
  end.reject(new Error('ended'))
  await Promise.allSettled(runs)
  expect([other, next].map((folder) => existsSync(folder))).toEqual([false, false])
})

test('an interrupted transfer is retried, and a cluster without a quorum is not', async () => {
  const attempts = async (error: Error): Promise<number> => {
    const fetch = vi.fn(() => Promise.reject(error))
    const options = {
      target: '/c',
      to: '/c',
      earlier: [],
      cluster: new Uint8Array(32),
      recipients: ['age1'],
      fetch,
      onProgress: () => {},
    }
    await expect(checkedBackup(options)).rejects.toBe(error)
    return fetch.mock.calls.length
  }
  expect(await attempts(new CipherlogError('ERR_UNAVAILABLE', 'Broken.', { cause: new Error('stream closed') }))).toBe(
    4,
  )
  expect(await attempts(new CipherlogError('ERR_UNAVAILABLE', 'Too few nodes run.'))).toBe(1)
})
