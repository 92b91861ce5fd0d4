/** The root log's records that a group's leader brings in to end its locks. */
import { decode, silentLogger } from '@cipherlog/core'
import { batchRecord } from '@cipherlog/format'
import { setImmediate } from 'node:timers/promises'
import { clock, useScheduler } from '@cipherlog/testkit/scheduled'
import { expect, test, vi } from 'vitest'
import { Unlocker, type UnlockerOptions } from './unlocker.ts'
import { lockDuring } from './unlocker.fixture.ts'

useScheduler()

test('a leaf includes no record from after a backup that the group has not synced yet', async () => {
  const { root, known, leaf } = await lockDuring(
    ({ cluster }) => [{ type: 'backup' }, cluster.addClient('zoe', [])],
    async (known, decisions) => {
      const newestEventFor = async (synced: number) => (await decisions.tree(synced)).record.registryHead.number
      expect([await newestEventFor(known), await newestEventFor(known + 1)]).toEqual([known + 1, known + 2])
    },
  )
  const { firstLeaf, leafCount, registryHead } = decode(batchRecord, leaf.rootBatchRecord)
  expect([firstLeaf + leafCount + 1, registryHead.number]).toEqual([root.ledger.backupPoint!.size, known + 1])
  expect(leaf.policyChain).toBeUndefined()
})

test('a leader polls a stopped root log replica once per tick', async () => {
  const grown = vi.fn(() => Promise.resolve(false))
  const ledger = { locks: { size: 1, all: [] } }
  const unlocker = new Unlocker({
    ...({ ledger: () => ledger, root: { decisions: { grown } } } as unknown as UnlockerOptions),
    // A leader that never paused would block this test for good.
    isLeader: () => grown.mock.calls.length < 100,
    clock,
    logger: silentLogger,
  })
  for (const ticks of [1, 2]) {
    unlocker.tick()
    await setImmediate()
    expect(grown).toHaveBeenCalledTimes(ticks)
  }
})
