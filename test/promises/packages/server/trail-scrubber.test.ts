import { setImmediate as settle } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { silentLogger } from '@cipherlog/core'
import { bodyPath } from '@cipherlog/merkle/verify'
import { createMemoryDisk, openMemoryTrail, readSlot, type TrailSource } from '@cipherlog/storage'
import { makeLeaves } from '../../../../packages/storage/src/trail/leaves.fixture.ts'
import { inMemoryMarker } from '../../../../packages/server/src/pipeline/marker.ts'
import { TrailChecker } from '../../../../packages/server/src/pipeline/repair/trail-checker.ts'
import type { LocalTrail } from '../../../../packages/server/src/pipeline/repair/trail-repairs.ts'
import { TrailScrubber, type ScrubPosition } from '../../../../packages/server/src/pipeline/repair/trail-scrubber.ts'

const { leaves } = makeLeaves(1100, [], 40)
const bytesPerSecond = 64 * 1024
/** The pause after a start, at this rate. */
const startMs = 16 * 60_000

async function trailNamed(origin: string) {
  const disk = createMemoryDisk()
  const store = await openMemoryTrail(0, disk)
  for (const leaf of leaves) store.append(leaf)
  await store.flush({ sync: true })
  const sources: TrailSource[] = []
  const trail: LocalTrail = { origin, store, judge: undefined, copies: () => ({ sources }) }
  const rot = (leaf: number): void =>
    disk.damage(bodyPath(leaf >> 8), (bytes) => bytes.with(readSlot(bytes, leaf % 256).offset, 0))
  return { trail, sources, rot, asSource: { file: (path: string) => store.storedFile(path) } }
}

function nodeWith(trails: readonly LocalTrail[], marker = inMemoryMarker<ScrubPosition>(), rate = bytesPerSecond) {
  let now = 0
  let changing = ''
  const repairs: string[] = []
  const scrubber = new TrailScrubber({
    canErase: () => true,
    trails: () => trails,
    bytesPerSecond: rate,
    marker,
    clock: { monotonic: () => now, now: () => 1_000_000 + now },
    logger: silentLogger,
    onChange: async ({ origin }, tile) => void (changing = `${origin} ${tile}`),
    onRepaired: () => void repairs.push(changing),
    onFatal: (error) => expect.unreachable(String(error)),
  })
  async function run(ms: number, stepMs = 100): Promise<void> {
    for (const end = now + ms; now < end; await settle()) {
      now += stepMs
      scrubber.tick()
    }
  }
  return { scrubber, marker, repairs, run }
}

it('reads all trails at its rate, repairs what it finds, and then pauses', async () => {
  const [ended, running, peer] = [await trailNamed('a/0'), await trailNamed('b/1'), await trailNamed('')]
  for (const { sources } of [ended, running]) sources.push(peer.asSource)
  ended.rot(300)
  running.rot(1090)
  const { scrubber, repairs, run } = nodeWith([running.trail, ended.trail])
  await run(startMs - 60_000, 60_000)
  expect(scrubber.health.scrubbedBytes).toBe(0)
  await run(60_000, 60_000)
  await run(5000)
  // One pack may be read ahead of its time.
  expect(scrubber.health.scrubbedBytes).toBeLessThan(5 * bytesPerSecond + 160_000)
  expect(scrubber.health).toMatchObject({ leaves: 2200, scrubbedAt: undefined })
  await run(40_000)
  expect(repairs).toEqual(['a/0 1', 'b/1 4'])
  const { health } = scrubber
  expect(health).toMatchObject({ repairedFiles: 2, damagedTiles: 0, scrubbedAt: expect.any(Number) })
  await run(3_600_000, 60_000)
  expect(scrubber.health).toEqual(health)
})

it('keeps its position and the damage that nobody could repair across a restart, and repairs it once a peer is back', async () => {
  const [own, peer] = [await trailNamed('a/0'), await trailNamed('')]
  own.rot(5)
  const before = nodeWith([own.trail])
  await before.run(startMs, 60_000)
  await before.run(5000)
  expect(before.scrubber.unrepaired).toMatchObject([{ origin: 'a/0', tile: 0, path: bodyPath(0) }])
  await before.scrubber.stop()
  const { scrubbedLeaves } = before.scrubber.health
  expect(scrubbedLeaves).toBeGreaterThan(0)

  const { scrubber, repairs, run } = nodeWith([own.trail], before.marker)
  expect(scrubber.health).toMatchObject({ scrubbedLeaves, damagedTiles: 1 })
  await run(600_000, 1000)
  own.sources.push(peer.asSource)
  await run(31_000, 1000)
  expect([repairs, scrubber.unrepaired, before.marker.read()?.damaged]).toEqual([['a/0 0'], [], []])
})

it('repairs what a reader has met although scrubbing is off', async () => {
  const [own, peer] = [await trailNamed('a/0'), await trailNamed('')]
  own.sources.push(peer.asSource)
  for (const leaf of [5, 600]) own.rot(leaf)
  const { scrubber, repairs, run } = nodeWith([own.trail], undefined, 0)
  own.trail.store.damaged(600, new Error('wrong digest'))
  await run(86_400_000, 3_600_000)
  expect([repairs, scrubber.health.scrubbedBytes]).toEqual([['a/0 2'], 0])
})

it('reports no damage of a trail that has left the node, and reports it again if that trail returns', async () => {
  const own = await trailNamed('a/0')
  own.rot(5)
  const trails = [own.trail]
  const { scrubber, run } = nodeWith(trails, undefined, 0)
  own.trail.store.damaged(5, new Error('wrong digest'))
  await run(5000)
  const reported = () => [scrubber.health.damagedTiles, scrubber.unrepaired.length]
  expect(reported()).toEqual([1, 1])
  trails.pop()
  expect(reported()).toEqual([0, 0])
  trails.push(own.trail)
  expect(reported()).toEqual([1, 1])
})

it('searches an accepted loss at its start, and once more when it may have reached its peers', async () => {
  const { trail } = await trailNamed('a/0')
  await trail.store.storeMarks([{ leaf: 300, commands: [0] }])
  let now = 0
  const searches: unknown[] = []
  const checker = new TrailChecker({
    repairs: { has: () => false, add: (origin, tile) => void searches.push([now, origin, tile]) },
    clock: { monotonic: () => now },
    onFatal: (error) => expect.unreachable(String(error)),
  })
  for (; now < 60_000; now += 1000) {
    checker.look([trail])
    await settle()
  }
  expect(searches).toEqual([0, 10_000].map((time) => [time, 'a/0', 1]))
})
