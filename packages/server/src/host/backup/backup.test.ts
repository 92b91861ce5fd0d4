import { existsSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { openDataDirectory } from '@cipherlog/storage'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { addToBackup, backUp } from './backup.ts'
import { readRootBackupPoint } from './group-backups.ts'

let folder: string
beforeEach(async () => void (folder = await mkdtemp(join(tmpdir(), 'cipherlog-backup-'))))
afterEach(() => rm(folder, { recursive: true }))

test('backUp() writes nothing if the replica has published nothing', async () => {
  const [dataDir, to] = [join(folder, 'data'), join(folder, 'backup')]
  const owner = { cluster: new Uint8Array(32).fill(1), peerId: new Uint8Array(16).fill(2) }
  await (await openDataDirectory(dataDir, owner)).close()
  await expect(backUp({ ...owner, dataDir, to })).rejects.toMatchObject({ code: 'ERR_BACKUP_TRAIL' })
  expect(existsSync(to)).toBe(false)
  // A whole backup needs no other replica.
  const whole = { treeSize: 2, envelopes: 0, olderGenerations: [], groups: { event: 1, copied: ['ab'], missing: [] } }
  expect(await addToBackup({ ...owner, dataDir: join(folder, 'none'), to }, whole)).toEqual(whole)
})

test('a cluster with many logs is not copied without a key event that sets the backup point', async () => {
  // Only the root log of a cluster with many logs has entries of a directory.
  const state = (...letters: readonly string[]) => ({
    get: (key: Uint8Array) => (letters.includes(String.fromCharCode(key[0]!)) ? Uint8Array.of(1) : undefined),
  })
  await expect(readRootBackupPoint(state('d') as Parameters<typeof readRootBackupPoint>[0])).rejects.toMatchObject({
    code: 'ERR_BACKUP_TRAIL',
  })
  expect(await readRootBackupPoint(state() as Parameters<typeof readRootBackupPoint>[0])).toBeUndefined()
})
