/** A bit flips in the states of a stopped node. The node rebuilds them, and no answer may change. */
import assert from 'node:assert/strict'
import { globSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { runningNodes } from '../world/running-nodes.ts'
import { operation, pick } from './operation.ts'
import { checkValues } from './reads.ts'

export const stateDamage = {
  breakState: operation('alone', 3, { node: pick, at: pick }, async (scene, { node, at }) => {
    const { cluster } = scene
    const nodes = runningNodes()
    const victim = nodes[node % nodes.length]!
    await cluster.stop('stop', [victim])
    const find = (pattern: string): string[] => globSync(join(victim.dataDirectory, pattern))
    // A log that continues another can be rebuilt only once it has taken its first snapshot.
    const logs = new Set(find('**/snapshots/*/manifest').map((path) => join(path, '../../..')))
    if (find('trail-*').length === 0) logs.add(victim.dataDirectory)
    const paths = [...logs].flatMap((folder) => globSync(join(folder, 'state/*/*.{ldb,log}')))
    // Groups share tables, so all are read first: a second flip would undo the first.
    const files = paths.map((path) => ({ path, bytes: readFileSync(path) })).filter(({ bytes }) => bytes.length > at)
    assert.ok(files.length >= logs.size, 'a log has no state')
    for (const { path, bytes } of files) writeFileSync(path, bytes.with(at, bytes[at]! ^ 1))
    await cluster.start()
    await checkValues(scene, await scene.handle('fresh'))
  }),
}
