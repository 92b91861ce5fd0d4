import { existsSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import type { AuditReport } from '@cipherlog/audit'
import { CipherlogError } from '@cipherlog/core'
import { expect, onTestFinished, test, vi } from 'vitest'
import { checkedBackup, fromIntactReplica } from './checked-backup.ts'
import { UnusableBackupError } from './rebuild-backup.ts'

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

test('a replica that lacks a value is copied with its gap if the others have gone down', async () => {
  const to = await mkdtemp(join(tmpdir(), 'cipherlog-checked-'))
  onTestFinished(() => rm(to, { recursive: true }))
  const report = { problems: [{ code: 'ERR_AUDIT_BODY', where: 'leaf 9', message: '' }], findings: [] }
  const lacking = {
    error: new UnusableBackupError(to, report as unknown as AuditReport),
    status: vi.fn().mockResolvedValue({ peerId: 'aa' }),
  }
  const error = new CipherlogError('ERR_UNAVAILABLE', 'It does not answer.')
  const down = { error, status: vi.fn().mockRejectedValue(error) }
  const make = (replica: typeof down, keepsGaps: boolean) =>
    keepsGaps ? Promise.resolve(replica) : Promise.reject(replica.error)
  expect(await fromIntactReplica([lacking, down, down], to, make, () => {})).toBe(lacking)
})
