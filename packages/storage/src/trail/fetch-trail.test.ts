import { describe, expect, it } from 'vitest'
import { concatBytes, equalBytes } from '@cipherlog/core'
import { bodyPath, bundlePath, entriesPath, formatCheckpoint, formatNote, tilePath } from '@cipherlog/merkle/verify'
import { createMemoryDisk, type MemoryDisk } from '../disk/memory-disk.ts'
import { checkTrail } from '../fsck/check-trail.ts'
import { codeOf } from '../wal/compliance.fixture.ts'
import { diskSource } from './fill/copies.ts'
import { beginTrail } from './fetch-trail.ts'
import { makeLeaves } from './leaves.fixture.ts'
import { openEndedTrail, openMemoryTrail } from './open-trail.ts'
import { readSlot } from './pack.ts'
import type { TrailSource } from './trail-store.ts'
import { installMemoryTrail, trailEdge } from './trail-edge.ts'

const { leaves, rootAt } = makeLeaves(800)
const policyChain = Uint8Array.of(1, 2, 3)

function note(size: number, rootHash = rootAt(size)): string {
  const signature = { name: 'test', keyId: '00112233', signature: new Uint8Array(64) }
  return formatNote(formatCheckpoint({ origin: 'test/0', size, rootHash }), [signature])
}

async function publishedTrail(size: number): Promise<MemoryDisk> {
  const disk = createMemoryDisk()
  const trail = await openMemoryTrail(0, disk)
  for (const leaf of leaves.slice(0, size)) trail.append(leaf)
  await trail.publish({ checkpoint: note(size), size, policyChain })
  await trail.close()
  return disk
}

async function filesOn(disk: MemoryDisk): Promise<(readonly [string, Uint8Array])[]> {
  return Promise.all(
    disk
      .paths()
      .filter((path) => path !== 'trail-open')
      .map(async (path) => [path, (await disk.readFile(path))!] as const),
  )
}

const treeOf = (treeSize: number) => ({ treeSize, rootHash: rootAt(treeSize) })

async function fetchTrail(...[disk, tree, source]: Parameters<typeof beginTrail>) {
  const trail = await beginTrail(disk, tree, source)
  try {
    while (trail.trailFrom > 0) await trail.backfill({ sources: [source] })
    return trail
  } catch (error) {
    await trail.close()
    throw error
  }
}

describe('beginTrail() and a backfill', () => {
  it.each([2, 256, 257, 700])('fetches a trail of %i leaves, byte for byte', async (size) => {
    const original = await publishedTrail(size)
    const disk = createMemoryDisk()
    const trail = await fetchTrail(disk, treeOf(size), diskSource(original))
    expect([trail.size, trail.trailFrom, trail.checkpoint()]).toEqual([size, 0, note(size)])
    await trail.close()
    expect(await filesOn(disk)).toEqual(await filesOn(original))
  })

  it('resumes after an interruption', async () => {
    const original = diskSource(await publishedTrail(700))
    const asked: string[] = []
    const failing: TrailSource = {
      file(path) {
        asked.push(path)
        return path === entriesPath(0) ? Promise.resolve(undefined) : original.file(path)
      },
    }
    const disk = createMemoryDisk()
    expect(await codeOf(fetchTrail(disk, treeOf(700), failing))).toBe('ERR_TRAIL_BACKFILL')
    expect(asked).toContain(entriesPath(1))
    asked.length = 0
    expect(await codeOf(fetchTrail(disk, treeOf(700), failing))).toBe('ERR_TRAIL_BACKFILL')
    expect(asked).not.toContain(entriesPath(1))
    const trail = await fetchTrail(disk, treeOf(700), original)
    expect(trail.trailFrom).toBe(0)
    await trail.close()
  })

  it('replaces the files of an unpublished trail that are missing or were changed', async () => {
    const original = await publishedTrail(700)
    const disk = await publishedTrail(700)
    await disk.remove('checkpoint')
    await disk.remove(tilePath(0, 1))
    const file = await disk.open(entriesPath(0))
    await file.write(Uint8Array.of(0xff), 40)
    await file.close()
    await (await fetchTrail(disk, treeOf(700), diskSource(original))).close()
    expect(await filesOn(disk)).toEqual(await filesOn(original))
  })

  it('accepts no file from a different tree, whatever its checkpoint says', async () => {
    const other = await publishedTrail(600)
    expect(await codeOf(fetchTrail(createMemoryDisk(), treeOf(700), diskSource(other)))).toBe('ERR_TRAIL_BACKFILL')
    const [forged, leaf] = [await publishedTrail(300), leaves[298]!.entry]
    const path = entriesPath(1, 44)
    const entries = (await forged.readFile(path))!
    const at = Buffer.from(entries).indexOf(leaf)
    const file = await forged.open(path)
    await file.write(concatBytes(leaf.slice(0, -1), Uint8Array.of(leaf.at(-1)! ^ 1)), at)
    await file.close()
    const code = await codeOf(fetchTrail(createMemoryDisk(), treeOf(300), diskSource(forged)))
    expect(code).toBe('ERR_SNAPSHOT_TRAIL')
  })
})

