import { mkdtemp, open, readdir, readFile, rm, stat, type FileHandle } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { replaceContent, writeNew } from './files.ts'

test('replaceContent() syncs the new file before the rename, and the folder after it', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-files-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const path = join(folder, 'policy')
  await writeNew(path, 'old', 0o666)
  const { mode } = await stat(path)
  const handle = await open(path)
  await handle.close()
  const seen: string[] = []
  const sync = vi.spyOn(Object.getPrototypeOf(handle) as FileHandle, 'sync')
  onTestFinished(() => sync.mockRestore())
  sync.mockImplementation(async () => void seen.push(await readFile(path, 'utf8')))
  await replaceContent(path, 'new')
  expect(seen).toEqual(['old', 'new'])
  expect([await readdir(folder), (await stat(path)).mode]).toEqual([['policy'], mode])
})
