import { expect, it } from 'vitest'
import { DiskReserve } from './disk-reserve.ts'
import { PeerDisks } from './peer-disks.ts'

/** A node whose reserve has 200 MB, and which receives its own reports. */
function node(freeBytes: number) {
  const world = { space: { sizeBytes: 1e10, freeBytes }, now: 0, reports: 0 }
  const reserve = new DiskReserve(() => world.space)
  const disks: PeerDisks = new PeerDisks({
    reserve,
    peers: () => ['peer'],
    logs: () => [],
    send(to, report) {
      world.reports++
      disks.receive(to, report)
    },
    clock: { monotonic: () => world.now },
  })
  disks.tick()
  return { world, reserve, disks }
}

it('a node with plenty of space reports only after its start', () => {
  const { world, disks } = node(5e9)
  for (; world.now < 60_000; world.now += 100) disks.tick()
  expect(world.reports).toBe(15)
})

it('a node reports at once that several leaders together have made its space short', () => {
  const { reserve, disks } = node(260e6)
  for (const isShort of [false, false, true]) {
    reserve.claim(25e6)
    disks.tick()
    expect(disks.of('peer')?.isShort).toBe(isShort)
  }
})

it('a leader counts its own writes until the next report', () => {
  const { world, disks } = node(700e6)
  disks.of('peer')!.claim(501e6)
  expect(disks.of('peer')!.isShort).toBe(true)
  world.now = 1000
  disks.tick()
  expect(disks.of('peer')!.isShort).toBe(false)
})

it('a report expires, as after a downgrade of its sender', () => {
  const { world, disks } = node(1e6)
  world.now = 14_999
  expect(disks.of('peer')).toMatchObject({ isShort: true, isFull: true })
  world.now = 15_000
  expect(disks.of('peer')).toBeUndefined()
})
