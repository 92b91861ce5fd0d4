import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { StorageFailedError } from '@cipherlog/storage'
import { expect, onTestFinished, test, vi } from 'vitest'
import { followCluster } from './follow-cluster.ts'
import { FollowedFolder } from './followed-folder.ts'

test('a full disk is reported with the folder of the backup, and not as that of a node', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'follow-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const full = new StorageFailedError('the trail', Object.assign(new Error('write'), { code: 'ENOSPC' }))
  const opening = vi.spyOn(FollowedFolder, 'open').mockRejectedValue(full)
  onTestFinished(() => opening.mockRestore())
  const { signal } = new AbortController()
  const options = {
    cluster: new Uint8Array(32),
    connect: async () => [],
    once: false,
    signal,
    onCurrent() {},
    warn() {},
  }
  await expect(followCluster(folder, options)).rejects.toMatchObject({
    code: 'ERR_STORAGE_FAILED',
    message: `The backup in ${folder} cannot be written. There is no space left for the trail; free some on its disk, then start the backup again.`,
  })
})
