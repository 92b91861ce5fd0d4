import { hash } from 'node:crypto'
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { silentLogger } from '@cipherlog/core'
import { archivedDisk } from '@cipherlog/storage'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { DiskDamage } from '../health/disk-damage.ts'
import { readLeft, removeLeft, writeLeft } from './left-marker.ts'
import { findDamagedMarkers, repairMarkers } from './marker-damage.ts'
import { openErasureMarker, openJoinNotes } from './marker-files.ts'

const [groupId, rootId, selfId] = ['7e'.repeat(16), '00'.repeat(16), 'a1'.repeat(16)]
const group = join('groups', groupId)
let dataDir: string
const at = (...path: string[]): string => join(dataDir, ...path)
beforeEach(() => {
  dataDir = fs.mkdtempSync(join(tmpdir(), 'cipherlog-markers-'))
  fs.mkdirSync(at(group), { recursive: true })
})
afterEach(() => fs.rmSync(dataDir, { recursive: true }))

function write(file: string, content: string | Uint8Array): void {
  fs.mkdirSync(dirname(at(file)), { recursive: true })
  fs.writeFileSync(at(file), content)
}

async function expectRepair(file: string, left: string[] = []): Promise<void> {
  expect(await findDamagedMarkers(dataDir)).toEqual([join(file)])
  const diskDamage = new DiskDamage(selfId, { monotonic: () => 0 })
  const config = { dataDir, archive: { place: at('archive'), keepLeaves: 4096 } }
  await repairMarkers({ config, selfId, logger: silentLogger, diskDamage })
  expect(diskDamage.problems()).toMatchObject([{ code: 'disk-decays' }])
  expect(await findDamagedMarkers(dataDir)).toEqual(left)
}

/** Flips each bit of a file in turn. */
function* flips(file: string): Generator<void> {
  const bytes = fs.readFileSync(at(file))
  for (let bit = 0; bit < 8 * bytes.length; bit++)
    yield write(file, bytes.with(bit >> 3, bytes[bit >> 3]! ^ (1 << (bit & 7))))
  write(file, bytes)
}

test.each([
  ...['apply-note', 'erasure-note', 'base-statements', 'join-notes'].flatMap((name) => [name, join(group, name)]),
  ...['trail', 'trail-3', join(group, 'trail')].flatMap((trail) => [`${trail}/trail-open`, `${trail}/trail-held`]),
  'scrub-note',
  'sweep-progress',
  'backups',
  'followed',
  `ceremonies/${hash('sha256', 'lost')}`,
])('%s is reported and removed if it is empty, zeros or no text', async (file) => {
  write(`ceremonies/${hash('sha256', 'intact')}`, 'intact')
  for (const content of ['', new Uint8Array(40), Uint8Array.of(0xff, 0x0a)]) {
    write(file, content)
    await expectRepair(file)
  }
})

test('a damaged `trail-from` stays, so that its trail does not look complete', async () => {
  write('trail/trail-from', '513\n')
  await expectRepair('trail/trail-from', [join('trail/trail-from')])
})

test.each(['left', 'left.copy'])('no flipped bit in %s lowers its order, or bars the node for good', async (name) => {
  await writeLeft(at(group), 37)
  for (const _ of flips(join(group, name))) {
    await expectRepair(join(group, 'left'))
    expect((await readLeft(at(group)))!.order).toSatisfy((order: number) => order >= 37 && order <= 77)
    await writeLeft(at(group), 37)
  }
  await removeLeft(at(group))
  expect(fs.readdirSync(at(group))).toEqual([])
})

test('the `left` of an older release is read, and allows no return once it is damaged', async () => {
  write(join(group, 'left'), '12\n')
  expect(await readLeft(at(group))).toEqual({ order: 12, isDamaged: false })
  write(join(group, 'left'), '12')
  await expectRepair(join(group, 'left'))
  expect(fs.readFileSync(at(group, 'left'), 'utf8')).toBe('9007199254740991\n')
})

test('no flipped bit makes a later erasure count as finished', async () => {
  const open = () => openErasureMarker(at('erasure-note'), silentLogger)
  // Older releases write no digest.
  write('erasure-note', Uint8Array.of(0xa2, 1, 9, 2, 0))
  expect((await open()).read()).toEqual({ leaf: 9, command: 0 })
  await (await open()).write({ leaf: 700, command: 10 })
  for (const _ of flips('erasure-note')) expect((await open()).read()).toBeUndefined()
  expect((await open()).read()).toEqual({ leaf: 700, command: 10 })
})

test('join notes that are no checkpoints are ignored', async () => {
  const open = () => openJoinNotes(at('join-notes'), silentLogger)
  await (await open()).write(['example.test/log\n1x\n'])
  expect((await open()).read()).toEqual([])
  await expectRepair('join-notes')
})

test.each([
  ['trail', rootId, '"tiles":3', '"tiles":1'],
  ['trail-2', `${rootId}-2`, 'archive', 'arbhive'],
  [join(group, 'trail'), groupId, '{', 'z'],
])('the archived files of %s can be read and erased after damage to their marker', async (trail, log, from, to) => {
  const rows = ['entries', '0', 'bundle', 'body']
  const paths = rows.flatMap((row) => [0, 1, 2, 3, 4, 5].map((tile) => `tile/${row}/00${tile}`))
  for (const path of paths) write(join(trail, path), path)
  const location = at('archive', selfId, log)
  fs.mkdirSync(location, { recursive: true })
  const before = await archivedDisk(at(trail))
  while (await before.moveOldest(location, 3));
  // The last move was interrupted before it removed the local files.
  for (const row of rows) write(join(trail, `tile/${row}/002`), `tile/${row}/002`)
  const marker = join(trail, 'archived.json')
  write(marker, fs.readFileSync(at(marker), 'utf8').replace(from, to))
  await expectRepair(marker)

  const disk = await archivedDisk(at(trail))
  for (const path of paths) expect(Buffer.from((await disk.readFile(path))!).toString()).toBe(path)
  for (const tile of [1, 2]) await (await disk.open(`tile/body/00${tile}`)).write(new Uint8Array(4), 0)
  expect(fs.readdirSync(join(location, 'tile/body'))).toEqual(['000'])
})

const repairWithoutArchive = () =>
  repairMarkers({
    config: { dataDir, archive: undefined },
    selfId,
    logger: silentLogger,
    diskDamage: new DiskDamage(selfId, { monotonic: () => 0 }),
  })

test('the `left` of an older release gets its copy at the first start', async () => {
  write(join(group, 'left'), '7\n')
  await repairWithoutArchive()
  write(join(group, 'left'), '3\n')
  expect(await readLeft(at(group))).toEqual({ order: 7, isDamaged: true })
})

test('a marker with a wrong checksum is never used, and keeps a location that the settings no longer name', async () => {
  const damage = () => write('trail/archived.json', JSON.stringify({ place: at('former'), tiles: 1, checksum: 5 }))
  damage()
  await repairWithoutArchive()
  await expect(archivedDisk(at('trail'))).rejects.toMatchObject({ code: 'ERR_TRAIL_DAMAGED' })
  damage()
  await expectRepair('trail/archived.json')
  expect(JSON.parse(fs.readFileSync(at('trail/archived.json'), 'utf8'))).toMatchObject({ place: at('former') })
})
