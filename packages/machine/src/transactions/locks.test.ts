import { toHex } from '@cipherlog/core'
import { verdicts } from '@cipherlog/format'
import { keyEvent } from '@cipherlog/testkit/paper-cluster'
import { routingKeyOf } from '@cipherlog/registry'
import { expect, test } from 'vitest'
import { joinedLate, tell, wordOf } from '../fixtures/groups.fixture.ts'
import { contentsOf } from '../fixtures/ledger-driver.fixture.ts'
import { absent, refused, storedKeyOf, transacting } from '../fixtures/transactions.fixture.ts'
import { handOverProposal } from '../plan/order-answer.ts'
import { orderProposal } from '../plan/order.ts'
import { registryProposal } from '../plan/root-sync.ts'
import { decisionsProposal } from './decisions.ts'

const { applied, atomic, locked, prepared } = verdicts

test('a write lock rejects every command on its key, but not on other keys', async () => {
  const { alice } = await transacting()
  await alice.prepare([alice.put('a')])
  const commands = [alice.put('a'), alice.remove('a'), alice.erase('a'), alice.check('a'), alice.put('b')]
  expect(await alice.write(...commands)).toEqual([locked, locked, locked, locked, applied])
  expect(await alice.prepare([alice.put('c'), alice.put('a')])).toEqual([atomic, locked])
})

test('checks share a lock, which rejects writes and erasures until its last holder has ended', async () => {
  const { alice, begin, decide, learn } = await transacting()
  const holders = [begin(), begin()]
  for (const holder of holders) expect(await alice.prepare([alice.check('a')], holder)).toEqual([prepared])
  for (const holder of holders) {
    expect(await alice.write(alice.check('a'), alice.put('a'), alice.erase('a'))).toEqual([applied, locked, locked])
    await decide(holder, false)
    await learn()
  }
  expect(await alice.write(alice.put('a'))).toEqual([applied])
})

test('a check for absence of an expired value is blocked by earlier checks that saw the value', async () => {
  const { group, alice } = await transacting()
  const position = { generation: group.ledger.generation, leaf: group.ledger.treeSize, command: 0 }
  await alice.write(alice.put('a', { expiry: { type: 'after', ms: 100 } }))
  expect(await alice.prepare([alice.check('a', { condition: { position } })])).toEqual([prepared])
  group.now += 200
  expect(await alice.write(alice.check('a', absent))).toEqual([locked])
})

test('a part takes a write lock on a key that it checks and writes, and also locks the other key of a condition', async () => {
  const { alice } = await transacting()
  await alice.prepare([alice.check('a'), alice.put('a'), alice.put('b', { condition: { otherKey: storedKeyOf('c') } })])
  expect(await alice.write(alice.check('a'), alice.put('c'))).toEqual([locked, locked])
})

test('a rejected write blocks new check locks on its key for a second, or until the write succeeds', async () => {
  const { group, alice, begin, decide, learn } = await transacting()
  const holder = begin()
  await alice.prepare([alice.check('a'), alice.check('b')], holder)
  await alice.write(alice.put('a'), alice.remove('b'))
  await decide(holder, false)
  await learn()
  group.now += 1_000
  expect(await alice.prepare([alice.check('a'), alice.check('b')])).toEqual([locked, locked])
  await alice.write(alice.remove('b'))
  expect(await alice.prepare([alice.check('b')])).toEqual([prepared])
  group.now += 1
  expect(await alice.prepare([alice.check('a')])).toEqual([prepared])
})

test('the erasure of a subject waits for all locks, and blocks new locks meanwhile', async () => {
  const { alice, begin, decide, learn } = await transacting()
  const holder = begin()
  await alice.prepare([alice.check('a')], holder)
  expect(await alice.write(alice.eraseSubject())).toEqual([locked])
  expect(await alice.prepare([alice.check('b')])).toEqual([locked])
  await decide(holder, false)
  await learn()
  expect(await alice.write(alice.eraseSubject())).toEqual([applied])
  expect(await alice.prepare([alice.check('b')])).toEqual([prepared])
})

test('a key event waits for all locks', async () => {
  const { cluster, root, group, alice, learn } = await transacting()
  await alice.prepare([alice.check('a')])
  const event = cluster.event(cluster.addClient('carol', []))
  await root.apply(keyEvent(event))
  await root.mark()
  const sync = registryProposal(wordOf(root), [event])
  expect(await group.commit(sync)).toMatchObject(refused('ERR_KEYS_LOCKED'))
  await learn()
  expect(await group.commit(sync)).toMatchObject({ outcome: 'applied' })
})

test('a hand-over waits for all locks', async () => {
  const { root, group, alice, begin, decide, learn } = await transacting()
  const holder = begin()
  await alice.prepare([alice.check('a')], holder)
  const change = { type: 'split', at: routingKeyOf('orders') } as const
  await root.apply(orderProposal({ version: 1, number: 1, group: group.ledger.group, change }))
  await root.mark()
  await tell(root, group)
  const handOver = handOverProposal({ version: 1, order: 1, accepted: true })
  expect(await group.commit(handOver)).toMatchObject(refused('ERR_KEYS_LOCKED'))
  await decide(holder, false)
  await learn()
  expect(await group.commit(handOver)).toMatchObject({ outcome: 'applied' })
})

test.each(['snapshot', 'restart'])('locks, their bundles and waiting writers survive a %s', async (way) => {
  const { group, alice, begin, decide, decisions } = await transacting()
  const descriptor = begin()
  const part = alice.part([alice.put('a'), alice.check('b')], descriptor)
  await group.apply(part)
  await alice.write(alice.put('b'))
  await group.mark()
  if (way === 'restart') await group.reopen()
  const replica = way === 'restart' ? group : await joinedLate(group)
  expect(await replica.apply(alice.part([alice.put('a'), alice.check('b')]))).toEqual([locked, locked])
  await decide(descriptor)
  await replica.apply(decisionsProposal(decisions()))
  const { locks } = replica.ledger
  const second = locks.proposalOf(locks.all[0]!)
  expect([second.signed, second.body].map(toHex)).toEqual([part.signed, part.body].map(toHex))
  expect(await replica.apply(second)).toEqual([applied, applied])
})

test.each([true, false])('the state has no copy of a value once its locks have ended (commit: %s)', async (commit) => {
  const { group, alice, begin, decide, learn } = await transacting()
  const [descriptor, put] = [begin(), alice.put('a')]
  const hasCopy = async () => (await contentsOf(group.state)).includes(toHex(put.bodies.ciphertext!))
  const part = alice.part([put], descriptor)
  await group.apply(part)
  expect(await hasCopy()).toBe(true)
  await decide(descriptor, commit)
  await learn()
  if (commit) await group.apply(part)
  expect(await alice.write(alice.erase('a'))).toEqual([applied])
  await group.mark()
  expect(await hasCopy()).toBe(false)
  await group.reopen()
  expect(group.ledger.locks.size).toBe(0)
})
