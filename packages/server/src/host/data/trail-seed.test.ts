import { mkdir, mkdtemp, rename, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { utf8ToString } from '@cipherlog/core'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { TrailSeed } from './trail-seed.ts'

const [root, group, pack] = ['0'.repeat(32), 'ab'.repeat(16), 'tile/body/000']
let folder: string
beforeEach(async () => void (folder = await mkdtemp(join(tmpdir(), 'cipherlog seed-'))))
afterEach(() => rm(folder, { recursive: true }))

async function seedWith(files: Record<string, string>, path = ''): Promise<TrailSeed> {
  for (const [name, text] of Object.entries(files)) {
    await mkdir(dirname(join(folder, name)), { recursive: true })
    await writeFile(join(folder, name), text)
  }
  const seed = new TrailSeed(join(folder, path))
  await seed.folders()
  return seed
}

async function read(seed: TrailSeed, log: string, path = pack): Promise<string[]> {
  const files = await Promise.all(seed.sourcesOf(`example.test/c/${log}`).map((source) => source.file(path)))
  return Promise.all(files.flatMap((file) => file?.read(0, file.size).then(utf8ToString) ?? []))
}

test('a seed has each log although its checkpoint and the manifest are damaged or missing', async () => {
  const seed = await seedWith({
    'backup.json': '\0\0',
    'trail/checkpoint': '',
    [`trail/${pack}`]: 'newest',
    [`trail-0/${pack}`]: 'older',
    [`groups/${group}/trail/${pack}`]: 'group',
  })
  const logs = [`${root}/3`, `${root}/0`, `${group}/1`, `${'cd'.repeat(16)}/2`]
  expect(await Promise.all(logs.map((log) => read(seed, log)))).toEqual([['newest'], ['older'], ['group'], []])
})

test.each([
  ['the data of a replaced node', 'nodes/2/data.0', 'nodes/2/data.0'],
  ['the folder of a node', 'nodes/2/data', 'nodes/2'],
  ['a folder of nodes', 'nodes.0/2/data', 'nodes.0'],
])('a seed reads %s, with its archive', async (_, data, path) => {
  const trail = `${data}/groups/${group}/trail`
  const files = {
    [`${data}/identity.json`]: '',
    [`${trail}/archived.json`]: JSON.stringify({ place: join(folder, 'archive'), tiles: 1 }),
    [`${trail}/tile/body/001`]: 'local',
    'archive/tile/entries/000': '',
    [`archive/${pack}`]: 'archived',
  }
  const seed = await seedWith(files, path)
  expect(await read(seed, `${group}/1`)).toEqual(['archived'])
  expect(await read(seed, `${group}/1`, 'tile/bundle/000')).toEqual([])
  await writeFile(join(folder, trail, 'archived.json'), Uint8Array.of(0xff))
  expect(await read(seed, `${group}/1`, 'tile/body/001')).toEqual(['local'])
})

test('a seed offers every backup of a series, and the records of a partial tile', async () => {
  const seed = await seedWith({
    '2027-01-01T00-00-00Z/trail/tile/entries/000.p/9': 'narrow',
    '2027-01-01T00-00-00Z/trail/tile/entries/000.p/80': 'wide',
    '2027-01-02T00-00-00Z/trail/tile/entries/000': 'full',
  })
  expect(await read(seed, `${root}/0`, 'tile/entries/000')).toEqual(['full', 'wide'])
})

test('a seed still offers the files that a follower has just set aside', async () => {
  const seed = await seedWith({ [`trail/${pack}`]: 'before' })
  await mkdir(join(folder, 'before-restore-5'))
  await rename(join(folder, 'trail'), join(folder, 'before-restore-5/trail'))
  await seedWith({ [`trail-0/${pack}`]: 'copied again', 'trail/checkpoint': '' })
  expect(await read(seed, `${root}/0`)).toEqual(['copied again', 'before'])
})
