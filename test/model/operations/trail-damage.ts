/**
 * The trails of all running nodes rot. If they do so in different leaves, no answer may change, and the nodes repair them. The model
 * says which bodies are needed, and the files say whether they are there.
 */
import assert from 'node:assert/strict'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Scene } from '../scene.ts'
import { bodyIn, hasBody, leafOf, leavesOf, packsIn, slots } from '../world/packs.ts'
import { runningNodes } from '../world/running-nodes.ts'
import { sleep } from '../world/sleep.ts'
import { kvNamespaces, oneOf, operation, pick, skipped } from './operation.ts'
import { checkValues } from './reads.ts'

/** A scrubber begins a minute after its node. */
const [firstPassMs, repairMsMax] = [75_000, 180_000]

export const trailDamage = {
  rotTrails: operation('alone', 3, { packs: oneOf('body', 'bundle'), at: pick }, async (scene, { packs, at }) => {
    if (runningNodes().length < 2) return skipped
    const flips = await damagePacks(scene, packs, (paths) => flipInTurn(paths, at))
    await checkRepair(scene, () =>
      flips.filter(({ path, offset, byte }) => existsSync(path) && readFileSync(path)[offset] === byte),
    )
    return flips.length === 0 ? skipped : undefined
  }),

  /** Zeros look like an erasure, or like the work of the retention that `prices` and `sorted` have. */
  zeroBlocks: operation('alone', 3, { isAligned: oneOf(true, false), at: pick }, async (scene, { isAligned, at }) => {
    if (runningNodes().length < 2) return skipped
    const live = kvNamespaces
      .flatMap((namespace) => scene.model.values(namespace))
      .map(({ position }) => leafOf(position))
    const zeroed = await damagePacks(scene, 'body', (paths) => zeroInTurn(paths, at, isAligned))
    const needed = zeroed.filter(({ leaf }) => live.includes(leaf))
    await checkRepair(scene, () =>
      needed.filter(({ path, slot }) => existsSync(path) && !hasBody(readFileSync(path), slot)),
    )
    // Reads have found the live values. Later steps need the replaced ones too, which only a scrubber finds.
    await sleep(firstPassMs)
    return needed.length === 0 ? skipped : undefined
  }),
}

/** Stops the nodes, calls `damage` with the copies of each pack, and starts them again. */
async function damagePacks<T>({ cluster }: Scene, packs: string, damage: (paths: string[]) => T[]): Promise<T[]> {
  const nodes = runningNodes()
  await cluster.stop()
  const copies = Map.groupBy(
    nodes.flatMap(({ dataDirectory }) =>
      packsIn(dataDirectory, packs).map((name) => ({ name, path: join(dataDirectory, name) })),
    ),
    ({ name }) => name,
  )
  const damaged = [...copies.values()].flatMap((files) => damage(files.map(({ path }) => path)))
  await cluster.start()
  return damaged
}

/** @param left - returns the damage that is still in the files. */
async function checkRepair(scene: Scene, left: () => readonly unknown[]): Promise<void> {
  await checkValues(scene, await scene.handle('fresh'))
  await waitForScrubbers(() => left().length === 0)
  assert.deepEqual(left(), [], 'a node has not repaired its trail')
  // It fails if a repaired value counts as lost.
  await scene.cluster.command('cluster', 'losses')
}

async function waitForScrubbers(isDone: () => boolean | Promise<boolean>): Promise<void> {
  for (let ms = 0; ms < repairMsMax && !(await isDone()); ms += 5000) await sleep(5000)
}

/**
 * Divides the bodies of a pack into blocks, and zeroes another one in each copy. Unless a block is aligned, it begins within a body,
 * which betrays the damage. @returns the bodies that are now all zeros.
 */
function zeroInTurn(paths: readonly string[], at: number, isAligned: boolean) {
  if (paths.length < 2) return []
  const packs = paths.map((path) => readFileSync(path))
  const filled = slots.filter((slot) => packs.every((pack) => hasBody(pack, slot)))
  const size = Math.ceil(filled.length / paths.length)
  return paths.flatMap((path, copy) => {
    const [pack, leaves] = [packs[copy]!, leavesOf(path)]
    const block = filled.slice(((at + copy) % paths.length) * size).slice(0, size)
    for (const slot of block) bodyIn(pack, slot).fill(0, isAligned || slot !== block[0] ? 0 : 1 + at)
    writeFileSync(path, pack)
    return block.filter((slot) => !hasBody(pack, slot)).map((slot) => ({ path, slot, leaf: leaves[slot]! }))
  })
}

/** Gives each copy of a pack damage in another leaf, which all the other copies have. */
export function flipInTurn(paths: readonly string[], at: number) {
  const packs = paths.map((path) => readFileSync(path))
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
