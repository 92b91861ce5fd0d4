/** The disks of all nodes reach their reserve. Writes fail, and every kind of removal works. */
import assert from 'node:assert/strict'
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { sleep } from '../world/sleep.ts'
import { erasing } from './erasing.ts'
import { checkFiles } from './file-checks.ts'
import { files } from './files.ts'
import { oneOf, operation, skipped, target } from './operation.ts'
import { writes } from './writes.ts'

/** On so small a disk, one file is enough for the nodes to drop bodies from their newest pack. */
const [sizeBytes, freeBytes] = [40_000_000, 9_000_000]

export const fullDisks = {
  fillDisks: operation(
    'alone',
    3,
    { ...target, removes: oneOf('delete', 'erase', 'subject', 'deleteFile', 'eraseFile') },
    async (scene, { removes, ...ofTarget }) => {
      // Only nodes in this process measure their disks with the function below.
      if (!scene.cluster.host.isVirtual) return skipped
      const [by, file] = ['fresh', { name: 'ada' }] as const
      if (removes.endsWith('File')) await files.putFile.run(scene, { by, ...file, size: 1_000_000 })
      const { statfs } = fs.promises
      const full = async (path: string) => ({ ...(await statfs(path)), bsize: 1, blocks: sizeBytes, bavail: freeBytes })
      Object.assign(fs.promises, { statfs: full })
      syncBuiltinESMExports()
      try {
        await sleep(3000)
        const refused = (await scene.handle('admin')).kv('notes').put('too much', 'x'.repeat(2000))
        await assert.rejects(refused, { code: 'ERR_DISK_FULL' })
        if (removes === 'delete') await writes.delete.run(scene, { by, ...ofTarget })
        else if (removes === 'erase') await erasing.erase.run(scene, { by, ...ofTarget })
        else if (removes === 'subject') await erasing.eraseSubject.run(scene, { by, subject: 'ada' })
        else await files.removeFile.run(scene, { by, ...file, erases: removes === 'eraseFile' })
        await sleep(20_000)
      } finally {
        Object.assign(fs.promises, { statfs })
        syncBuiltinESMExports()
      }
      await sleep(3000)
      if (scene.model.stored.files !== undefined) await checkFiles(scene, await scene.handle(by))
    },
  ),
}
