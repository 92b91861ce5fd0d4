import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { trailDirectory } from '@cipherlog/audit/node'
import { utf8 } from '@cipherlog/core'
import { CompactRange } from '@cipherlog/merkle/tree'
import { leafHash } from '@cipherlog/merkle/verify'
import { openFileTrail, type TrailStore } from '@cipherlog/storage'
import { expect, test } from 'vitest'
import { withArchive } from './archived-source.ts'

test('an auditor of a node finds files that are in its archive, or move there while it reads', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'archived-'))
  const directory = join(folder, 'trail')
  const trail = await openFileTrail(directory, 0)
  const tree = new CompactRange()
  for (let index = 0; index < 4096 + 900; index++) {
    const entry = utf8(`record ${index}`)
    const tiles: Parameters<TrailStore['append']>[0]['tiles'][number][] = []
    tree.append(leafHash(entry), (level, at, hash) => {
      if (level % 8 === 0) tiles.push({ level: level / 8, index: at, hash })
    })
    trail.append({ index, entry, signed: utf8(`signed ${index}`), body: utf8(`body ${index}`), tiles })
  }
  await trail.flush({ sync: true })
  const filesOf = async (
    source: Awaited<ReturnType<typeof withArchive>>,
    meanwhile?: () => Promise<unknown>,
  ): Promise<Map<string, Uint8Array>> => {
    const files = new Map<string, Uint8Array>()
    const listed = await source.list()
    await meanwhile?.()
    for (const { path, bytes } of listed) {
      if (path.startsWith('tile/')) files.set(path, await source.read(path, 0, bytes!))
    }
    return new Map([...files].sort(([a], [b]) => (a < b ? -1 : 1)))
  }
  const before = await filesOf(trailDirectory(directory))
  await mkdir(join(folder, 'archive'))
  const move = () => trail.moveOldest(join(folder, 'archive'), 0)
  expect(await move()).toBe(true)
  expect(await filesOf(await withArchive(trailDirectory(directory), directory), move)).toEqual(before)
  const source = await withArchive(trailDirectory(directory), directory)
  const { run } = (await source.list({ runs: true })).find(({ path }) => path === 'tile/body/000')!
  expect(run!.count).toBe(18)
  expect(await move()).toBe(true)
  for (const path of ['tile/body/000', 'tile/body/002', 'tile/body/016']) {
    expect(await source.read(path, 0, (await run!.sizeOf(path))!)).toEqual(before.get(path))
  }
  await trail.close()
  expect((await filesOf(trailDirectory(directory))).size).toBe(before.size - 12)
  expect(await filesOf(await withArchive(trailDirectory(directory), directory))).toEqual(before)
  await rm(folder, { recursive: true })
})
