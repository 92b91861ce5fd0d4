import { sha256 } from '@cipherlog/crypto/hash'
import { verdicts } from '@cipherlog/format'
import { expect, test } from 'vitest'
import { groups } from '../fixtures/groups.fixture.ts'
import { refused, transacting } from '../fixtures/transactions.fixture.ts'

const { applied, prepared, quarantined } = verdicts

/** A committed part that depends on a value which expires after 100 ms. The group has not learned of the commit. */
async function committed() {
  const parts = await transacting()
  const { group, alice } = parts
  const position = { generation: group.ledger.generation, leaf: group.ledger.treeSize, command: 0 }
  await alice.write(alice.put('a', { expiry: { type: 'after', ms: 100 } }), alice.put('b'))
  const descriptor = parts.begin()
  const put = alice.put('a', { condition: { position }, expiry: { type: 'after', ms: 500 } })
  const part = alice.part([put, alice.remove('b')], descriptor)
  await group.apply(part)
  await parts.decide(descriptor)
  return { ...parts, part }
}

test('a part is applied once, after the group has learned of its commit', async () => {
  const { group, alice, part, learn, stored } = await committed()
  const repeated = { outcome: 'duplicate', answer: { verdicts: [prepared, prepared] } }
  expect(await group.commit(part)).toMatchObject(repeated)
  await learn()
  const leaf = group.ledger.treeSize
  expect(await group.apply(part)).toEqual([applied, applied])
  expect([stored('a')?.leaf, stored('b')]).toEqual([leaf, undefined])
  expect(await group.commit(part)).toMatchObject(repeated)
  expect(await alice.write(alice.put('a'))).toEqual([applied])
})

test('a part is applied even if the old value has expired, and the new expiry counts from that moment', async () => {
  const { group, part, learn, stored } = await committed()
  group.now += 200
  await learn()
  expect(await group.apply(part)).toEqual([applied, applied])
  expect(stored('a')).toMatchObject({ expiresAt: group.now + 500 })
})

test('a committed part is applied even in a stale group, and after later bundles of its session', async () => {
  const { group, alice, part, learn } = await committed()
  await alice.write(alice.put('c'))
  group.now += groups.registryAgeMsMax + 1
  await learn()
  expect(await group.commit(alice.part([alice.put('d')]))).toMatchObject(refused('ERR_GROUP_STALE'))
  expect(await group.apply(part)).toEqual([applied, applied])
})

test('the leaf that applies a committed part needs the signed bodies', async () => {
  const { group, part, learn } = await committed()
  await learn()
  const body = part.body.map((byte, i) => (i === part.body.length - 1 ? byte ^ 1 : byte))
  expect(await group.commit({ ...part, body })).toMatchObject(refused('ERR_BODY_DIGEST'))
})

test('a quarantined second leaf writes nothing and ends its locks', async () => {
  const { group, part, learn, stored } = await committed()
  await learn()
  const before = stored('b')
  group.ledger.quarantineOnTrust({ index: group.nextIndex, digest: sha256(part.signed) })
  expect(await group.apply(part)).toEqual([quarantined, quarantined])
  expect([stored('b'), group.ledger.locks.size]).toEqual([before, 0])
})
