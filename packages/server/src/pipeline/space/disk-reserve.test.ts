import { expect, test } from 'vitest'
import { DiskReserve } from './disk-reserve.ts'

const mebibyte = 2 ** 20

test.each([
  [100_000, 512],
  [10_000, 200],
  [1_000, 64],
  [100, 25],
])('a disk of %i MiB has a reserve of %i MiB', (size, reserved) => {
  expect(new DiskReserve(() => ({ sizeBytes: size * mebibyte, freeBytes: 0 })).reservedBytes).toBe(reserved * mebibyte)
})

test('writes since the last measurement make space short before the next one', () => {
  let space = { sizeBytes: 1_000 * mebibyte, freeBytes: 100 * mebibyte }
  const reserve = new DiskReserve(() => space)
  reserve.claim(36 * mebibyte)
  expect(reserve.isShort).toBe(false)
  reserve.claim(1)
  expect(reserve.isShort).toBe(true)
  space = { ...space }
  expect(reserve.isShort).toBe(false)
})

test('files that are written at the same time share the room, and leave some to the log', () => {
  const space = { sizeBytes: 1_000 * mebibyte, freeBytes: 60 * mebibyte }
  const reserve = new DiskReserve(() => space)
  const [first, second] = [reserve.beginFile(), reserve.beginFile()]
  expect([first(30 * mebibyte), second(15 * mebibyte), second(14 * mebibyte)]).toEqual([true, false, true])
})

test('gives files of trails half of the reserve, or a fifth of what something else has left', () => {
  const megabytesTaken = (freeBytes: number): number => {
    const space = { sizeBytes: 10 ** 10, freeBytes }
    const reserve = new DiskReserve(() => space)
    let taken = 0
    while (reserve.claimForTrail(10 ** 6)) taken++
    return taken
  }
  // The reserve has 200 MB.
  expect([1000, 150, 50, 4].map((free) => megabytesTaken(free * 10 ** 6))).toEqual([900, 50, 10, 0])
})

test('snapshots of peers leave a quarter of the reserve, however many there are', () => {
  let space = { sizeBytes: 10 ** 10, freeBytes: 90e6 }
  const reserve = new DiskReserve(() => space)
  while (reserve.claimForInstallation(1e6)) space = { ...space, freeBytes: space.freeBytes - 1e6 }
  expect(space.freeBytes).toBe(50e6)
})
