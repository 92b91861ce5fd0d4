import { routingKeyOf } from '@cipherlog/registry'
import { cosignerSetOf } from '@cipherlog/testkit/paper-keys'
import { expect, test } from 'vitest'
import { joinedLate, orderedMove, split, opening, wordOf } from '../fixtures/groups.fixture.ts'
import { firstDifference, type LedgerDriver } from '../fixtures/ledger-driver.fixture.ts'
import { handOverProposal, membersProposal } from '../plan/order-answer.ts'
import { registryProposal } from '../plan/root-sync.ts'

const refused = (code: string) => ({ outcome: 'refused', error: { code } })
const before = cosignerSetOf(['r1', 'r2', 'r3'])
const after = cosignerSetOf(['r1', 'r3', 'r4'])
const yes = { version: 1, order: 1, accepted: true } as const

/** Who must sign the newest batch record. */
const signersOf = ({ ledger, closed }: LedgerDriver) => ledger.signers.setsFor(closed.at(-1)!.size)

test('during a move both memberships sign until the directory has the new one, and writes continue', async () => {
  const { root, group, writer, envelope, record, entry } = await orderedMove()
  const { group: id } = group.ledger
  expect(group.ledger.role.openOrder).toMatchObject({ number: 1, member: after.members[2] })
  expect(await group.commit(handOverProposal(yes))).toMatchObject(refused('ERR_GROUP_ORDER'))
  expect(await group.commit(membersProposal({ ...yes, order: 2 }))).toMatchObject(refused('ERR_GROUP_ORDER'))
  await group.mark()
  const earlier = group.closed.at(-1)!.size
  expect([group.ledger.role.isMoving, signersOf(group)]).toEqual([false, [before]])

  await group.apply(membersProposal(yes))
  expect(await group.commit(membersProposal(yes))).toMatchObject(refused('ERR_GROUP_ORDER'))
  await group.apply(opening(writer, group))
  await group.mark()
  expect(await group.apply(writer.bundle([writer.put('a', envelope)]))).toEqual([0])
  await group.mark()
  expect([group.ledger.role.isMoving, signersOf(group)]).toEqual([true, [before, after]])
  expect(group.ledger.signers.setsFor(earlier)).toEqual([before])

  // Two of the old members, of whom one stays; then two of the new ones.
  for (const replicas of [
    ['r1', 'r2'],
    ['r3', 'r4'],
  ]) {
    expect(await record({ replicas })).toMatchObject(refused('ERR_GROUP_CHECKPOINT'))
  }
  expect(await record({ replicas: ['r1', 'r3'] })).toMatchObject({ outcome: 'applied' })
  await root.mark()
  expect(entry()).toMatchObject({ members: after, recorded: { treeSize: group.ledger.treeSize } })
  expect([entry().order, entry().successors]).toEqual([undefined, undefined])

  // A replica that starts again here, or comes here, knows who signs.
  const recorded = group.ledger.treeSize
  await group.reopen()
  const late = await joinedLate(group)
  for (const driver of [group, late]) {
    expect([driver.ledger.role.isMoving, signersOf(driver)]).toEqual([true, [before, after]])
    expect(driver.ledger.newestBatch(driver.closed.at(-1)!.leaf.record).transition).toBe(false)
    driver.now = Math.max(driver.now, root.now)
    await driver.apply(registryProposal(wordOf(root, id), []))
    await driver.mark()
    expect([driver.ledger.role.isMoving, signersOf(driver)]).toEqual([false, [after]])
    expect(driver.ledger.signers.setsFor(recorded)).toEqual([before, after])
    expect(driver.ledger.signers.sets.at(-1)!.set).toEqual(after)
  }
  const records = [group, late].map(({ leaves }) => leaves.map((leaf) => leaf.record))
  expect(firstDifference(records[0]!, records[1]!)).toBeUndefined()
  expect(await record({ replicas: ['r1', 'r2'] }, recorded)).toMatchObject(refused('ERR_GROUP_CHECKPOINT'))
  expect(await record({ replicas: ['r4', 'r3'] }, recorded)).toMatchObject({ outcome: 'applied' })
})

test('a group moves twice and is then split among its newest members', async () => {
  const { root, group, move, record, entry } = await orderedMove()
  const { group: id } = group.ledger
  await group.apply(membersProposal(yes))
  await group.mark()
  await record({ replicas: ['r1', 'r3'] })
  // The next order comes before the group knows that the directory has its new members.
  await root.mark()
  await root.apply(move('r2', 'r1', 2))
  await root.mark()
  await group.apply(registryProposal(wordOf(root, id), []))
  expect([group.ledger.role.isMoving, group.ledger.role.openOrder?.number]).toEqual([false, 2])
  await group.apply(membersProposal({ ...yes, order: 2 }))
  await group.mark()
  const last = cosignerSetOf(['r3', 'r4', 'r2'])
  expect(signersOf(group)).toEqual([after, last])
  expect(await record({ replicas: ['r3', 'r4'] }, entry().recorded!.treeSize)).toMatchObject({ outcome: 'applied' })
  await root.mark()
  const halves = await split(root, group, 3, routingKeyOf('orders', Uint8Array.of(0x80)), { replicas: ['r2', 'r3'] })
  for (const half of halves) expect(half.ledger.signers.setsFor(2)).toEqual([last])
  expect(root.ledger.directory!.entries.slice(1).map(({ members }) => members)).toEqual([last, last, last])
})

test('a group that declines a move keeps its members', async () => {
  const { root, group, move, record, entry } = await orderedMove()
  await group.apply(membersProposal({ ...yes, accepted: false }))
  await group.mark()
  expect([group.ledger.role.isMoving, signersOf(group)]).toEqual([false, [before]])
  expect(await record({ replicas: ['r2', 'r3'] })).toMatchObject({ outcome: 'applied' })
  await root.mark()
  expect(entry()).toMatchObject({ members: before, order: undefined })
  // Nobody has listed r5.
  expect(await root.commit(move('r5', 'r1', 2))).toMatchObject(refused('ERR_GROUP_ORDER'))
  await root.apply(move('r4', 'r1', 2))
})
