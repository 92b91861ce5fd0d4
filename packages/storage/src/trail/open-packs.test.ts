import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { createMemoryDisk } from '../disk/memory-disk.ts'
import { makeLeaves } from './leaves.fixture.ts'
import { OpenPacks, openPacksMax } from './open-packs.ts'
import { openFileTrail } from './open-trail.ts'

test('a pack is opened once, and all trails together keep a bounded number open', async () => {
  const disk = createMemoryDisk()
  const open = disk.open.bind(disk)
  const counts = { opened: 0, closed: 0 }
  disk.open = async (path) => {
    counts.opened++
    return Object.assign(await open(path), { close: () => Promise.resolve(void counts.closed++) })
  }
  const trails = Array.from({ length: openPacksMax + 1 }, () => new OpenPacks(disk))
  for (const packs of trails) for (const slot of [0, 1]) await packs.read('pack', slot, 0, 1)
  expect(counts).toEqual({ opened: openPacksMax + 1, closed: 1 })
  for (const packs of trails) packs.suspend()
  await new Promise(setImmediate)
  expect(counts.closed).toBe(counts.opened)
})

test('readRange() agrees with readBody() while a pack grows, is rewritten by erasures, and is archived', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-packs-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const trail = await openFileTrail(join(folder, 'trail'), 0)
  onTestFinished(() => trail.close())
  const compare = async (leaf: number) =>
    expect(await trail.readRange('body', leaf, 3, 1e6)).toEqual((await trail.readBody(leaf)).slice(3))
  const { leaves } = makeLeaves(4400, [], 40)
  for (const leaf of leaves) {
    trail.append(leaf)
    if (leaf.index !== 5 && leaf.index !== 10) continue
    await compare(leaf.index)
    await trail.flush({ sync: false })
    await compare(leaf.index)
  }
  await trail.flush({ sync: false })
  const most = leaves.slice(20, 256).filter(({ body }) => body.length > 0)
  await trail.erase(most.map(({ index }) => ({ leaf: index, commands: [0] })))
  await trail.erase([{ leaf: 5, commands: [0] }])
  await compare(5)
  await mkdir(join(folder, 'archive'))
  expect(await trail.moveOldest(join(folder, 'archive'), 0)).toBe(true)
  await compare(10)
})
