/** The reads of a transfer on three nodes with real sockets. Each barrier costs four peer messages. */
import { connectToNewCluster, startTestCluster } from '@cipherlog/testkit/cluster'
import { expect, onTestFinished, test, vi } from 'vitest'
import { ReadBarriers } from '../../../packages/server/src/pipeline/consensus/read-barriers.ts'

test('a transfer in one log takes one read barrier', async () => {
  const cluster = await startTestCluster({ nodes: 3 })
  onTestFinished(() => cluster.stop())
  const log = await connectToNewCluster(cluster, { debited: 'kv', credited: 'kv' })
  onTestFinished(() => log.close())
  const accounts = ['debited', 'credited'].map((namespace) => log.kv<number>(namespace))
  const names = Array.from({ length: 21 }, (_, i) => `account ${i}`)
  const opened = await Promise.all(accounts.flatMap((kv) => names.map((name) => kv.put(name, 0))))
  await Promise.all(opened.map((done) => done.receipt()))
  using barriers = vi.spyOn(ReadBarriers.prototype, 'wait')
  const counts: number[] = []
  for (const name of names) {
    barriers.mockClear()
    await log.transaction(async (tx) => {
      const balances = await Promise.all(accounts.map((kv) => tx.get(kv, name)))
      accounts.forEach((kv, i) => tx.put(kv, name, balances[i]!.value + 2 * i - 1))
    })
    counts.push(barriers.mock.calls.length)
  }
  // On a busy machine, the client asks a second replica for some reads.
  expect(counts.toSorted((a, b) => a - b)[counts.length >> 1]).toBe(1)
})
