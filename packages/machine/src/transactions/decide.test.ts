import { sha256 } from '@cipherlog/crypto/hash'
import { verdicts } from '@cipherlog/format'
import { keyEvent } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { expect, test } from 'vitest'
import { deleteExpired } from '../fixtures/ledger-driver.fixture.ts'
import { refused, transacting } from '../fixtures/transactions.fixture.ts'

const { aborted, applied, notAfter, overtaken, quarantined } = verdicts

test('a transaction can commit only in the ten seconds before its deadline', async () => {
  const { root, begin, request, decide } = await transacting()
  const until = (ms: number) => begin({ deadline: root.now + ms })
  expect(await root.commit(request(until(10_001)))).toMatchObject(refused('ERR_DECISION_EARLY'))
  expect(await decide(until(10_000))).toEqual([applied])
  expect(await decide(until(0))).toEqual([applied])
  expect(await decide(until(-1))).toEqual([notAfter])
  expect(await decide(until(0), false)).toEqual([aborted])
})

test('a transaction cannot commit after a key event', async () => {
  const { cluster, root, begin, decide } = await transacting()
  await root.apply(keyEvent(cluster.event(cluster.addClient('carol', []))))
  expect(await decide(begin())).toEqual([overtaken])
})

test('a transaction gets one verdict, also after a restart and after the root log has forgotten it', async () => {
  const { root, begin, request, decide } = await transacting()
  const descriptor = begin()
  const [yes, no] = [
    { descriptor, commit: true },
    { descriptor, commit: false },
  ]
  const [commit, abort] = [request(descriptor), request(descriptor, { transactions: [no] })]
  expect(await root.commit(request(descriptor, { transactions: [yes, no] }))).toMatchObject(refused('ERR_DECISION'))
  const leaf = root.ledger.treeSize
  await decide(descriptor)
  await root.reopen()
  root.now = descriptor.deadline + 60_000
  expect(await root.commit(abort)).toMatchObject(refused('ERR_DECISION'))
  expect(await deleteExpired(root)).toBe(0)
  expect(await root.commit(commit)).toMatchObject({ outcome: 'duplicate', answer: { leaf, verdicts: [applied] } })
  root.now += 1
  expect(await root.commit(commit)).toMatchObject(refused('ERR_DECISION'))
  expect(await deleteExpired(root)).toBe(2)
  expect(await root.commit(abort)).toMatchObject(refused('ERR_DECISION'))
})

test('a decision request must be signed by a client that may transact, and sent to its own root log', async () => {
  const { cluster, root, group, begin, request } = await transacting()
  for (const [proposal, code] of [
    [request(begin(), {}, 'bob'), 'ERR_DECISION'],
    [request(begin(), {}, 'nobody'), 'ERR_CLIENT_UNKNOWN'],
    [request(begin(), { client: idOf('alice') }, 'bob'), 'ERR_SIGNATURE'],
    [request(begin(), { cluster: opaque('cluster', 32) }), 'ERR_OTHER_CLUSTER'],
    [request(begin(), { generation: 1 }), 'ERR_OTHER_GROUP'],
  ] as const) {
    expect(await root.commit(proposal)).toMatchObject(refused(code))
  }
  const { generation } = group.ledger
  expect(await group.commit(request(begin(), { generation }))).toMatchObject(refused('ERR_OTHER_GROUP'))
  await root.apply(keyEvent(cluster.event({ type: 'revokeClient', client: idOf('alice'), reason: 'left' })))
  expect(await root.commit(request(begin()))).toMatchObject(refused('ERR_DECISION'))
})

test('a quarantined request aborts its transactions', async () => {
  const { root, group, alice, begin, request, decide, learn } = await transacting()
  const descriptor = begin()
  await alice.prepare([alice.put('a')], descriptor)
  root.ledger.quarantineOnTrust({ index: root.nextIndex, digest: sha256(request(descriptor).signed) })
  expect(await decide(descriptor)).toEqual([quarantined])
  await learn()
  expect(group.ledger.locks.size).toBe(0)
})
