/** Bits flip in the trails of all running nodes, in different leaves. No answer may change, and the nodes repair every bit. */
import assert from 'node:assert/strict'
import { existsSync, globSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { runningNodes } from '../world/running-nodes.ts'
import { sleep } from '../world/sleep.ts'
import { oneOf, operation, pick, skipped } from './operation.ts'
import { checkValues } from './reads.ts'

/** A scrubber begins a minute after its node. */
const repairMsMax = 180_000

export const trailDamage = {
  rotTrails: operation('alone', 3, { packs: oneOf('body', 'bundle'), at: pick }, async (scene, { packs, at }) => {
    const { cluster } = scene
    const nodes = runningNodes()
    if (nodes.length < 2) return skipped
    await cluster.stop()
    // The trails of ended groups and of earlier generations are among them.
    const pattern = `{trail,trail-*,groups/*/trail}/tile/${packs}/[0-9][0-9][0-9]`
    const copies = Map.groupBy(
      nodes.flatMap(({ dataDirectory }) =>
        globSync(pattern, { cwd: dataDirectory }).map((name) => ({ name, path: join(dataDirectory, name) })),
      ),
      ({ name }) => name,
    )
    const flips = [...copies.values()].flatMap((files) =>
      flipInTurn(
        files.map(({ path }) => path),
        at,
      ),
    )
    await cluster.start()
    await checkValues(scene, await scene.handle('fresh'))
    const left = () => flips.filter(({ path, offset, byte }) => existsSync(path) && readFileSync(path)[offset] === byte)
    for (let ms = 0; ms < repairMsMax && left().length > 0; ms += 5000) await sleep(5000)
    assert.deepEqual(left(), [], 'a node has not repaired its trail')
    return undefined
  }),
}

/** Gives each copy of a pack damage in another leaf, which all the other copies have. */
export function flipInTurn(paths: readonly string[], at: number) {
  const packs = paths.map((path) => readFileSync(path))
  const slots = Array.from({ length: 256 }, (_, slot) => slot)
  const filled = slots.filter((slot) => packs.every((pack) => pack.readUInt32BE(8 * slot + 4) > 0))
  if (paths.length < 2) return []
  return paths.slice(0, filled.length).map((path, copy) => {
    const [pack, slot] = [packs[copy]!, filled[(at + copy) % filled.length]!]
    const offset = pack.readUInt32BE(8 * slot) + (at % pack.readUInt32BE(8 * slot + 4))
    // A repaired byte may be erased later, and must differ from the damaged one then too.
    const byte = pack[offset] === 1 ? 3 : pack[offset]! ^ 1
    writeFileSync(path, pack.with(offset, byte))
    return { path, offset, byte }
  })
}
