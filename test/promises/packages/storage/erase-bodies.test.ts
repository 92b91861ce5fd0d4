import { appendFile, mkdir, mkdtemp, readFile, rm, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { emptyBytes } from '@cipherlog/core'
import { bodyPath, formatCheckpoint, formatNote } from '@cipherlog/merkle/verify'
import { folderArchive } from '../../../../packages/storage/src/archive/archive.ts'
import { copyFolderWithHoles } from '../../../../packages/storage/src/disk/copy-files.ts'
import { createFileDisk } from '../../../../packages/storage/src/disk/file-disk.ts'
import { createMemoryDisk, type MemoryDisk } from '../../../../packages/storage/src/disk/memory-disk.ts'
import { codeOf } from '../../../../packages/storage/src/wal/compliance.fixture.ts'
import { diskSource } from '../../../../packages/storage/src/trail/fill/copies.ts'
import { beginTrail } from '../../../../packages/storage/src/trail/fetch-trail.ts'
import { judging, makeLeaves } from '../../../../packages/storage/src/trail/leaves.fixture.ts'
import { openFileTrail, openMemoryTrail } from '../../../../packages/storage/src/trail/open-trail.ts'
import type { TrailLeaf, TrailStore } from '../../../../packages/storage/src/trail/trail-store.ts'

// Leaves 0, 5, 10, … are bundles of one command, except each seventh from 1 on, which is a batch record.
const { leaves, rootAt } = makeLeaves(700)
const isBundle = ({ body }: TrailLeaf): boolean => body.length > 0

function note(size: number, rootOf = rootAt): string {
  const signature = { name: 'test', keyId: '00112233', signature: new Uint8Array(64) }
  return formatNote(formatCheckpoint({ origin: 'test/0', size, rootHash: rootOf(size) }), [signature])
}

async function written(disk: MemoryDisk, size = leaves.length): Promise<TrailStore> {
  const trail = await openMemoryTrail(0, disk)
  for (const leaf of leaves.slice(0, size)) trail.append(leaf)
  return trail
}

async function expectErased(trail: TrailStore, erased: readonly number[]): Promise<void> {
  for (const { index, entry, signed, body } of leaves.slice(0, trail.size)) {
    expect([await trail.readEntry(index), await trail.readSigned(index)]).toEqual([entry, signed])
    expect(await trail.readBody(index), `body ${index}`).toEqual(
      erased.includes(index) ? new Uint8Array(body.length) : body,
    )
  }
}

const holds = async (disk: MemoryDisk, bytes: Uint8Array): Promise<boolean> =>
  (await Promise.all(disk.paths().map((each) => disk.readFile(each)))).some(
    (file) => file !== undefined && Buffer.from(file).includes(Buffer.from(bytes)),
  )

describe('TrailStore.erase()', () => {
  it('removes every byte of a body from full packs, the open pack and the buffer, and keeps everything else', async () => {
    const disk = createMemoryDisk()
    const trail = await written(disk)
    const erased = [5, 10, 255, 265, 695]
    for (const index of erased) expect(isBundle(leaves[index]!), `${index}`).toBe(true)
    expect(await holds(disk, leaves[10]!.body)).toBe(false)
    await trail.flush({ sync: true })
    for (const index of erased) expect(await holds(disk, leaves[index]!.body)).toBe(true)
    await trail.erase(erased.map((leaf) => ({ leaf, commands: [0] })))
    for (const index of erased) expect(await holds(disk, leaves[index]!.body)).toBe(false)
    await expectErased(trail, erased)
    await trail.erase([{ leaf: 5, commands: [0] }])
    await trail.close()
    const again = await openMemoryTrail(leaves.length, disk)
    await expectErased(again, erased)
    await again.close()
  })

  it('erases bodies that are not flushed yet', async () => {
    const disk = createMemoryDisk()
    const trail = await written(disk, 20)
    await trail.erase([{ leaf: 10, commands: [0] }])
    await expectErased(trail, [10])
    await trail.close()
  })

  it('does nothing to a command without a body, and refuses a leaf that is no bundle', async () => {
    const trail = await written(createMemoryDisk(), 20)
    await trail.erase([{ leaf: 10, commands: [7] }])
    await expectErased(trail, [])
    await expect(trail.erase([{ leaf: 1, commands: [0] }])).rejects.toThrow(RangeError)
    await trail.close()
  })

  it('backfills a trail without erased bodies, whether or not the source has them', async () => {
    const disk = createMemoryDisk()
    const original = await written(disk)
    await original.publish({ checkpoint: note(700), size: 700, policyChain: emptyBytes })
    await original.erase([{ leaf: 5, commands: [0] }])
    const tree = { treeSize: 700, rootHash: rootAt(700) }
    const source = diskSource(disk)
    const erased = (leaf: number) => (leaf === 5 || leaf === 265 ? [0] : [])
    const target = createMemoryDisk()
    const trail = await beginTrail(target, tree, source)
    while (trail.trailFrom > 0) await trail.backfill({ sources: [source], judge: judging(erased) })
    await expectErased(trail, [5, 265])
    expect(await holds(target, leaves[265]!.body)).toBe(false)
    await trail.close()
    // A source without a body that nobody erased is refused.
    const other = await beginTrail(createMemoryDisk(), tree, diskSource(disk))
    await other.backfill({ sources: [source] })
    expect(await codeOf(other.backfill({ sources: [source] }))).toBe('ERR_TRAIL_BACKFILL')
    await other.close()
  })
})

describe('on a real disk', () => {
  let root: string
  beforeAll(async () => {
    root = await mkdtemp(path.join(tmpdir(), 'cipherlog-erase-'))
  })
  afterAll(() => rm(root, { recursive: true }))

  it('frees the space of erased bodies, and keeps the length of the file', async () => {
    // Bodies of the fixture are short, so the pack's table and many bodies share blocks: the leaves before are large ones.
    const { leaves: large } = makeLeaves(300, undefined, 2000)
    const trail = await openFileTrail(root, 0)
    for (const leaf of large) trail.append(leaf)
    await trail.flush({ sync: true })
    const file = path.join(root, bodyPath(0))
    const before = await stat(file)
    const bundles = large.filter((leaf) => leaf.index < 256 && isBundle(leaf))
    await trail.erase(bundles.map(({ index }) => ({ leaf: index, commands: [0] })))
    const after = await stat(file)
    expect(after.size).toBe(before.size)
    expect(after.blocks).toBeLessThan(before.blocks / 10)
    expect((await readFile(file)).subarray(2048).every((byte) => byte === 0)).toBe(true)
    await trail.close()
  })

  /** A trail whose first pack has large bodies. */
  async function largeTrail(name: string) {
    const { leaves: large, rootAt: rootOf } = makeLeaves(300, undefined, 2000)
    const folder = path.join(root, name)
    const trail = await openFileTrail(folder, 0)
    for (const leaf of large) trail.append(leaf)
    await trail.publish({ checkpoint: note(300, rootOf), size: 300, policyChain: emptyBytes })
    const bodies = large
      .filter((leaf) => leaf.index < 256 && isBundle(leaf))
      .map(({ index }) => ({ leaf: index, commands: [0] }))
    return { folder, trail, bodies, tree: { treeSize: 300, rootHash: rootOf(300) }, full: await roomIn(folder) }
  }
  const roomIn = async (folder: string): Promise<number> => (await stat(path.join(folder, bodyPath(0)))).blocks

  it('frees the space of erased bodies in the growing pack, which then grows on', async () => {
    const { leaves: large } = makeLeaves(250, undefined, 2000)
    const folder = path.join(root, 'growing')
    const trail = await openFileTrail(folder, 0)
    for (const leaf of large.slice(0, 240)) trail.append(leaf)
    await trail.flush({ sync: true })
    const full = await roomIn(folder)
    const bundles = large.filter((leaf) => leaf.index < 240 && isBundle(leaf))
    await trail.erase(bundles.map(({ index }) => ({ leaf: index, commands: [0] })))
    expect(await roomIn(folder)).toBeLessThan(full / 10)
    for (const leaf of large.slice(240)) trail.append(leaf)
    await trail.flush({ sync: true })
    expect(Buffer.from(large[245]!.body).equals(await trail.readBody(245))).toBe(true)
    await trail.close()
  })

  it.each(['reports', 'finds'])('erases without a copy of the pack if the disk %s no room for it', async (how) => {
    const { leaves: large } = makeLeaves(260, undefined, 2000)
    const disk = createMemoryDisk()
    const trail = await openMemoryTrail(0, disk)
    for (const leaf of large) trail.append(leaf)
    await trail.flush({ sync: true })
    if (how === 'reports') disk.freeBytes = () => Promise.resolve(100_000)
    disk.fault = ({ kind, path: file }) =>
      kind === 'write' && file.endsWith('.tmp') ? (how === 'finds' ? 'full' : 'fail') : undefined
    const bundles = large.filter((leaf) => leaf.index < 200 && isBundle(leaf))
    await trail.erase(bundles.map(({ index }) => ({ leaf: index, commands: [0] })))
    expect(await holds(disk, large[5]!.body)).toBe(false)
    expect(disk.paths().filter((file) => file.endsWith('.tmp'))).toEqual([])
    await trail.flush({ sync: true })
  })

  it('also frees the space if bodies are erased one by one', async () => {
    const { folder, trail, bodies, full } = await largeTrail('one by one')
    for (const body of bodies) await trail.erase([body])
    expect(await roomIn(folder)).toBeLessThan(full / 10)
    await trail.close()
  })

  it('uses no space for erased bodies that are appended, also at the end of a pack and over stale bytes', async () => {
    const { full, trail: original } = await largeTrail('with bodies')
    const large = makeLeaves(300, undefined, 2000).leaves
    const erased = large.map((leaf) =>
      leaf.index === 100 ? leaf : { ...leaf, body: new Uint8Array(leaf.body.length) },
    )
    const folder = path.join(root, 'appended')
    const trail = await openFileTrail(folder, 0)
    for (const leaf of erased.slice(0, 60)) trail.append(leaf)
    await trail.flush({ sync: true })
    await appendFile(path.join(folder, bodyPath(0)), new Uint8Array(20_000).fill(7))
    for (const leaf of erased.slice(60)) trail.append(leaf)
    await trail.flush({ sync: true })
    for (const { index, body } of erased) expect(Buffer.from(body).equals(await trail.readBody(index))).toBe(true)
    expect(await roomIn(folder)).toBeLessThan(full / 10)
    await Promise.all([trail.close(), original.close()])
  })

  it('uses no space for erased bodies in a fetched trail, an archive or a copy', async () => {
    const { folder, trail, bodies, tree, full } = await largeTrail('original')
    await trail.erase(bodies)
    const [fetched, archive, copy] = ['fetched', 'archive', 'copy'].map((name) => path.join(root, name)) as [
      string,
      string,
      string,
    ]
    for (const each of [fetched, archive]) await mkdir(each)
    const source = diskSource(createFileDisk(folder))
    const other = await beginTrail(createFileDisk(fetched), tree, source)
    while (other.trailFrom > 0)
      await other.backfill({ sources: [source], judge: judging((leaf) => (leaf < 256 ? [0] : [])) })
    const pack = (await source.file(bodyPath(0)))!
    await folderArchive(createFileDisk(archive), archive).write(bodyPath(0), pack.size, pack.read)
    await copyFolderWithHoles(folder, copy)
    const bytes = await readFile(path.join(folder, bodyPath(0)))
    for (const each of [fetched, archive, copy]) {
      expect(await roomIn(each), each).toBeLessThan(full / 10)
      expect(bytes.equals(await readFile(path.join(each, bodyPath(0)))), each).toBe(true)
    }
    await Promise.all([trail.close(), other.close()])
  })
})
