import { execFileSync } from 'node:child_process'
import { mkdir, mkdtemp, rm, symlink, truncate, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeEach, describe, expect, test } from 'vitest'
import { utf8 } from '@cipherlog/core'
import { tilePath } from '@cipherlog/merkle/verify'
import { needsUnix, testUnless } from '@cipherlog/testkit/skipping'
import { trailDirectory } from './node.ts'

const root = await mkdtemp(join(tmpdir(), 'cipherlog-audit-'))
afterAll(() => rm(root, { recursive: true, force: true }))

let directory: string
beforeEach(async () => {
  directory = await mkdtemp(join(root, 'trail-'))
  await mkdir(join(directory, 'tile/0'), { recursive: true })
  await writeFile(join(directory, 'checkpoint'), 'a note')
  await writeFile(join(directory, 'tile/0/000'), new Uint8Array(8192))
})

const listed = async () => (await trailDirectory(directory).list()).toSorted((a, b) => (a.path < b.path ? -1 : 1))
const unreadable = (says: RegExp) =>
  expect.objectContaining({ code: 'ERR_AUDIT_SOURCE', message: expect.stringMatching(says) as string })

describe('trailDirectory()', () => {
  test('lists files with their sizes, and reads the range asked for', async () => {
    expect(await listed()).toEqual([
      { path: 'checkpoint', bytes: 6 },
      { path: 'tile/0/000', bytes: 8192 },
    ])
    const bytes = await trailDirectory(directory).read('checkpoint', 2, 4)
    expect(bytes).toEqual(utf8('note'))
    expect(bytes.constructor).toBe(Uint8Array)
    expect(await trailDirectory(directory).read('checkpoint', 6, 0)).toHaveLength(0)
  })

  test('names full tiles by runs if it is asked to, across folders and around a gap', async () => {
    await mkdir(join(directory, 'tile/0/x001'))
    for (let index = 1; index < 1010; index++)
      if (index !== 500) await writeFile(join(directory, tilePath(0, index)), 'x')
    const files = await trailDirectory(directory).list({ runs: true })
    expect(files.map(({ path, bytes, run }) => `${path} ${bytes ?? `and ${run!.count - 1} more`}`).toSorted()).toEqual([
      'checkpoint 6',
      'tile/0/000 and 499 more',
      'tile/0/501 and 506 more',
      'tile/0/x001/008 1',
      'tile/0/x001/009 1',
    ])
    expect(await files.at(-1)!.run!.sizeOf('tile/0/000')).toBe(8192)
    expect(await listed()).toHaveLength(1010)
  })

  test('still has the listed checkpoint and partial tile after a running node has replaced them', async () => {
    await mkdir(join(directory, 'tile/0/001.p'))
    await writeFile(join(directory, 'tile/0/001.p/1'), 'one hash')
    const source = trailDirectory(directory)
    await source.list()
    await rm(join(directory, 'tile/0/001.p'), { recursive: true })
    await writeFile(join(directory, 'checkpoint'), 'the next note')
    expect(await source.read('tile/0/001.p/1', 4, 4)).toEqual(utf8('hash'))
    expect(await source.read('checkpoint', 0, 6)).toEqual(utf8('a note'))
  })

  testUnless(needsUnix('the links'))(
    'reports symbolic links instead of following them, whether they leave the trail or form a cycle',
    async () => {
      await symlink('/dev/zero', join(directory, 'policy-chain'))
      await symlink(directory, join(directory, 'tile/again'))
      await symlink('nowhere', join(directory, 'tile/0/001'))
      expect(await listed()).toEqual([
        { path: 'checkpoint', bytes: 6 },
        { path: 'policy-chain', bytes: undefined },
        { path: 'tile/0/000', bytes: 8192 },
        { path: 'tile/0/001', bytes: undefined },
        { path: 'tile/again', bytes: undefined },
      ])
      await expect(trailDirectory(directory).read('policy-chain', 0, 8)).rejects.toThrow(unreadable(/ELOOP/))
    },
  )

  testUnless(needsUnix('the named pipes'))('reports a named pipe in place of a file, without hanging', async () => {
    execFileSync('mkfifo', [join(directory, 'policy-chain')])
    expect(await listed()).toContainEqual({ path: 'policy-chain', bytes: undefined })
    await expect(trailDirectory(directory).read('policy-chain', 0, 8)).rejects.toThrow(
      unreadable(/no longer a regular file/),
    )
  })

  test('treats a folder with the name of a tile as a folder, and lists its contents', async () => {
    await mkdir(join(directory, 'tile/0/001'))
    await writeFile(join(directory, 'tile/0/001/000'), 'x')
    expect((await listed()).map(({ path }) => path)).toEqual(['checkpoint', 'tile/0/000', 'tile/0/001/000'])
    await expect(trailDirectory(directory).read('tile/0/001', 0, 8)).rejects.toThrow(
      unreadable(/no longer a regular file/),
    )
  })

  test('a file that vanished or shrank after it was listed gives a typed error with its name', async () => {
    await truncate(join(directory, 'checkpoint'), 3)
    await expect(trailDirectory(directory).read('checkpoint', 0, 6)).rejects.toThrow(
      unreadable(/checkpoint became shorter/),
    )
    await expect(trailDirectory(directory).read('tile/0/009', 0, 6)).rejects.toThrow(
      unreadable(/tile\/0\/009 .*ENOENT/),
    )
  })

  test('rejects a path that is missing or is not a folder', async () => {
    await expect(trailDirectory(join(directory, 'none')).list()).rejects.toThrow(unreadable(/none .*ENOENT/))
    await expect(trailDirectory(join(directory, 'checkpoint')).list()).rejects.toThrow(unreadable(/ENOTDIR/))
  })
})
