import { once } from 'node:events'
import { setTimeout } from 'node:timers/promises'
import { beforeAll, describe, expect, it, vi } from 'vitest'
import { CipherlogError } from '@cipherlog/core'
import { bodyPath, bundlePath, entriesPath, leafHash, tilePath } from '@cipherlog/merkle/verify'
import { replaceFile } from '../../../../packages/storage/src/disk/disk.ts'
import { createMemoryDisk, type MemoryDisk } from '../../../../packages/storage/src/disk/memory-disk.ts'
import { seededRandom } from '../../../../packages/storage/src/random.fixture.ts'
import { openTrail } from '../../../../packages/storage/src/trail/file-trail.ts'
import { judging, makeLeaves } from '../../../../packages/storage/src/trail/leaves.fixture.ts'
import { writeTrailFrom, writeTrailHeld } from '../../../../packages/storage/src/trail/trail-from.ts'
import type { TrailLeaf, TrailCopies, TrailStore } from '../../../../packages/storage/src/trail/trail-store.ts'
import { type Archive, folderArchive } from '../../../../packages/storage/src/archive/archive.ts'
import { ArchivedDisk } from '../../../../packages/storage/src/archive/archived-disk.ts'

const place = '/cheap'
const count = 5 * 256 + 40
let leaves: TrailLeaf[] = []
beforeAll(() => {
  leaves = makeLeaves(count).leaves
})

async function filled(): Promise<MemoryDisk> {
  const disk = createMemoryDisk()
  const trail = await openTrail(disk, 0)
  for (const leaf of leaves) trail.append(leaf)
  await trail.flush({ sync: true })
  await trail.close()
  return disk
}

async function opened(disk: MemoryDisk, archive: Archive): Promise<{ moving: ArchivedDisk; trail: TrailStore }> {
  const moving = await ArchivedDisk.open(disk, () => archive)
  return { moving, trail: await openTrail(moving, count) }
}

async function expectWhole(trail: TrailStore): Promise<void> {
  for (const { index, entry, signed, body } of leaves) {
    const read = [await trail.readEntry(index), await trail.readSigned(index), await trail.readBody(index)]
    expect(read).toEqual([entry, signed, body])
    if (index % 256 === 255) expect((await trail.readTile(0, index >> 8, 256)).subarray(-32)).toEqual(leafHash(entry))
  }
}