describe('beginTrail()', () => {
  it('has the last leaves and the checkpoint at once, and fetches the others on demand', async () => {
    const original = diskSource(await publishedTrail(700))
    const disk = createMemoryDisk()
    const trail = await beginTrail(disk, treeOf(700), original)
    expect([trail.size, trail.trailFrom, trail.checkpoint()]).toEqual([700, 512, note(700)])
    expect(await trail.readEntry(699)).toEqual(leaves[699]!.entry)
    await trail.bring(3, { sources: [original] })
    expect(await trail.readEntry(3)).toEqual(leaves[3]!.entry)
    await trail.close()
    const again = await openMemoryTrail(700, disk)
    while (again.trailFrom > 0) await again.backfill({ sources: [original] })
    await again.close()
    expect(await filesOn(disk)).toEqual(await filesOn(await publishedTrail(700)))
  })

  it.each([
    ['checkpoint', 'policy-chain'],
    ['policy-chain', 'checkpoint'],
  ])('replaces its damaged %s, and keeps the %s that is damaged at the source', async (here, there) => {
    const [source, disk] = [await publishedTrail(700), await publishedTrail(700)]
    const intact = new Map(await filesOn(disk))
    disk.damage(here, (bytes) => bytes.with(0, 0xff))
    source.damage(there, (bytes) => bytes.with(1, 0x41))
    const isIntactNote = (path: string, bytes: Uint8Array) => equalBytes(bytes, intact.get(path)!)
    await beginTrail(disk, { ...treeOf(700), isIntactNote }, diskSource(source))
    for (const path of [here, there]) expect(await disk.readFile(path)).toEqual(intact.get(path))
  })

  it('blames the source for a checkpoint that is not UTF-8', async () => {
    const source = await publishedTrail(10)
    source.damage('checkpoint', (bytes) => bytes.with(3, 0xc3))
    expect(await codeOf(beginTrail(createMemoryDisk(), treeOf(10), diskSource(source)))).toBe('ERR_TRAIL_BACKFILL')
  })

  it('takes a last leaf that the source has lost from its own files, although those cannot be opened', async () => {
    const [source, disk] = [await publishedTrail(700), await publishedTrail(700)]
    source.damage(bundlePath(2), (bytes) => bytes.with(readSlot(bytes, 3).offset, 0xff))
    disk.damage(bundlePath(2), (bytes) => bytes.slice(0, readSlot(bytes, 100).offset))
    expect(await openEndedTrail(disk)).toBeUndefined()
    expect(await codeOf(beginTrail(createMemoryDisk(), treeOf(700), diskSource(source)))).toBe('ERR_SNAPSHOT_TRAIL')
    const trail = await beginTrail(disk, treeOf(700), diskSource(source))
    for (const leaf of [515, 695]) expect(await trail.readSigned(leaf)).toEqual(leaves[leaf]!.signed)
  })

  it('neither gives up a last body for the zeros of the source, nor fills its own zeros', async () => {
    const [source, disk] = [await publishedTrail(700), await publishedTrail(700)]
    for (const [each, leaf] of [
      [source, 515],
      [disk, 520],
    ] as const) {
      each.damage(bodyPath(2), (bytes) => {
        const { offset, length } = readSlot(bytes, leaf - 512)
        return bytes.slice().fill(0, offset, offset + length)
      })
    }
    const trail = await beginTrail(disk, treeOf(700), diskSource(source))
    expect(await trail.readBody(515)).toEqual(leaves[515]!.body)
    expect(await trail.readBody(520)).toEqual(new Uint8Array(leaves[520]!.body.length))
    expect(await checkTrail(disk, expect.fail, () => {})).toMatchObject({ unjudgedBodies: 1 })
  })

  it('reuses the files of a shorter trail of the same log', async () => {
    const disk = await publishedTrail(300)
    const [original, asked] = [diskSource(await publishedTrail(700)), [] as string[]]
    const trail = await beginTrail(disk, treeOf(700), original)
    while (trail.trailFrom > 0) {
      const file = (path: string) => (asked.push(path), original.file(path))
      await trail.backfill({ sources: [{ file }] })
    }
    expect([asked.includes(entriesPath(1)), asked.includes(entriesPath(0))]).toEqual([true, false])
  })
})

it('the end of a damaged trail is written in place on a disk without room for a second copy', async () => {
  const [source, disk] = [await openMemoryTrail(700, await publishedTrail(700)), await publishedTrail(700)]
  const packs = () => Promise.all([bundlePath(2), bodyPath(2)].map((path) => disk.readFile(path)))
  const intact = await packs()
  disk.damage(bundlePath(2), (bytes) => bytes.slice(0, -50))
  disk.damage(bodyPath(2), (bytes) => bytes.fill(0xee, 100, 3000))
  disk.fault = ({ kind, path }) => (kind === 'write' && path === `${bodyPath(2)}.tmp` ? 'full' : undefined)
  const install = (isInPlace: boolean) =>
    installMemoryTrail(disk, { ...treeOf(700), batchRecord: leaves[699]!.entry }, trailEdge(source, 700), isInPlace)
  expect(await codeOf(install(false))).toBe('ERR_STORAGE_FAILED')
  await install(true)
  expect(await packs()).toEqual(intact)
  expect(disk.paths().filter((path) => path.endsWith('.tmp'))).toEqual([])
})
