import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { expect, onTestFinished, test, vi } from 'vitest'
import { spaceOfDisk } from './disk-space.ts'
import { createFileDisk } from './file-disk.ts'

test.each([{ bsize: 65_536, frsize: 512 }, { bsize: 512, frsize: 0 }, { bsize: 512 }])(
  'space is counted in fragments if the runtime reports their size: %j',
  async (sizes) => {
    const statfs = vi.spyOn(fs.promises, 'statfs').mockResolvedValue({ ...sizes, blocks: 1000, bavail: 10 } as never)
    syncBuiltinESMExports()
    onTestFinished(() => {
      statfs.mockRestore()
      syncBuiltinESMExports()
    })
    expect(await spaceOfDisk('.')).toEqual({ sizeBytes: 512_000, freeBytes: 5120 })
    expect(await createFileDisk('.').freeBytes?.()).toBe(5120)
  },
)
