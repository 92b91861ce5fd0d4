/** Disks reach their reserve. If all do, writes fail and every kind of removal works. One full disk of three changes nothing. */
import assert from 'node:assert/strict'
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { sep } from 'node:path'
import { runningNodes } from '../world/running-nodes.ts'
import { sleep } from '../world/sleep.ts'
import { erasing } from './erasing.ts'
import { checkFiles } from './file-checks.ts'
import { files } from './files.ts'
import { oneOf, operation, pick, picked, skipped, target } from './operation.ts'
import { writes } from './writes.ts'
import { serving } from './cluster.ts'

/** On so small a disk, one file is enough for the nodes to drop bodies from their newest pack. */
const [sizeBytes, freeBytes] = [40_000_000, 9_000_000]

/** Runs `work` while the disks below a path report little space, and gives the nodes time to notice both changes. */
async function withSmallDisks(prefix: string, bavail: number, work: () => Promise<void>): Promise<void> {
  const { statfs } = fs.promises
  const small = async (path: string) => ({ ...(await statfs(path)), bsize: 1, frsize: 1, blocks: sizeBytes, bavail })
  Object.assign(fs.promises, { statfs: (path: string) => (path.startsWith(prefix) ? small(path) : statfs(path)) })
  syncBuiltinESMExports()
  try {
    await sleep(3000)
    await work()
  } finally {
    Object.assign(fs.promises, { statfs })
    syncBuiltinESMExports()
  }
  await sleep(3000)
}

export const fullDisks = {
  fillOneDisk: operation('alone', 2, { ...target, node: pick }, async (scene, { node, ...ofTarget }) => {
    const nodes = runningNodes()
    if (!scene.cluster.host.isVirtual || nodes.length < 3) return skipped
    if ((await serving(scene)).some(({ members }) => members.length < 3)) return skipped
    await withSmallDisks(picked(nodes, node)!.directory + sep, freeBytes / 3, async () => {
      await writes.put.run(scene, { by: 'fresh', ...ofTarget })
      await sleep(5000)
    })
  }),
  fillDisks: operation(
    'alone',
    3,
    { ...target, removes: oneOf('delete', 'erase', 'subject', 'deleteFile', 'eraseFile') },
    async (scene, { removes, ...ofTarget }) => {
      // Only nodes in this process measure their disks with the replaced function.
      if (!scene.cluster.host.isVirtual) return skipped
      const [by, file] = ['fresh', { name: 'ada' }] as const
      if (removes.endsWith('File')) await files.putFile.run(scene, { by, ...file, size: 1_000_000 })
      await withSmallDisks('', freeBytes, async () => {
        const refused = (await scene.handle('admin')).kv('notes').put('too much', 'x'.repeat(2000))
        await assert.rejects(refused, { code: 'ERR_DISK_FULL' })
        if (removes === 'delete') await writes.delete.run(scene, { by, ...ofTarget })
        else if (removes === 'erase') await erasing.erase.run(scene, { by, ...ofTarget })
        else if (removes === 'subject') await erasing.eraseSubject.run(scene, { by, subject: 'ada' })
        else await files.removeFile.run(scene, { by, ...file, erases: removes === 'eraseFile' })
        await sleep(20_000)
      })
      if (scene.model.stored.files !== undefined) await checkFiles(scene, await scene.handle(by))
    },
  ),
}
