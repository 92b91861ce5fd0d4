import { verdicts } from '@cipherlog/format'
import { emptyDecisionChain } from '@cipherlog/format/decisions'
import { keyEvent } from '@cipherlog/testkit/paper-cluster'
import { expect, test } from 'vitest'
import { noteOf, wordOf } from '../fixtures/groups.fixture.ts'
import { refused, transacting } from '../fixtures/transactions.fixture.ts'
import { decisionsProposal } from './decisions.ts'

const noProof = refused('ERR_GROUP_WORD')

/** A group with one prepared part. `locks` tells for each part whether it is committed. */
async function withLock() {
  const parts = await transacting()
  const descriptor = parts.begin()
  await parts.alice.prepare([parts.alice.put('a')], descriptor)
  return { ...parts, descriptor, locks: () => parts.group.ledger.locks.all.map(({ committed }) => committed) }
}

test('an abort ends only the locks of its transaction, and its leaf cannot be repeated', async () => {
  const { alice, descriptor, decide, learn, locks, stored } = await withLock()
  await alice.prepare([alice.put('b')])
  await decide(descriptor, false)
  await learn()
  expect([locks(), stored('a')]).toEqual([[false], undefined])
  expect(await learn()).toMatchObject(noProof)
  expect(await alice.write(alice.put('a'), alice.put('b'))).toEqual([verdicts.applied, verdicts.locked])
})

test("another client's decision under the same descriptor does not count", async () => {
  const { root, group, client, begin, decide, learn } = await transacting({
    clients: { carol: { namespaces: '*', operations: ['transact'] } },
  })
  const [carol, descriptor] = [await client('carol'), begin()]
  await carol.prepare([carol.check('a')], descriptor)
  await decide(descriptor)
  await learn()
  expect(group.ledger.locks.all).toMatchObject([{ committed: false, undecidedIn: root.ledger.treeSize }])
})

test("a lock ends when the root log's time is past the deadline, whatever the group's time is", async () => {
  const { group, descriptor, rootBatchAt, learn, locks } = await withLock()
  group.now = descriptor.deadline + 20_000
  await rootBatchAt(descriptor.deadline)
  await learn()
  expect(locks()).toEqual([false])
  await rootBatchAt(descriptor.deadline + 1)
  await learn()
  expect(locks()).toEqual([])
})

test('a newer key event ends a lock, but the leaf neither syncs the event nor renews the attestation', async () => {
  const { cluster, root, group, descriptor, learn, locks } = await withLock()
  const { attestedAt } = group.ledger.role
  group.now = root.now += 2_000
  await root.apply(keyEvent(cluster.event(cluster.addClient('carol', []))))
  await root.mark()
  await learn()
  expect(locks()).toEqual([])
  expect([group.ledger.registry.head.number, group.ledger.role.attestedAt]).toEqual([descriptor.registry, attestedAt])
})

test('decision links that start after a commit release no lock, even if the commit came at the earliest possible time', async () => {
  const { root, group, alice, begin, decide, rootBatchAt, learn } = await transacting()
  const descriptor = begin({ deadline: root.now + 10_000 })
  await alice.prepare([alice.put('a')], descriptor)
  await decide(descriptor)
  await rootBatchAt(descriptor.deadline + 1)
  expect(await learn(1)).toMatchObject(noProof)
  await learn()
  for (const from of [0, 1]) expect(await learn(from)).toMatchObject(noProof)
  expect(group.ledger.locks.all).toMatchObject([{ committed: true }])
})

test('the decision chain can be learned in several leaves if each continues where the last ended', async () => {
  const { descriptor, begin, decide, rootBatchAt, learn, locks } = await withLock()
  await decide(begin())
  await learn()
  await decide(begin())
  await rootBatchAt(descriptor.deadline + 1)
  expect(await learn(2)).toMatchObject(noProof)
  await learn(1)
  expect(locks()).toEqual([])
})

test('decision links from before the time span of a transaction may be omitted', async () => {
  const { root, group, alice, begin, decide, rootBatchAt, learn } = await transacting()
  await decide(begin())
  const descriptor = begin({ deadline: root.now + 10_001 })
  group.now += 1
  expect(await alice.prepare([alice.put('a')], descriptor)).toEqual([verdicts.prepared])
  await rootBatchAt(descriptor.deadline + 1)
  await learn(1)
  expect(group.ledger.locks.size).toBe(0)
})

test('a decision leaf is refused unless a quorum has signed exactly its links', async () => {
  const { root, group, descriptor, decide, rootBatchAt, decisions, locks } = await withLock()
  await decide(descriptor)
  await rootBatchAt(descriptor.deadline + 1)
  const leaf = decisions()
  for (const changes of [
    { links: leaf.links.map((link) => ({ ...link, committed: [] })) },
    { links: [], before: emptyDecisionChain },
    { links: [], before: root.batchRecord.decisions! },
    wordOf(root, undefined, { replicas: ['r1'] }),
  ]) {
    expect(await group.commit(decisionsProposal({ ...leaf, ...changes }))).toMatchObject(noProof)
  }
  expect(await root.commit(decisionsProposal(leaf))).toMatchObject(refused('ERR_OTHER_GROUP'))
  expect(locks()).toEqual([false])
})

test('the root log continues its chain after a restart', async () => {
  const { root, descriptor, begin, decide, learn, locks } = await withLock()
  await decide(begin())
  await root.reopen()
  await decide(descriptor)
  await learn()
  expect(locks()).toEqual([true])
})

test('a root record signed by new cosigners is accepted with their policy chain, and the group keeps its own cosigners', async () => {
  const { cluster, root, group, descriptor, request, decisions, locks } = await withLock()
  await root.apply(request(descriptor))
  await root.apply(keyEvent(cluster.event(cluster.cosignerSet(['r1', 'r4', 'r5']))))
  await root.mark()
  const transition = noteOf(root, { replicas: ['r1', 'r2', 'r4'] })
  await root.apply(keyEvent(cluster.event(cluster.addClient('carol', []))))
  await root.mark()
  const leaf = { ...decisions(), ...wordOf(root, undefined, { replicas: ['r4', 'r5'] }) }
  const policyChain = root.ledger.registry.policyChain(() => transition)
  expect(await group.commit(decisionsProposal(leaf))).toMatchObject(noProof)
  expect(await group.commit(decisionsProposal({ ...decisions(), policyChain }))).toMatchObject(noProof)
  await group.apply(decisionsProposal({ ...leaf, policyChain }))
  expect(locks()).toEqual([true])
  expect(group.ledger.registry.cosignerSets).toHaveLength(1)
})
