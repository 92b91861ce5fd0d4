import { emptyBytes, encode } from '@cipherlog/core'
import { leafKinds, unsignedLeaf } from '@cipherlog/format'
import { abortedIn } from '@cipherlog/format/decisions'
import { settleLeaf } from '@cipherlog/format/rescue'
import { routingKeyOf } from '@cipherlog/registry'
import { Writer } from '@cipherlog/testkit/paper-cluster'
import { expect, test } from 'vitest'
import { rejectAndAbort } from '../fixtures/discarded-bodies.fixture.ts'
import { joinedLate, merge, opening, record, split, tell } from '../fixtures/groups.fixture.ts'
import { contentsOf, type LedgerDriver } from '../fixtures/ledger-driver.fixture.ts'
import { transacting } from '../fixtures/transactions.fixture.ts'
import { decisionsProposal } from './decisions.ts'

const listsOf = ({ leaves }: LedgerDriver) =>
  leaves.map(({ record }) => abortedIn(record)).filter(({ length }) => length > 0)
const abortedOf = (of: LedgerDriver, { ledger }: LedgerDriver = of) =>
  [...of.leaves.keys()].filter((leaf) => ledger.locks.isAborted(of.ledger.generation, leaf))

test('a decisions leaf lists the prepares that it aborts, in order, and that is no erasure', async () => {
  const { group, prepares } = await rejectAndAbort()
  const aborted = [prepares[0], prepares[2]]
  expect([listsOf(group), abortedOf(group)]).toEqual([[aborted], aborted])
  expect(abortedOf(group, await joinedLate(group))).toEqual(aborted)
  expect(group.ledger.erasures.newest).toBeUndefined()
})

test('under rules 7 neither a leaf nor the state says anything new', async () => {
  const { group, alice } = await rejectAndAbort(7)
  await alice.prepare([alice.put('open')])
  expect([listsOf(group), abortedOf(group), group.ledger.locks.all[0]!.leaf]).toEqual([[], [], undefined])
  expect(await contentsOf(group.state)).not.toMatch(/^41/m)
})

test('a lock that outlasts its deadline is listed too, also after a restart', async () => {
  const { group, alice, begin, rootBatchAt, learn } = await transacting({ rulesVersion: 8 })
  const [descriptor, leaf] = [begin(), group.ledger.treeSize]
  await alice.prepare([alice.put('a')], descriptor)
  await rootBatchAt(descriptor.deadline + 1)
  await group.reopen()
  await learn()
  expect(listsOf(group)).toEqual([[leaf]])
})

test('a rescue lists the prepares that it drops', async () => {
  const { group, alice } = await transacting({ rulesVersion: 8 })
  const { treeSize: leaf, generation } = group.ledger
  for (const name of ['finished', 'dropped']) await alice.prepare([alice.put(name)])
  const committed = [group.ledger.locks.all[0]!.id]
  const signed = encode(unsignedLeaf, [encode(settleLeaf, { generation, committed })])
  await group.apply({ kind: leafKinds.settle, signed, body: emptyBytes, isOfRescue: true })
  expect([listsOf(group), abortedOf(group)]).toEqual([[[leaf + 1]], [leaf + 1]])
})

test('both halves of a split know the aborts of their predecessor, and a merged group those of both halves', async () => {
  const { cluster, root, group, alice, begin, decide, decisions, prepares } = await rejectAndAbort()
  await record(root, group)
  await root.mark()
  await tell(root, group)
  const [left, right] = await split(root, group, 1, routingKeyOf('orders'))
  for (const half of [left, right]) expect(abortedOf(group, half)).toEqual([prepares[0], prepares[2]])

  const writer = new Writer(cluster, 'alice', right.ledger)
  await right.apply(opening(writer, right))
  const [transaction, leaf] = [begin({ groups: [right.ledger.group] }), right.ledger.treeSize]
  await right.apply(writer.bundle([writer.put('b', alice.envelope)], { atomic: true, transaction }))
  await decide(transaction, false)
  await right.apply(decisionsProposal(decisions()))
  const merged = await merge(root, left, right)
  expect([abortedOf(right, merged), abortedOf(left, merged)]).toEqual([[leaf], []])
  expect(abortedOf(group, merged)).toEqual([prepares[0], prepares[2]])
})
