import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { silentLogger, systemClock } from '@cipherlog/core'
import { openIndexRecords, openMemoryTrail } from '@cipherlog/storage'
import { expect, onTestFinished, test } from 'vitest'
import { namespaceTerm } from '../../pipeline/trail-index/terms.ts'
import { fill, find, flagsAt } from '../../pipeline/trail-index/trail.fixture.ts'
import { TrailIndexer, type TrailIndexerOptions } from './trail-indexer.ts'

const term = namespaceTerm('flags')
const trail = await fill(await openMemoryTrail(0), flagsAt(520, [9, 300]))

async function start(folder: string, changes: Partial<TrailIndexerOptions> = {}) {
  const seen = { failures: 0, backlog: NaN }
  let now = 0
  const indexer = new TrailIndexer({
    openRecords: (discard) => openIndexRecords(folder, discard),
    trails: () => [trail],
    isDiskFull: () => false,
    clock: { ...systemClock, monotonic: () => now },
    logger: silentLogger,
    onBacklog: (leaves) => (seen.backlog = leaves),
    onFailure: () => seen.failures++,
    ...changes,
  })
  onTestFinished(() => indexer.close())
  await indexer.idle()
  const round = () => ((now += 1000), indexer.tick(), indexer.idle())
  return { indexer, seen, round, search: () => find(indexer.index, trail, [term]) }
}

async function newFolder(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-index-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  return folder
}

async function changeTerm(path: string): Promise<void> {
  const bytes = await readFile(path)
  for (let at = 0; at + 4 <= bytes.length; at++) if (bytes.readUInt32BE(at) === term) bytes[at + 3]! ^= 1
  await writeFile(path, bytes)
}

test.each([
  ['a changed term', /\.ldb$/, changeTerm],
  ['a lost file', /\.ldb$/, (path: string) => rm(path)],
  ['a damaged manifest', /^MANIFEST/, (path: string) => writeFile(path, 'damaged')],
])('an index with %s hides no results, and is rebuilt', async (_what, pattern, damage) => {
  const folder = await newFolder()
  // At the second start LevelDB moves its log into a table.
  for (let starts = 0; starts < 2; starts++) {
    const { indexer, round, seen } = await start(folder)
    await round()
    expect(seen).toEqual({ failures: 0, backlog: 0 })
    await indexer.close()
  }
  for (const name of await readdir(folder)) if (pattern.test(name)) await damage(join(folder, name))
  const { seen, round, search } = await start(folder)
  expect(await search()).toEqual([9, 300])
  await round()
  expect(await search()).toEqual([9, 300])
  expect(seen).toEqual({ failures: 1, backlog: 0 })
})

test('records that cannot be opened are not retried in every round, and searches work without them', async () => {
  const { seen, round, search } = await start('', { openRecords: () => Promise.reject(new Error('read-only')) })
  for (let i = 0; i < 5; i++) await round()
  expect(await search()).toEqual([9, 300])
  expect(seen).toEqual({ failures: 2, backlog: 512 })
})

test('the build waits while the disk is full', async () => {
  const { seen, round } = await start(await newFolder(), { isDiskFull: () => true })
  await round()
  expect(seen.backlog).toBe(512)
})
