import { mkdtemp, readdir, readFile, rm, truncate, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { writeNew } from '@cipherlog/common/files'
import { utf8 } from '@cipherlog/core'
import { generateX25519Identity, identityToRecipient } from 'age-encryption'
import { expect, onTestFinished, test } from 'vitest'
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
  const key = await generateX25519Identity()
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
  expect((await found(true)).sort()).toEqual(['a', 'b', 'backup.json'])
  await truncate(join(backup, 'b.age'), 200)
  await expect(found(false)).rejects.toMatchObject({ code: 'ERR_BACKUP_FOLDER' })
  // The part that can be read could pass for the whole.
  expect(await found(true)).toEqual([])
  expect(await readdir(scratch)).toEqual([])
})

test('a damaged header is a gap if the key opens other files, and a key that opens none is refused', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-decrypted-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const [backup, identity, key] = [join(folder, 'backup'), join(folder, 'key.txt'), await generateX25519Identity()]
  const files = encryptedFolder(backup, [await identityToRecipient(key)])
  for (const name of ['a', 'genesis.cbor', 'long']) await files.write(name, [new Uint8Array(100_000).fill(1)])
  const bytes = await readFile(join(backup, 'a.age'))
  await writeFile(join(backup, 'a.age'), bytes.with(40, bytes[40] === 65 ? 66 : 65))
  await truncate(join(backup, 'long.age'), 90_000)
  await writeFile(join(backup, '._long.age'), 'of another program')
  const damaged: string[] = []
  const found = () =>
    withDecrypted(backup, { identity, scratch: folder, onDamage: (text) => damaged.push(text) }, (copy) =>
      readdir(copy),
    )
  await writeFile(identity, await generateX25519Identity())
  await expect(found()).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
  await writeFile(identity, key)
  expect(await found()).toEqual(['genesis.cbor'])
  expect(damaged.sort()).toEqual(['a', 'long'].map((name) => expect.stringContaining(`${name}.age is damaged`)))
})