describe('old files of a trail in an archive', () => {
  it('are read like local files, also after a restart', async () => {
    const disk = await filled()
    const folder = createMemoryDisk()
    const archive = folderArchive(folder, 'the folder')
    const { moving, trail } = await opened(disk, archive)
    const before = await (await trail.file(bodyPath(1)))!.read(0, 4096)
    for (let tile = 0; tile < 3; tile++) expect(await moving.moveOldest(place, 2)).toBe(true)
    expect(await moving.moveOldest(place, 2)).toBe(false)
    for (const path of [entriesPath, bundlePath, bodyPath, (tile: number) => tilePath(0, tile)]) {
      expect([await disk.readFile(path(2)), await folder.readFile(path(3))]).toEqual([undefined, undefined])
    }
    await expectWhole(trail)
    expect(await (await trail.file(bodyPath(1)))!.read(0, 4096)).toEqual(before)
    expect(await trail.searchSigned(0, leaves[5]!.signed.subarray(0, 40))).toContain(5)
    await trail.close()
    const again = await opened(disk, archive)
    await expectWhole(again.trail)
    await again.trail.close()
  })

  it('keep a durable write through a crash, although it has removed their archived copy', async () => {
    const disk = await filled()
    const { moving, trail } = await opened(disk, folderArchive(createMemoryDisk(), 'the folder'))
    await moving.moveOldest(place, 2)
    await trail.close()
    await (await moving.open(tilePath(0, 0), { durable: true })).write(Uint8Array.of(7, 7, 7, 7), 0)
    disk.crash()
    disk.restart('lost')
    expect([...(await disk.readFile(tilePath(0, 0)))!.subarray(0, 4)]).toEqual([7, 7, 7, 7])
  })

  it('stay local if the archive is unresponsive, returns different bytes, or is the wrong archive', async () => {
    const disk = await filled()
    const good = folderArchive(createMemoryDisk(), 'the folder')
    const away = (): Promise<never> => Promise.reject(new Error('away'))
    const { moving, trail } = await opened(disk, good)
    expect(await moving.moveOldest(place, 0)).toBe(true)
    await trail.close()
    const faults: Partial<Archive>[] = [
      { write: away },
      { read: away },
      { size: away },
      { read: async (path, start, length) => (await good.read(path, start, length)).fill(0) },
      { size: () => Promise.resolve(undefined) },
    ]
    for (const fault of faults) {
      const { moving } = await opened(disk, { ...good, ...fault })
      await expect(moving.moveOldest(place, 0)).rejects.toThrow(/away|other bytes|lacks/)
      expect(await disk.readFile(entriesPath(1))).toBeDefined()
    }
    const mended = await opened(disk, good)
    expect(await mended.moving.moveOldest(place, 0)).toBe(true)
    await expectWhole(mended.trail)
  })

  it('are repaired if the archive has lost one, but not if it is not mounted', async () => {
    const [disk, folder, peer] = [await filled(), createMemoryDisk(), await openTrail(await filled(), count)]
    const { moving, trail } = await opened(disk, folderArchive(folder, 'the folder'))
    while (await moving.moveOldest(place, 0)) continue
    const { trail: unmounted } = await opened(disk, folderArchive(createMemoryDisk(), 'the folder'))
    await folder.remove(bodyPath(1))
    for (const each of [unmounted, trail]) await expect(each.readBody(300)).rejects.toThrow('lacks')
    expect([unmounted.takeDamage(), trail.takeDamage()]).toEqual([new Map(), new Map([[1, bodyPath(1)]])])
    await trail.repair(1, { sources: [peer] }, () => {})
    await expectWhole(trail)
  })

  it('are fetched back for a partial erasure, and their archived copies are deleted', async () => {
    const disk = await filled()
    const folder = createMemoryDisk()
    const { moving, trail } = await opened(disk, folderArchive(folder, 'the folder'))
    while (await moving.moveOldest(place, 0)) continue
    // A bundle with one command, in the second tile.
    const leaf = 300
    await trail.erase([{ leaf, commands: [0] }])
    const length = leaves[leaf]!.body.length
    expect(length).toBeGreaterThan(0)
    expect(await trail.readBody(leaf)).toEqual(new Uint8Array(length))
    expect(await folder.readFile(bodyPath(1))).toBeUndefined()
    expect(await disk.readFile(bodyPath(1))).toBeDefined()
    expect(await moving.moveOldest(place, 0)).toBe(true)
    expect(await disk.readFile(bodyPath(1))).toBeUndefined()
    expect(await trail.readBody(leaf)).toEqual(new Uint8Array(length))
    expect(await trail.readBody(leaf + 5)).toEqual(leaves[leaf + 5]!.body)
  })

  it('move during a backfill that begins with the oldest, but never across the gap', async () => {
    const [disk, folder] = [await filled(), createMemoryDisk()]
    await writeTrailFrom(disk, 4 * 256)
    const { trail, moving } = await opened(disk, folderArchive(folder, 'the folder'))
    for (const moved of [1, 2]) {
      await trail.backfill({ sources: [] }, true)
      while (await moving.moveOldest(place, 0)) continue
      expect([moving.tilesMoved, trail.trailFrom]).toEqual([moved, 1024])
    }
    expect(await trail.readBody(300)).toEqual(leaves[300]!.body)
    expect(disk.paths()).not.toContain(bodyPath(1))
  })

  it('stay archived when the trail is backfilled after a snapshot, unless one of their bodies was erased meanwhile', async () => {
    const disk = await filled()
    const folder = createMemoryDisk()
    const archive = folderArchive(folder, 'the folder')
    const before = await opened(disk, archive)
    while (await before.moving.moveOldest(place, 1)) continue
    await before.trail.close()
    await writeTrailFrom(disk, 5 * 256)
    const { trail } = await opened(disk, archive)
    const noPeer: TrailCopies = { sources: [], judge: judging((leaf) => (leaf === 300 ? [0] : [])) }
    while (trail.trailFrom > 0) await trail.backfill(noPeer)
    const tilesOn = (each: MemoryDisk): number[] =>
      [0, 1, 2, 3, 4].filter((tile) => each.paths().includes(bodyPath(tile)))
    expect([tilesOn(disk), tilesOn(folder)]).toEqual([
      [1, 4],
      [0, 2, 3],
    ])
    expect(await trail.readBody(300)).toEqual(new Uint8Array(leaves[300]!.body.length))
    expect(await trail.readBody(5)).toEqual(leaves[5]!.body)
  })

  it('are judged by the first check, which waits while the archive is not mounted', async () => {
    const [disk, folder] = [await filled(), createMemoryDisk()]
    const { moving, trail } = await opened(disk, folderArchive(folder, 'the folder'))
    await trail.erase([{ leaf: 300, commands: [0] }])
    while (await moving.moveOldest(place, 1)) continue
    const check = { isThorough: true, marksTiles: true, beforeRead: () => {} }
    const unmounted = await opened(disk, folderArchive(createMemoryDisk(), 'the folder'))
    await expect(unmounted.trail.scrub(0, check)).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
    while (trail.marks.unchecked > 0) await trail.scrub(trail.marks.unchecked - 1, check)
    expect(trail.marks.marked).toEqual(new Map([[1, 'open']]))
  })

  it('move during a backfill, as far as they are before its gap', async () => {
    const [disk, folder] = [await filled(), createMemoryDisk()]
    await writeTrailFrom(disk, 4 * 256)
    await writeTrailHeld(disk, 256)
    const { moving, trail } = await opened(disk, folderArchive(folder, 'the folder'))
    const moved: number[] = []
    do {
      while (await moving.moveOldest(place, 0)) continue
      moved.push(moving.tilesMoved)
      await trail.backfill({ sources: [] }, true)
    } while (moved.length < 4)
    expect([moved, trail.trailFrom]).toEqual([[1, 2, 3, 5], 0])
    await expectWhole(trail)
  })

  it('are found by one listing, however many must move', async () => {
    const disk = await filled()
    const { moving } = await opened(disk, folderArchive(createMemoryDisk(), 'the folder'))
    const list = vi.spyOn(disk, 'list')
    for (let tile = 0; tile < 4; tile++) expect(await moving.moveOldest(place, 1)).toBe(true)
    expect(list.mock.calls.filter(([directory]) => directory === 'tile/body')).toHaveLength(1)
    expect(await moving.moveOldest(place, 1)).toBe(false)
  })

  it('are removed with their trail, but only from an archive that is mounted', async () => {
    const [disk, folder] = [await filled(), createMemoryDisk()]
    const { moving } = await opened(disk, folderArchive(folder, 'the folder'))
    while (await moving.moveOldest(place, 1)) continue
    const unmounted = await ArchivedDisk.open(disk, () => folderArchive(createMemoryDisk(), 'the folder'))
    await expect(unmounted.removeArchived()).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
    for (let attempt = 0; attempt < 2; attempt++) await moving.removeArchived()
    expect(folder.paths()).toEqual([entriesPath(3)])
  })

  it('delay neither checkpoints nor closing while the archive is unresponsive', async () => {
    const { promise: asked, resolve } = Promise.withResolvers<void>()
    const good = folderArchive(createMemoryDisk(), 'the folder')
    const disk = await filled()
    const moving = await ArchivedDisk.open(disk, (_, signal) => ({
      ...good,
      async write() {
        resolve()
        await once(signal, 'abort')
        throw new Error('given up')
      },
    }))
    const trail = await openTrail(moving, count)
    const moved = moving.moveOldest(place, 0).catch(String)
    await asked
    const [root, line] = [32, 68].map((bytes) => Buffer.alloc(bytes).toString('base64'))
    await trail.publish({ checkpoint: `log\n${count}\n${root}\n\n\u2014 log ${line}\n`, size: count })
    await trail.close()
    expect(await moved).toContain('given up')
  })

  it.each<[string, (bytes: Uint8Array) => Uint8Array]>([
    ['other bytes', (bytes) => bytes.map((byte, at) => (at < 2048 ? byte : byte ^ 1))],
    ['a page of text', () => new Uint8Array(300).fill(0x3c)],
    ['nothing', () => new Uint8Array(0)],
  ])('count as unavailable, not as damaged, if the archive returns %s', async (_, damage) => {
    const [disk, folder] = [await filled(), createMemoryDisk()]
    const { moving, trail } = await opened(disk, folderArchive(folder, 'the folder'))
    while (await moving.moveOldest(place, 0)) continue
    const reads: [string, () => Promise<unknown>][] = [
      [tilePath(0, 1), () => trail.readTile(0, 1, 256)],
      [entriesPath(1), () => trail.readEntry(300)],
      [bundlePath(1), () => trail.readSigned(300)],
      [bundlePath(1), () => trail.searchSigned(1, leaves[300]!.signed)],
      [bodyPath(1), () => trail.readBody(300)],
      [bodyPath(1), () => trail.erase([{ leaf: 300, commands: [0] }])],
    ]
    for (const [path, read] of reads) {
      const bytes = (await folder.readFile(path))!
      await replaceFile(folder, path, damage(bytes))
      await expect(read(), path).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
      expect(trail.takeArchiveFailures()?.count).toBe(1)
      await replaceFile(folder, path, bytes)
      await read()
    }
  })

  it('are deleted from the archive on erasure, even if an interrupted move left the copy there', async () => {
    const [disk, folder] = [await filled(), createMemoryDisk()]
    const good = folderArchive(folder, 'the folder')
    const size: Archive['size'] = (path) => (path === bodyPath(0) ? Promise.reject(new Error('away')) : good.size(path))
    await expect((await opened(disk, { ...good, size })).moving.moveOldest(place, 0)).rejects.toThrow('away')
    expect(folder.paths()).toContain(bodyPath(0))
    await (await opened(disk, good)).trail.erase([{ leaf: 10, commands: [0] }])
    expect(folder.paths()).not.toContain(bodyPath(0))
  })

  it('are not lost if the archive removes a copy and reports an error', async () => {
    const good = folderArchive(createMemoryDisk(), 'the folder')
    let isAway = true
    const { moving, trail } = await opened(await filled(), {
      ...good,
      async remove(path) {
        await good.remove(path)
        if (isAway) throw new CipherlogError('ERR_UNAVAILABLE', 'away')
      },
    })
    await moving.moveOldest(place, 0)
    await expect(trail.erase([{ leaf: 10, commands: [0] }])).rejects.toThrow('away')
    isAway = false
    await trail.erase([{ leaf: 10, commands: [0] }])
    expect(await trail.readBody(15)).toEqual(leaves[15]!.body)
  })

  it('move to the archive once they are no longer written', async () => {
    const disk = await filled()
    const { moving } = await opened(disk, folderArchive(createMemoryDisk(), 'the folder'))
    const file = await moving.open(bodyPath(0))
    const moved = moving.moveOldest(place, 0)
    await setTimeout(20)
    await file.write(Uint8Array.of(1, 2, 3), 3000)
    await file.close()
    expect(await moved).toBe(true)
    expect(await disk.readFile(bodyPath(0))).toBeUndefined()
    const again = await moving.open(bodyPath(0))
    expect(await again.read(3000, 3)).toEqual(Uint8Array.of(1, 2, 3))
  })

  it('are intact after a power loss at any write of their move', async () => {
    for (let at = 1, operations = at; at <= operations; at++) {
      const disk = await filled()
      const archive = folderArchive(createMemoryDisk(), 'the folder')
      const { moving } = await opened(disk, archive)
      let done = 0
      disk.fault = () => (++done === at ? 'crash' : undefined)
      await moving.moveOldest(place, 0).catch(() => {})
      operations = Math.max(operations, done)
      disk.crash()
      disk.restart(seededRandom(at))
      disk.fault = () => undefined
      const { trail } = await opened(disk, archive)
      await expectWhole(trail)
    }
  })
})
