/** The trail index of every node is lost or damaged. No answer may change, and no node may stop. */
import assert from 'node:assert/strict'
import { globSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { ClassicLevel } from 'classic-level'
import { sleep } from '../world/sleep.ts'
import { cluster as ofCluster } from './cluster.ts'
import { checkRead } from './following.ts'
import { kvNamespaces, oneOf, operation, pick } from './operation.ts'
import { checkHistory, checkValues } from './reads.ts'

type Damage = 'folder' | 'file' | 'bytes' | 'records' | 'values'

export const trailIndex = {
  breakIndex: operation(
    'alone',
    3,
    { how: oneOf<Damage>('folder', 'file', 'bytes', 'records', 'values'), at: pick },
    async (scene, { how, at }) => {
      const { cluster } = scene
      // The background indexes only full packs. After an earlier damage, a node may wait a minute before it begins again.
      await ofCluster.traffic.run(scene, {})
      await sleep(scene.taken.includes('breakIndex') ? 65_000 : 5000)
      await cluster.stop()
      const keys: string[] = []
      for (const { dataDirectory } of await cluster.nodes())
        keys.push(...(await damage(join(dataDirectory, 'index'), how, at)))
      assert.ok(
        keys.some((key) => key.split('/')[1] === '2'),
        'no node has indexed a full pack',
      )
      await cluster.start()
      const log = await scene.handle('fresh')
      for (const namespace of kvNamespaces) await checkRead(scene, log, { namespace })
      for (const target of await checkValues(scene, log)) await checkHistory(scene, log, target)
    },
  ),
}

/** @returns the keys that the index had. */
async function damage(folder: string, how: Damage, at: number): Promise<string[]> {
  // Opening moves LevelDB's log into a table file.
  const level = new ClassicLevel<string, Buffer>(folder, { valueEncoding: 'buffer', compression: false })
  const records = await level.iterator().all()
  for (const [key, value] of records.filter((_, i) => (i + at) % 3 === 0)) {
    if (how === 'records') await level.del(key)
    if (how === 'values') await level.put(key, value.fill(0, 4))
  }
  await level.close()
  if (how === 'folder') rmSync(folder, { recursive: true })
  for (const path of globSync(join(folder, '*.ldb'))) {
    if (how === 'file') rmSync(path)
    if (how === 'bytes')
      writeFileSync(
        path,
        readFileSync(path).map((byte, i) => (i % 500 === 20 * at ? ~byte : byte)),
      )
  }
  return records.map(([key]) => key)
}
