import { mkdtemp, readdir, readlink, rm, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { fileMemory } from './file-memory.ts'
import { createKeyringFile, openKeyringFile } from './keyring-file.ts'

test('several fileMemory() stores in one process can save to the same file concurrently', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'memory-'))
  const memories = Array.from({ length: 4 }, () => fileMemory(join(folder, 'memory')))
  for (let round = 1; round < 20; round++) {
    await Promise.all(memories.map((memory) => memory.save('log', Uint8Array.of(round))))
  }
  expect(await readdir(folder)).toEqual(['memory'])
  expect(await fileMemory(join(folder, 'memory')).load('log')).toEqual(Uint8Array.of(19))
  await rm(folder, { recursive: true })
})

test('a keyring that is saved through a link and through its real path at once keeps both changes', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'memory-'))
  const [link, real] = [join(folder, 'link'), join(folder, 'real')]
  const options = { passphrase: 'a passphrase', logN: 14 }
  await symlink(real, link)
  const keyrings = [await createKeyringFile(link, options), await openKeyringFile(real, options)]
  for (const [index, keyring] of keyrings.entries()) {
    keyring.add({ type: 'operator', cluster: new Uint8Array(32), index, secretKey: keyring.newSigningKey() })
  }
  await Promise.all(keyrings.map((keyring) => keyring.save()))
  expect(await readlink(link)).toBe(real)
  expect((await openKeyringFile(real, options)).entries).toHaveLength(2)
  await rm(folder, { recursive: true })
})

test('a full trusted-state file keeps the root log and the newest groups', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'memory-'))
  const originOf = (n: number) => `example.test/a/0123/${n.toString(16).padStart(32, '0')}/${n}`
  const memory = fileMemory(join(folder, 'memory'))
  for (let n = 0; n <= 65; n++) await memory.save(originOf(n), Uint8Array.of(n))
  const again = fileMemory(join(folder, 'memory'))
  const loaded = await Promise.all([0, 2, 3, 65].map(async (n) => (await again.load(originOf(n)))?.[0]))
  expect(loaded).toEqual([0, undefined, 3, 65])
  await rm(folder, { recursive: true })
})
