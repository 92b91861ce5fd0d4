import fs from 'node:fs'
import { mkdtemp, readdir, rm, stat } from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { needsUnix, testUnless } from '@cipherlog/testkit/skipping'
import { expect, onTestFinished, vi } from 'vitest'
import { replaceContent, writeNew } from './files.ts'

testUnless(needsUnix('the synced folders'))(
  'replaceContent() syncs the new file before the rename, and the folder after it',
  async () => {
    const folder = await mkdtemp(join(tmpdir(), 'cipherlog-files-'))
    onTestFinished(() => rm(folder, { recursive: true }))
    const path = join(folder, 'policy')
    await writeNew(path, 'old', 0o666)
    const { mode } = await stat(path)
    const seen: string[] = []
    const sync = vi.spyOn(fs, 'fsync').mockImplementation((descriptor, done) => {
      seen.push(`${fs.fstatSync(descriptor).isDirectory() ? 'folder' : 'file'} ${fs.readFileSync(path, 'utf8')}`)
      done(null)
    })
    syncBuiltinESMExports()
    onTestFinished(() => {
      sync.mockRestore()
      syncBuiltinESMExports()
    })
    await replaceContent(path, 'new')
    expect(seen).toEqual(['file old', 'folder new'])
    expect([await readdir(folder), (await stat(path)).mode]).toEqual([['policy'], mode])
  },
)
