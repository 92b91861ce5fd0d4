import { leafKinds, type KeyOperation } from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import { keyEvent, FixtureCluster } from '@cipherlog/testkit/paper-cluster'
import { expect, test } from 'vitest'
import { groupsAtBackupPoint, readBackupPoint } from './backup-point.ts'
import { firstGroup, joinedLate, opening, split, wordOf } from '../fixtures/groups.fixture.ts'
import { LedgerDriver } from '../fixtures/ledger-driver.fixture.ts'
import { orderProposal } from '../plan/order.ts'
import { registryProposal } from '../plan/root-sync.ts'
import { backedUp } from '../fixtures/restored.fixture.ts'
import { transacting } from '../fixtures/transactions.fixture.ts'

const backup: KeyOperation = { type: 'backup' }
const refused = (code: string) => ({ outcome: 'refused', error: { code } })

test('a backup ends the batch of the root log, and that of each group at the leaf that syncs the event', async () => {
  const { cluster, root, group, writer, envelope } = await firstGroup()
  await group.apply(opening(writer, group))
  await group.apply(writer.bundle([writer.put('before', envelope)]))
  const event = cluster.event(backup)
  const { number } = root.ledger.registry.head
  await root.apply(keyEvent(event))
  expect([root.leaves.at(-2)!.kind, root.leaves.at(-1)!.kind]).toEqual([leafKinds.keyEvent, leafKinds.batchRecord])
  // The checkpoint of exactly this size must be published.
  expect(root.closed.at(-1)).toMatchObject({ transition: true, size: root.ledger.treeSize })
  expect(readBackupPoint(root.state)).toEqual({ event: number + 1, size: root.ledger.treeSize, groups: 2 })

  await group.apply(registryProposal(wordOf(root), [event]))
  const { size } = group.closed.at(-1)!
  expect(group.ledger).toMatchObject({ openLeaves: 0, treeSize: size, backupPoint: { event: number + 1, size } })
  expect(group.closed.at(-1)!.transition).toBe(true)
  // Both go on as before, and a replica from a later snapshot knows the cut.
  for (const driver of [root, group]) {
    const later =
      driver === root ? keyEvent(cluster.event(cluster.addClient('zoe', []))) : writer.bundle([writer.add('x')])
    await driver.apply(later)
    expect(driver.ledger.openLeaves).toBe(1)
    expect((await driver.mark())!.transition).toBe(false)
    expect((await joinedLate(driver)).ledger.backupPoint).toEqual(driver.ledger.backupPoint)
    await driver.reopen()
    expect(driver.ledger.backupPoint).toMatchObject({ event: number + 1 })
  }
})

test('a group refuses a leaf that syncs a backup event together with later events', async () => {
  const { cluster, root, group } = await firstGroup()
  const events = [cluster.event(backup), cluster.event(cluster.addClient('zoe', []))]
  for (const event of events) await root.apply(keyEvent(event))
  await root.mark()
  expect(await group.commit(registryProposal(wordOf(root), events))).toMatchObject(refused('ERR_GROUP_WORD'))
  expect(group.ledger.backupPoint).toBeUndefined()
})

test('no backup is announced while a group is about to end, because the group could miss the announcement', async () => {
  const { cluster, root, group } = await transacting()
  const change = { type: 'split', at: routingKeyOf('p') } as const
  await root.apply(orderProposal({ version: 1, number: 1, group: group.ledger.group, change }))
  const announcement = keyEvent(cluster.event({ type: 'announceBackup' }))
  expect(await root.commit(announcement)).toMatchObject(refused('ERR_GROUP_ORDER'))
})

test('a backup event is refused while a group is about to end, and in a cluster with one log', async () => {
  const { cluster, root, group } = await firstGroup()
  const { group: id } = group.ledger
  await root.apply(
    orderProposal({ version: 1, number: 1, group: id, change: { type: 'split', at: routingKeyOf('p') } }),
  )
  const event = cluster.event(backup, { keep: false })
  expect(await root.commit(keyEvent(event))).toMatchObject(refused('ERR_GROUP_ORDER'))
  const one = await FixtureCluster.build({ rulesVersion: 3 })
  const single = await LedgerDriver.start(one)
  expect(await single.commit(keyEvent(one.event(backup)))).toMatchObject(refused('ERR_REGISTRY_RULES'))
})

test('a backup needs the groups that the root log named at its backup point, and the final state of ended groups', async () => {
  const { root, group, halves } = await backedUp()
  const needed = [
    { group: group.ledger.group, endedSize: group.ledger.treeSize },
    ...halves.map(({ ledger }) => ({ group: ledger.group, endedSize: undefined })),
  ]
  expect(await groupsAtBackupPoint(root.state)).toEqual(needed)
  await split(root, halves[0], 2, routingKeyOf('c'))
  expect(root.ledger.directory!.entries).toHaveLength(6)
  expect(await groupsAtBackupPoint(root.state)).toEqual(needed)
})
