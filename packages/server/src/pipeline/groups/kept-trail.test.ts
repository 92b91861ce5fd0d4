import { silentLogger } from '@cipherlog/core'
import { openMemoryTrail, type KnownTree } from '@cipherlog/storage'
import { expect, test, vi } from 'vitest'
import { KeptTrail, type KeptTrailOptions } from './kept-trail.ts'

test('a trail is closed to readers while a longer one replaces it', async () => {
  const [shorter, longer] = [await openMemoryTrail(0), Promise.withResolvers<never>()]
  const files = { open: () => Promise.resolve(shorter), has: () => true, begin: vi.fn(() => longer.promise) }
  const answers = () => new Map([['peer', { treeSize: 5 }]])
  const kept = new KeptTrail({ files, answers, logger: silentLogger, onFatal: vi.fn() } as unknown as KeptTrailOptions)
  await kept.open()
  kept.reach({ treeSize: 5 } as KnownTree)
  await expect.poll(() => files.begin).toHaveBeenCalled()
  expect([kept.trail.size, kept.trail.trailFrom]).toEqual([0, 0])
  await expect(kept.trail.readEntry(0)).rejects.toMatchObject({ code: 'ERR_STORAGE_CLOSED' })
})
