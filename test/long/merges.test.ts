/**
 * Two groups become one by the command of docs/concepts/how-it-works.md "Groups", while a program writes and a node is
 * killed. Real processes.
 */
import { run } from '@cipherlog/cli'
import { listGroups } from '@cipherlog/operator'
import { afterEach, expect, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { createKv, passphrase, startProcesses, type ProcessCluster } from '../integration/processes.ts'

let cluster: ProcessCluster | undefined
afterEach(async () => {
  await cluster?.close()
})

async function groups<T>(...args: string[]): Promise<T> {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  const code = await run(['--dir', cluster!.directory, '--json', 'cluster', 'groups', ...args], io)
  expect([code, io.err()]).toEqual([0, ''])
  return JSON.parse(io.out()) as T
}

test('no acknowledged value is lost when two groups become one and a node is killed', async () => {
  cluster = await startProcesses()
  await createKv(cluster, 'orders')
  const orders = cluster.log.kv('orders')
  await orders.put('before', 0)
  await cluster.operator.enableGroups()
  // The cluster would split and merge groups by itself too.
  await cluster.operator.setPlacement({ paused: true })
  const acknowledged = new Map<string, number>()
  let isWriting = true
  const writes = Array.from({ length: 16 }, async (_, writer) => {
    for (let n = 0; isWriting; n++) {
      await orders.put(`order ${writer}`, n)
      acknowledged.set(`order ${writer}`, n)
    }
  })
  const serving = async () => (await listGroups(cluster!.log)).filter(({ successors }) => successors.length === 0)
  const [group] = await serving()
  await groups('split', group!.group)
  const left = (await serving()).find(({ from }) => from.length === 0)!
  const merging = groups<{ readonly group: string }>('merge', left.group.slice(0, 8))
  await cluster.kill(3)
  const merged = await merging
  expect((await serving()).map((each) => each.group)).toEqual([merged.group])
  const newest = Math.max(...acknowledged.values())
  await expect.poll(() => Math.min(...acknowledged.values()), { timeout: 60_000 }).toBeGreaterThan(newest)
  isWriting = false
  await Promise.all(writes)
  for (const [name, value] of acknowledged) expect((await orders.get(name))?.value).toBe(value)
})
