import { toBase64, utf8, utf8ToString } from '@cipherlog/core'
import { beforeEach, expect, test } from 'vitest'
import { createMemoryDisk } from '../disk/memory-disk.ts'
import { openTrail } from '../trail/file-trail.ts'
import { makeLeaves } from '../trail/leaves.fixture.ts'
import type { TrailStore } from '../trail/trail-store.ts'
import type { Archive } from './archive.ts'
import { TrailMirror } from './trail-mirror.ts'

const { leaves } = makeLeaves(600, [])
const folder = 'cluster/group/0'
const noteOf = (size: number): string =>
  `test.example/${folder}\n${size}\n${toBase64(new Uint8Array(32))}\n\n— a ${toBase64(new Uint8Array(68))}\n`

let objects: Map<string, Uint8Array>
let written: string[]
/** The write with this number fails. */
let failing: number
let trail: TrailStore
const bucket: Archive = {
  size: (path) => Promise.resolve(objects.get(path)?.length),
  read: (path, start, length) => Promise.resolve(objects.get(path)!.subarray(start, start + length)),
  remove: (path) => Promise.resolve(void objects.delete(path)),
  async write(path, size, piece) {
    if (written.push(path.replace(`${folder}/`, '')) === failing) throw new Error('no answer')
    objects.set(path, await piece(0, size))
  },
}

async function reset(): Promise<void> {
  ;[objects, written, failing] = [new Map(), [], 0]
  trail = await openTrail(createMemoryDisk(), 0)
}
beforeEach(reset)

async function update(mirror: TrailMirror, size: number): Promise<void> {
  if (size > trail.size) {
    for (const leaf of leaves.slice(trail.size, size)) trail.append(leaf)
    await trail.publish({ checkpoint: noteOf(size), size, policyChain: utf8('chain') })
  }
  await mirror.update({ root: { trail, checkpoint: noteOf(size), witnessed: undefined }, older: [], groups: [] })
}

const listed = (): unknown => JSON.parse(utf8ToString(objects.get('logs.json')!))
const filesOf600 = [
  'tile/0/000',
  'tile/entries/000',
  'tile/bundle/000',
  'tile/0/001',
  'tile/entries/001',
  'tile/bundle/001',
  'tile/bundle/002',
  'tile/0/002.p/88',
  'tile/entries/002.p/88',
  'tile/1/000.p/2',
  'policy-chain',
  'checkpoint',
]

async function expectWhole(): Promise<void> {
  for (const path of filesOf600) {
    const file = (await trail.file(path))!
    expect(Buffer.compare(objects.get(`${folder}/${path}`)!, await file.read(0, file.size)), path).toBe(0)
  }
  expect(listed()).toEqual({ version: 1, root: { checkpoint: noteOf(600) }, older: [], groups: [] })
}

test('a mirror writes tiles, then the checkpoint, then the index, and writes no bodies and no file twice', async () => {
  const mirror = new TrailMirror(bucket)
  await update(mirror, 600)
  await update(mirror, 600)
  expect(written).toEqual([...filesOf600, 'logs.json', 'logs.json'])
  await expectWhole()
})

test.each(['the same', 'a new'])('after a failure of any write, %s process completes the mirror', async (which) => {
  for (let write = 1; write <= filesOf600.length + 1; write++) {
    await reset()
    const mirror = new TrailMirror(bucket)
    await update(mirror, 100)
    failing = written.length + write
    // The policy chain has not changed, so the last number fails no write.
    const hasFailed = await update(mirror, 600).then(
      () => false,
      () => true,
    )
    expect(hasFailed).toBe(write <= filesOf600.length)
    expect(listed()).toMatchObject({ root: { checkpoint: noteOf(hasFailed ? 100 : 600) } })
    failing = 0
    await update(which === 'a new' ? new TrailMirror(bucket) : mirror, 600)
    await expectWhole()
  }
})

test('partial tiles are removed one update after their tile is full', async () => {
  const mirror = new TrailMirror(bucket)
  const partials = () => [...objects.keys()].flatMap((path) => /tile\/\d.*\.p.*/.exec(path) ?? [])
  for (const size of [100, 200, 256]) await update(mirror, size)
  expect(partials()).toEqual(['tile/0/000.p/100', 'tile/0/000.p/200', 'tile/1/000.p/1'])
  await update(mirror, 256)
  expect(partials()).toEqual(['tile/1/000.p/1'])
})

test('a node that is behind its mirror replaces no file', async () => {
  await update(new TrailMirror(bucket), 600)
  written = []
  await update(new TrailMirror(bucket), 300)
  expect(written).toEqual(['logs.json'])
  await expectWhole()
})

test('a bucket that refuses deletions stays up to date', async () => {
  const mirror = new TrailMirror({ ...bucket, remove: () => Promise.reject(new Error('locked')) })
  for (const size of [10, 300, 520, 600]) await update(mirror, size)
  await expectWhole()
})
