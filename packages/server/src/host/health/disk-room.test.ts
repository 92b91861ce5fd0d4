import { entryKinds } from '@cipherlog/format'
import { Registry } from 'prom-client'
import { describe, expect, test } from 'vitest'
import { DiskRoom } from './disk-room.ts'

const gigabyte = 1_000_000_000
const hourMs = 3_600_000

/** A disk of 100 GB whose free space the test sets. */
function testDisk(freeBytes: number) {
  const disk = { sizeBytes: 100 * gigabyte, freeBytes, now: 0, isGone: false }
  const clock = { now: () => disk.now, monotonic: () => disk.now }
  const spaceOf = () => (disk.isGone ? Promise.reject(new Error('gone')) : Promise.resolve({ ...disk }))
  const room = new DiskRoom({ selfId: 'a1', directory: '/', clock, spaceOf })
  const refusal = (kind: number) => {
    // The admission of the pipeline is not reached with a ledger that refuses everything.
    const ledger = { plan: () => ({ outcome: 'refused', error: new Error('the ledger was asked') }) }
    return room.admit(...([ledger, {}, { kind }] as unknown as Parameters<DiskRoom['admit']>)).catch((e: Error) => e)
  }
  return { disk, room, refusal }
}

describe('a disk that is nearly full', () => {
  test('ends commands and not events of operators, until there is clearly room again', async () => {
    const { disk, room, refusal } = testDisk(0.4 * gigabyte)
    await room.look()
    expect(await refusal(entryKinds.commandBundle)).toMatchObject({ code: 'ERR_DISK_FULL' })
    expect(await refusal(entryKinds.sessionOpening)).toMatchObject({ code: 'ERR_DISK_FULL' })
    expect(await refusal(entryKinds.keyEvent)).toMatchObject({ message: 'the ledger was asked' })
    expect(room.problems()).toMatchObject([
      {
        code: 'disk-full',
        subject: 'replica a1',
        says: expect.stringMatching(/^the disk of this replica has 400 MB left/),
      },
    ])
    disk.freeBytes = 0.6 * gigabyte
    await room.look()
    expect(await refusal(entryKinds.commandBundle)).toMatchObject({ code: 'ERR_DISK_FULL' })
    disk.freeBytes = 0.7 * gigabyte
    await room.look()
    expect(await refusal(entryKinds.commandBundle)).toMatchObject({ message: 'the ledger was asked' })
    expect(room.problems()).toMatchObject([
      { code: 'disk-full-soon', says: 'the disk of this replica has only 700 MB left' },
    ])
    disk.freeBytes = 2 * gigabyte
    await room.look()
    expect(room.problems()).toEqual([])
  })

  test('is not assumed if the disk cannot be asked', async () => {
    const { disk, room, refusal } = testDisk(0)
    await room.look()
    disk.isGone = true
    await room.look()
    expect(await refusal(entryKinds.commandBundle)).toMatchObject({ message: 'the ledger was asked' })
    expect(room.status()).toBeUndefined()
  })
})

test('status and metrics say how fast the disk fills, and when it is full', async () => {
  const { disk, room } = testDisk(50 * gigabyte)
  const registry = new Registry()
  room.observe(registry)
  await room.look()
  expect(room.status()).toEqual(expect.not.objectContaining({ growthPerDay: expect.anything() as number }))
  // One gigabyte an hour, for ten hours.
  for (let minutes = 10; minutes <= 600; minutes += 10) {
    disk.now = minutes * 60_000
    disk.freeBytes = 50 * gigabyte - (minutes / 60) * gigabyte
    await room.look()
  }
  expect(room.status()).toMatchObject({ growthPerDay: 24 * gigabyte, fullAt: 50 * hourMs })
  expect(room.problems()).toMatchObject([
    { code: 'disk-full-soon', says: 'the disk of this replica is full on 1970-01-03 at its present growth' },
  ])
  expect(await registry.metrics()).toMatch(/^cipherlog_disk_growth_bytes_per_day 24000000000$/m)
  expect(await registry.metrics()).toMatch(/^cipherlog_disk_full_time_seconds 180000$/m)
})
