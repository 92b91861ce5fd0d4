import { Registry } from 'prom-client'
import { expect, test } from 'vitest'
import { DiskLatency, type WrittenStore } from './disk-latency.ts'

function testDisk() {
  const time = { ms: 0 }
  const registry = new Registry()
  const times = new DiskLatency({ selfId: 'a1', clock: { monotonic: () => time.ms }, registry })
  const write = (store: WrittenStore, ms: number) =>
    times.timed(store, () => {
      time.ms += ms
      return Promise.resolve()
    })()
  const says = () => times.problems().map((problem) => problem.says)
  return { time, times, registry, write, says }
}

test('a disk is reported as slow after a minute of slow writes, and only while they stay slow', async () => {
  const { time, write, says } = testDisk()
  for (let i = 0; i < 20; i++) await write('log', 90)
  expect(says()).toEqual([])
  for (let i = 0; i < 40; i++) await write('log', 250)
  expect(says()).toEqual([expect.stringMatching(/^the disk of this replica needs 1\d\d ms for a write to the log$/)])
  time.ms += 61_000
  expect(says()).toEqual([])
  for (let i = 0; i < 200; i++) await write('log', 2)
  expect(says()).toEqual([])
})

test('one long write is not reported, but a hanging write is reported before it ends', async () => {
  const { time, times, registry, says } = testDisk()
  let end = (): void => {}
  const written = times.timed('trail', () => new Promise<void>((resolve) => (end = resolve)))()
  time.ms += 9_000
  expect(says()).toEqual([])
  time.ms += 2_000
  expect(says()).toEqual(['the disk of this replica has not finished a write to the trail for 11 s'])
  expect(await registry.metrics()).toMatch(/^cipherlog_disk_write_open_seconds 11$/m)
  end()
  await written
  expect(says()).toEqual([])
  expect(await registry.metrics()).toMatch(/^cipherlog_disk_write_duration_seconds_sum{store="trail"} 11$/m)
  expect(await registry.metrics()).toMatch(/^cipherlog_disk_write_duration_seconds_count{store="state"} 0$/m)
})

test('a timed write passes its error on unchanged, and raises no finding', async () => {
  const { times, says, time } = testDisk()
  const full = new Error('ENOSPC')
  await expect(times.timed('state', () => Promise.reject(full))()).rejects.toBe(full)
  time.ms += 10_000
  expect(says()).toEqual([])
})
