import { leafHash } from '@cipherlog/merkle/verify'
import { TrailShortError, type StoredSnapshot } from '@cipherlog/storage'
import { expect, test, vi } from 'vitest'
import { trailOfSnapshot, type MemberStores } from './installation.ts'

const leaf = Uint8Array.of(7)
const rootHash = leafHash(leaf)
const snapshot = { manifest: { treeSize: 1, rootHash } } as StoredSnapshot
const trailWith = (tile: Uint8Array) => ({
  readTile: () => Promise.resolve(tile),
  readEntry: () => Promise.resolve(leaf),
  close: () => Promise.resolve(),
})

test.each([
  ['cuts a file', () => Promise.reject(new TrailShortError('tile/bundle/000', 1, 'ends too early'))],
  ['flips a bit of a hash', () => Promise.resolve(trailWith(rootHash.with(0, rootHash[0]! ^ 1)))],
])('the trail of a snapshot is written again if the disk %s at once, but not forever', async (_, openDamaged) => {
  const intact = trailWith(rootHash)
  const open = vi
    .fn<() => Promise<unknown>>(openDamaged)
    .mockImplementationOnce(openDamaged)
    .mockResolvedValueOnce(intact)
  const trail = { install: vi.fn(), open }
  const stores = { trail, snapshots: { pairs: () => [] } } as unknown as MemberStores
  expect(await trailOfSnapshot(stores, snapshot)).toBe(intact)
  expect(trail.install).toHaveBeenCalledTimes(2)
  await expect(trailOfSnapshot(stores, snapshot)).rejects.toBeInstanceOf(TrailShortError)
})
