import { mkdtempDisposable, readdir, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { moveMemoryAside } from './commit-restore.ts'

test.each([[['']], [['', '.positions']]])('a trusted state is set aside with all its files: %j', async (endings) => {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'cipherlog-memory-'))
  const path = join(folder.path, 'me.memory')
  for (const ending of endings) await writeFile(path + ending, 'saved')
  expect(await moveMemoryAside(path, 3)).toBe(`${path}.3`)
  expect((await readdir(folder.path)).toSorted()).toEqual(endings.map((ending) => `me.memory.3${ending}`))
  expect(await moveMemoryAside(path, 4)).toBeUndefined()
})
