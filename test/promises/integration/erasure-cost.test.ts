/** The bytes that a replica reads to erase a partition, with a real ledger, trail and index. */
import { isAllZero } from '@cipherlog/core'
import { openMemoryTrail } from '@cipherlog/storage'
import { expect, test } from 'vitest'
import { keyIn, ledgerWithTenants } from '../../../packages/machine/src/fixtures/partitions.fixture.ts'
import { countingDisk, MemoryRecords } from '../../../packages/server/src/pipeline/trail-index/trail.fixture.ts'
import { OverwritePass } from '../../../packages/server/src/pipeline/erase/overwrite-pass.ts'

interface Layout {
  /** The tenant writes this many leaves, alternating between `kv` and `log`. */
  readonly own: number
  /** Each of them is followed by this many leaves of other tenants. */
  readonly between: number
  /** The number of events in each of those. */
  readonly events: number
}

/** Erases a tenant with empty caches, checks all bodies, and returns the bytes that were read from the trail and its index. */
async function bytesToErase({ own, between, events }: Layout, isIndexed = true): Promise<number> {
  const { driver, put, append, erase, write } = await ledgerWithTenants()
  let count = 0
  const event = (tenant: string, at: number) => (at % 2 === 0 ? put(keyIn(tenant, `${count++}`)) : append(tenant))
  const ofTenant: number[] = []
  for (let round = 0; round < own; round++) {
    await write(event('acme', round))
    ofTenant.push(driver.leaves.findLast(({ trailBody }) => trailBody.length > 0)!.leafIndex)
    for (let at = 0; at < between; at++)
      await write(...Array.from({ length: events }, (_, each) => event(`tenant ${at % 20}`, at + each)))
  }
  await write(erase('orders', 'acme'), erase('events', 'acme'))
  const { ledger, leaves } = driver
  const [disk, records] = [countingDisk(), new MemoryRecords()]
  const written = await openMemoryTrail(0, disk)
  for (const leaf of leaves)
    written.append({ ...leaf, index: leaf.leafIndex, entry: leaf.record, body: leaf.trailBody })
  await written.flush({ sync: true })
  const index = records.openIndex()
  if (isIndexed) {
    await index.build(written)
    // A running node indexes its unfinished pack from the terms in its memory.
    for (let leaf = leaves.length - (leaves.length % 256); leaf < leaves.length; leaf++)
      await index.search([]).gapAt(written, leaf, -1)
  }
  await written.close()

  const trail = await openMemoryTrail(leaves.length, disk)
  disk.bytesRead = records.bytesRead = 0
  const trails = [{ generation: 0, trail, end: trail.size, erasuresFrom: 0 }]
  const pass = new OverwritePass(ledger.erasures.newest!, trails, [], records.openIndex())
  while (await pass.step(ledger, trails)) continue
  const bytes = disk.bytesRead + records.bytesRead
  const bodies = await Promise.all(leaves.map((_, leaf) => trail.readBody(leaf)))
  expect(bodies.flatMap((body, leaf) => (body.length > 0 && isAllZero(body) ? [leaf] : []))).toEqual(ofTenant)
  await trail.close()
  return bytes
}

test.each([
  ['larger bundles', { own: 60, between: 4, events: 2 }, { events: 20 }],
  ['more bundles', { own: 2, between: 260, events: 1 }, { between: 2600 }],
])(
  'erasing a partition reads at most 1.5 times the bytes if others write ten times as much, in %s',
  async (_, layout, more) => {
    expect(await bytesToErase({ ...layout, ...more })).toBeLessThanOrEqual(1.5 * (await bytesToErase(layout)))
  },
  120_000,
)

// The ratio above does not hold here. A leaf is verified with the records and hashes of its whole pack.
test('if others spread a partition over more packs, each of those adds at most 40 KiB', async () => {
  const [dense, spread] = [
    { own: 86, between: 2, events: 1 },
    { own: 86, between: 20, events: 1 },
  ]
  const addedPacks = (dense.own * (spread.between - dense.between)) / 256
  expect((await bytesToErase(spread)) - (await bytesToErase(dense))).toBeLessThanOrEqual(addedPacks * 40 * 1024)
})

test('the erasure of a partition finds all its bodies before the index is rebuilt', async () => {
  const layout = { own: 6, between: 50, events: 1 }
  expect(await bytesToErase(layout, false)).toBeGreaterThan(await bytesToErase(layout))
})
