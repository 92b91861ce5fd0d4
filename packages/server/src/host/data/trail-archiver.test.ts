import { mkdir, mkdtemp, readdir, rename, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DecodeError, toHex, utf8 } from '@cipherlog/core'
import { CompactRange } from '@cipherlog/merkle/tree'
import { leafHash } from '@cipherlog/merkle/verify'
import { routingKeyOf } from '@cipherlog/registry'
import { openFileTrail, type TrailStore } from '@cipherlog/storage'
import { poll, startScheduler, stopScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, beforeEach, expect, it, onTestFinished } from 'vitest'
import { erasable } from '../../pipeline/erase/erasable-trail.ts'
import { keyOf, ManyLogs } from '../../pipeline/fixtures/many-logs.fixture.ts'
import { fetchedTrail } from '../../pipeline/read/fetched-trail.ts'
import { trailBefore } from '../../pipeline/read/trails-before.ts'
import { unlessDamaged } from '../../pipeline/trail-leaves.ts'
import { archivedTrails, TrailArchiver } from './trail-archiver.ts'

const group = new Uint8Array(16).fill(7)
const count = 4096 + 3 * 256
let folder = ''
let trail: TrailStore

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'archiver-'))
  trail = await openFileTrail(join(folder, 'trail'), 0)
  const tree = new CompactRange()
  for (let index = 0; index < count; index++) {
    const entry = utf8(`record ${index}`)
    const tiles: Parameters<TrailStore['append']>[0]['tiles'][number][] = []
    tree.append(leafHash(entry), (level, at, hash) => {
      if (level % 8 === 0) tiles.push({ level: level / 8, index: at, hash })
    })
    trail.append({ index, entry, signed: utf8(`signed ${index}`), body: utf8(`body ${index}`), tiles })
  }
  await trail.flush({ sync: true })
})
afterEach(async () => {
  await trail.close()
  await rm(folder, { recursive: true })
})

it('takes an ended group under its own name, and counts the leaves of its successors among those that stay', async () => {
  startScheduler()
  onTestFinished(stopScheduler)
  const many = await ManyLogs.start(['r1'])
  const { groups } = many.nodes[0]!
  onTestFinished(() => many.stop())
  const ended = (await many.group()).ledger.group
  await many.write(await many.writer(), 'a')
  await groups.split(ended, routingKeyOf('orders', keyOf('a').subarray(0, 8)))
  await poll(() => groups.members.length).toBe(4)
  const found = archivedTrails(groups)
  expect(found.map(({ folder }) => folder)).toEqual(groups.members.map(({ ledger }) => toHex(ledger.group)))
  const largest = Math.max(...groups.members.slice(2).map(({ ledger }) => ledger.treeSize))
  expect(found.map(({ laterLeaves }) => laterLeaves)).toEqual([0, largest, 0, 0])
})

it('moves old files to its own folder in the archive, once the archive disk is mounted', async () => {
  const lines: string[] = []
  const log = (_fields: object, message: string): void => void lines.push(message)
  const mount = join(folder, 'mounted')
  const faults: unknown[] = []
  let now = 0
  let failures = 0
  const archiver = new TrailArchiver({
    location: join(mount, 'archive'),
    keepLeaves: 0,
    selfId: 'aa',
    trails: () => [{ folder: toHex(group), trail, laterLeaves: 0 }],
    clock: { monotonic: () => now },
    logger: { debug: log, info: log, warn: log, error: log },
    onFailures: (count) => void (failures += count),
    onFatal: (error) => faults.push(error),
  })
  const look = async (): Promise<void> => {
    now += 60_001
    archiver.tick()
    await archiver.idle()
  }
  await look()
  await look()
  expect(lines).toEqual(['cannot move old files of the trail to the archive: they stay on this disk'])
  expect([failures, archiver.problems()]).toMatchObject([2, [{ code: 'archive-fails', subject: 'replica aa' }]])
  await mkdir(join(mount, 'archive'), { recursive: true })
  await look()
  expect(lines.slice(1)).toEqual(['the archive accepts old files of the trail again'])
  expect(archiver.problems()).toEqual([])
  expect(await readdir(join(mount, 'archive', 'aa', toHex(group), 'tile', 'body'))).toEqual(['000', '001', '002'])
  expect((await readdir(join(folder, 'trail', 'tile', 'body')))[0]).toBe('003')

  const ofGroup = fetchedTrail(() => trail, { peers: () => [], trailFromOf: () => undefined, source: () => trail })
  const ledger = { hasEnded: true, successors: [], origin: '', treeSize: count }
  for (const served of [trail, ofGroup, trailBefore({ ledger, wholeTrail: erasable(ofGroup, () => trail) })]) {
    const withZeros = (leaf: number) => () =>
      unlessDamaged(served, leaf, () => {
        throw new DecodeError('ERR_DECODE_BODY', 'zeros')
      })
    expect(withZeros(767)).toThrow(/returned other bytes than were stored/)
    expect(withZeros(768)).toThrow(/tile\/body\/003 of this replica's trail is damaged/)
  }

  await rename(mount, join(folder, 'elsewhere'))
  expect(await trail.readBody(800)).toEqual(utf8('body 800'))
  await expect(trail.readEntry(700)).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
  await rename(join(folder, 'elsewhere'), mount)
  expect(await trail.readEntry(700)).toEqual(utf8('record 700'))
  await look()
  expect(failures).toBe(6)
  expect(archiver.problems()).toMatchObject([{ says: expect.stringContaining('lacks tile/entries/002') }])
  now += 120_000
  expect(archiver.problems()).toEqual([])
  expect(faults).toEqual([])
})
