import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Registry } from 'prom-client'
import { describe, expect, onTestFinished, test } from 'vitest'
import { systemClock } from '@cipherlog/core'
import { groupFolders } from '@cipherlog/storage'
import { DiskSpaceMonitor } from './disk-space.ts'

const gigabyte = 1_000_000_000
const hourMs = 3_600_000

/** A disk of 100 GB whose free space the test sets. */
function testDisk(freeBytes: number) {
  const disk = { sizeBytes: 100 * gigabyte, freeBytes, now: 0, isGone: false }
  const clock = { now: () => disk.now, monotonic: () => disk.now }
  const spaceOf = () => (disk.isGone ? Promise.reject(new Error('gone')) : Promise.resolve({ ...disk }))
  const monitor = new DiskSpaceMonitor({ selfId: 'a1', directory: '/', clock, spaceOf })
  return { disk, monitor }
}

describe('a disk that is nearly full', () => {
  test('is reported until clearly more space is free', async () => {
    const { disk, monitor } = testDisk(0.4 * gigabyte)
    await monitor.poll()
    expect(monitor.problems()).toMatchObject([
      {
        code: 'disk-full',
        subject: 'replica a1',
        says: expect.stringMatching(/^the disk of this replica has 400 MB left/),
      },
    ])
    disk.freeBytes = 0.6 * gigabyte
    await monitor.poll()
    expect(monitor.reserve.isShort).toBe(true)
    disk.freeBytes = 0.7 * gigabyte
    await monitor.poll()
    expect(monitor.reserve.isShort).toBe(false)
    expect(monitor.problems()).toMatchObject([
      { code: 'disk-full-soon', says: 'the disk of this replica has only 700 MB left' },
    ])
    disk.freeBytes = 2 * gigabyte
    await monitor.poll()
    expect(monitor.problems()).toEqual([])
  })

  test('is not reported if the free space cannot be read', async () => {
    const { disk, monitor } = testDisk(0)
    await monitor.poll()
    disk.isGone = true
    await monitor.poll()
    expect(monitor.problems()).toEqual([])
    expect(monitor.status()).toBeUndefined()
  })
})

test('status and metrics say how fast the disk fills, and when it is full', async () => {
  const { disk, monitor } = testDisk(50 * gigabyte)
  const registry = new Registry()
  monitor.observe(registry)
  await monitor.poll()
  expect(monitor.status()).toEqual(expect.not.objectContaining({ growthPerDay: expect.anything() as number }))
  // One gigabyte an hour, for ten hours.
  for (let minutes = 10; minutes <= 600; minutes += 10) {
    disk.now = minutes * 60_000
    disk.freeBytes = 50 * gigabyte - (minutes / 60) * gigabyte
    await monitor.poll()
  }
  expect(monitor.status()).toMatchObject({ growthPerDay: 24 * gigabyte, fullAt: 50 * hourMs })
  expect(monitor.problems()).toMatchObject([
    {
      code: 'disk-full-soon',
      says: 'the disk of this replica will be full on 1970-01-03 at its current rate of growth',
    },
  ])
  expect(await registry.metrics()).toMatch(/^cipherlog_disk_growth_bytes_per_day 24000000000$/m)
  expect(await registry.metrics()).toMatch(/^cipherlog_disk_full_time_seconds 180000$/m)
})

test('metrics report the size and free space of the data disk', async () => {
  const registry = new Registry()
  new DiskSpaceMonitor({ selfId: 'a1', directory: tmpdir(), clock: systemClock }).observe(registry)
  const text = await registry.metrics()
  const [size, free] = ['size', 'free'].map((name) =>
    Number(new RegExp(`^cipherlog_disk_${name}_bytes (\\S+)$`, 'm').exec(text)?.[1]),
  )
  expect(size).toBeGreaterThan(1_000_000)
  expect(free).toBeGreaterThan(0)
  expect(free).toBeLessThanOrEqual(size!)
})

test('the size of a group with a long trail is estimated from a sample of its folders', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'cipherlog-space-'))
  onTestFinished(() => rm(directory, { recursive: true }))
  const group = 'ab'.repeat(16)
  const packs = join(groupFolders(join(directory, 'groups')).groupFolder(group), 'trail', 'tile', 'body')
  for (let number = 101; number <= 140; number++) {
    await mkdir(join(packs, `x${number}`), { recursive: true })
    await writeFile(join(packs, `x${number}`, '000'), new Uint8Array(100))
  }
  await writeFile(join(packs, '000'), new Uint8Array(7))
  const monitor = new DiskSpaceMonitor({ selfId: 'a1', directory, clock: systemClock })
  await expect.poll(() => monitor.ofGroup(group)).toBe(4007)
})

test('other metrics stay readable if the disk is gone', async () => {
  const registry = new Registry()
  new DiskSpaceMonitor({ selfId: 'a1', directory: '/nobody/mounted/this', clock: systemClock }).observe(registry)
  expect(await registry.metrics()).toMatch(/^cipherlog_disk_free_bytes nan$/im)
})
