/** The root log's records that a group's leader brings in to end its locks. */
import { decode, silentLogger, systemClock } from '@cipherlog/core'
import { batchRecord, entryKinds, unsignedLeaf, verdicts, type KeyOperation } from '@cipherlog/format'
import { decisionsLeaf } from '@cipherlog/format/decisions'
import { transactionMsMax } from '@cipherlog/format/transaction'
import { longTest } from '@cipherlog/testkit/long-form'
import { setImmediate } from 'node:timers/promises'
import { expect, onTestFinished, test, vi } from 'vitest'
import { appliedOf, idOf } from '../fixtures/cluster.fixture.ts'
import { ManyLogs } from '../fixtures/many-logs.fixture.ts'
import { until } from '../replica.fixture.ts'
import { RootDecisions } from './root-decisions.ts'
import { Unlocker, type UnlockerOptions } from './unlocker.ts'

/** Locks a key, makes key events that the group's leader learns of together, and waits until the group has synced them. */
async function lockDuring(
  eventsOf: (many: ManyLogs) => KeyOperation[],
  meanwhile?: (known: number, root: RootDecisions) => Promise<void>,
) {
  const many = await ManyLogs.start()
  onTestFinished(() => many.stop())
  const { cluster } = many
  const tina = cluster.addClient('tina', [{ namespaces: '*', operations: ['envelope', 'put', 'transact'] }])
  await many.synced({ type: 'setRules', rulesVersion: 4 }, tina)
  const writer = await many.writer('tina')
  const { root, node } = await many.separateLeaders()
  const { ledger, replica } = node.group!
  const known = ledger.registry.head.number
  const descriptor = { nonce: idOf('nonce'), deadline: ledger.logTime + transactionMsMax, registry: known }
  const part = writer.part({ ...descriptor, groups: [ledger.group] }, writer.put('a'))
  expect(appliedOf(await replica.propose({ ...part, receipt: false })).verdicts).toEqual([verdicts.prepared])

  const propose = vi.spyOn(replica, 'propose')
  node.missesRootLog = true
  for (const operation of eventsOf(many)) await many.toRoot(cluster.event(operation))
  const { treeSize } = root.ledger
  await until(() => root.replica.publishedSize >= treeSize, 'the root log has published the events')
  await meanwhile?.(known, new RootDecisions(root))
  node.missesRootLog = false
  await many.synced()
  expect([ledger.locks.size, many.faults]).toEqual([0, []])
  const last = propose.mock.calls.findLast(([{ kind }]) => kind === entryKinds.decisions)![0]
  return { root, known, leaf: decode(decisionsLeaf, decode(unsignedLeaf, last.signed)[0]) }
}

longTest('a leaf carries the policy chain if the cosigners have changed under a lock', async () => {
  const { leaf } = await lockDuring(({ cluster }) => [cluster.cosignerSet(cluster.replicas)])
  expect(leaf.policyChain).toBeDefined()
})

test('a leaf brings no record from beyond a backup that the group has yet to sync', async () => {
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

test('a leader looks once a tick at a root log whose replica has stopped', async () => {
  const grown = vi.fn(() => Promise.resolve(false))
  const ledger = { locks: { size: 1, all: [] } }
  const unlocker = new Unlocker({
    ...({ ledger: () => ledger, root: { decisions: { grown } } } as unknown as UnlockerOptions),
    // A leader that never paused would block this test for good.
    isLeader: () => grown.mock.calls.length < 100,
    clock: systemClock,
    logger: silentLogger,
  })
  for (const ticks of [1, 2]) {
    unlocker.tick()
    await setImmediate()
    expect(grown).toHaveBeenCalledTimes(ticks)
  }
})
