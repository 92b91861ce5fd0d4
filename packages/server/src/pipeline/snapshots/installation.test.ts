import { TrailShortError, type StoredSnapshot } from '@cipherlog/storage'
import { expect, test, vi } from 'vitest'
import { trailOfSnapshot, type MemberStores } from './installation.ts'

test('the trail of a snapshot is written again if the disk damages it at once, but not forever', async () => {
  const damage = new TrailShortError('tile/bundle/003', 769, 'ends too early')
  const trail = { install: vi.fn(), open: vi.fn().mockRejectedValueOnce(damage).mockResolvedValueOnce('opened') }
  const stores = { trail, snapshots: { pairs: () => [] } } as unknown as MemberStores
  const snapshot = { manifest: { treeSize: 769 } } as StoredSnapshot
  expect(await trailOfSnapshot(stores, snapshot)).toBe('opened')
  expect(trail.install).toHaveBeenCalledTimes(2)
  trail.open.mockRejectedValue(damage)
  await expect(trailOfSnapshot(stores, snapshot)).rejects.toBe(damage)
})
