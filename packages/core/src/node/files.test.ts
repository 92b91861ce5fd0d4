import { mkdir, mkdtemp, readdir, readFile, readlink, rm, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { replaceFile } from './files.ts'

test('concurrent replacements of a file leave one complete version and no temporary files', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'files-'))
  const contents = Array.from({ length: 8 }, (_, i) => new Uint8Array(1000 * (i + 1)).fill(i))
  await Promise.all(contents.map((content) => replaceFile(join(folder, 'file'), content)))
  expect(await readdir(folder)).toEqual(['file'])
  expect(contents).toContainEqual(new Uint8Array(await readFile(join(folder, 'file'))))
  await rm(folder, { recursive: true })
})

test('a replacement follows a chain of links, also to a missing file, and fails if the volume is missing', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'files-'))
  const link = join(folder, 'link')
  await symlink('second', link)
  await symlink(join('volume', 'file'), join(folder, 'second'))
  await expect(replaceFile(link, Uint8Array.of(0))).rejects.toMatchObject({ code: 'ENOENT' })
  await mkdir(join(folder, 'volume'))
  for (const byte of [1, 2]) {
    await replaceFile(link, Uint8Array.of(byte), `${link}.new`)
    expect([...(await readFile(join(folder, 'volume', 'file')))]).toEqual([byte])
  }
  expect(await readlink(link)).toBe('second')
  await symlink('loop', join(folder, 'loop'))
  await expect(replaceFile(join(folder, 'loop'), Uint8Array.of(0))).rejects.toMatchObject({ code: 'ELOOP' })
  await rm(folder, { recursive: true })
})
