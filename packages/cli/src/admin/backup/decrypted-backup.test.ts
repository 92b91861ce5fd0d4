import { mkdtemp, readdir, rm, truncate } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { utf8 } from '@cipherlog/core'
import { generateIdentity, identityToRecipient } from 'age-encryption'
import { expect, onTestFinished, test } from 'vitest'
import { writeNew } from '../../files.ts'
import { encryptedFolder } from './encrypted-backup.ts'
import { withDecrypted } from './decrypted-backup.ts'

test('a damaged backup that was not selected does not prevent the restore of an older one', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-decrypted-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const [backup, identity, scratch] = ['backup', 'key.txt', 'scratch'].map((name) => join(folder, name)) as [
    string,
    string,
    string,
  ]
  const key = await generateIdentity()
  await writeNew(identity, key)
  const encryptedTo = [await identityToRecipient(key)]
  const files = encryptedFolder(backup, encryptedTo)
  await files.writeManifest({ version: 1, time: 0, encryptedTo, logs: [] })
  await files.writePlain('digests.txt', [])
  for (const name of ['a', 'b']) {
    await files.write(
      name,
      (async function* () {
        yield await Promise.resolve(utf8(name))
      })(),
    )
  }
  const found = (mayBeDamaged: boolean) =>
    withDecrypted(backup, { identity, scratch, mayBeDamaged }, (copy) => readdir(copy))
  expect((await found(true)).sort()).toEqual(['a', 'b'])
  await truncate(join(backup, 'b.age'), 200)
  await expect(found(false)).rejects.toMatchObject({ code: 'ERR_BACKUP_FOLDER' })
  // The part that can be read could pass for the whole.
  expect(await found(true)).toEqual([])
  expect(await readdir(scratch)).toEqual([])
})
