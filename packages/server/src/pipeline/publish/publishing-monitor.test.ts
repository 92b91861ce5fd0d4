import { expect, it } from 'vitest'
import type { Ledger } from '@cipherlog/machine'
import type { TrailStore } from '@cipherlog/storage'
import { PublishingMonitor } from './publishing-monitor.ts'
import type { Replica } from '../replica.ts'

it('PublishingMonitor warns only while the tree has grown and nothing has been published for a minute', () => {
  let [now, treeSize, publishedSize] = [0, 10, 10]
  const watch = new PublishingMonitor({
    self: new Uint8Array(16),
    replica: () => ({ publishedSize, receive: () => {} }) as unknown as Replica,
    ledger: () => ({ treeSize, origin: 'o', signers: { sets: [] } }) as unknown as Ledger,
    trail: () => ({}) as TrailStore,
    joinNotes: { read: () => [], write: () => Promise.resolve() },
    monotonic: () => now,
    onFatal: (error) => {
      throw error
    },
  })
  const after = (seconds: number): string | undefined => {
    for (const end = now + seconds * 1000; now < end;) {
      now += 500
      watch.tick()
    }
    return watch.problems()[0]?.says
  }
  expect(after(300)).toBeUndefined()
  treeSize = 20
  expect(after(55)).toBeUndefined()
  expect(after(10)).toMatch(/^nothing was published for 6\d s: the checkpoint covers 10 of 20 leaves$/)
  // It continues, still behind: the tree grows all the time.
  publishedSize = 15
  expect(after(50)).toBeUndefined()
  publishedSize = 20
  expect(after(300)).toBeUndefined()
})
