import { verdicts } from '@cipherlog/format'
import { preparedBytesMax } from '@cipherlog/format/transaction'
import { FixtureCluster, keyed, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf } from '@cipherlog/testkit/paper-keys'
import { expect, test } from 'vitest'
import { LedgerDriver } from '../fixtures/ledger-driver.fixture.ts'
import { absent, operations, refused, transacting } from '../fixtures/transactions.fixture.ts'

const { applied, atomic, changed, command, grant, limit, locked, notAfter, overtaken, prepared } = verdicts
const names = ['c1', 'c2', 'c3', 'c4', 'c5']
const clients = Object.fromEntries(names.map((name) => [name, { namespaces: '*', operations }]))

test('a prepared part changes no value, and takes no locks unless all of its commands pass', async () => {
  const { group, alice, stored } = await transacting()
  await alice.write(alice.put('old'))
  const old = stored('old')
  expect(await alice.prepare([alice.put('new'), alice.put('old', absent)])).toEqual([atomic, changed])
  expect(group.ledger.locks.size).toBe(0)
  expect(await alice.prepare([alice.put('new'), alice.remove('old')])).toEqual([prepared, prepared])
  expect([stored('new'), stored('old'), group.ledger.locks.size]).toEqual([undefined, old, 1])
})

test('a part is atomic, and names its group, the newest key event and a deadline within ten seconds', async () => {
  const { group, alice, begin } = await transacting()
  const { registry } = begin()
  const cases = [
    [{ groups: [idOf('another group')] }, command],
    [{ registry: registry - 1 }, overtaken],
    [{ registry: registry + 1 }, overtaken],
    [{ deadline: group.now - 1 }, notAfter],
    [{ deadline: group.now }, prepared],
    [{ deadline: group.now + 10_000 }, prepared],
    [{ deadline: group.now + 10_001 }, limit],
  ] as const
  for (const [i, [changes, verdict]] of cases.entries()) {
    const descriptor = begin('groups' in changes ? { groups: [...changes.groups] } : changes)
    expect([changes, await alice.prepare([alice.put(`k${i}`)], descriptor)]).toEqual([changes, [verdict]])
  }
  expect(await alice.prepare([alice.put('a')], begin(), { atomic: undefined })).toEqual([command])
})

test('a group prepares at most one part of each transaction', async () => {
  const { alice, begin } = await transacting()
  const descriptor = begin()
  expect(await alice.prepare([alice.put('a')], descriptor)).toEqual([prepared])
  expect(await alice.prepare([alice.put('b')], descriptor)).toEqual([command])
})

test('a cluster with one log refuses transaction parts', async () => {
  const cluster = await FixtureCluster.build({ rulesVersion: 4, operations })
  const driver = await LedgerDriver.start(cluster)
  const alice = new Writer(cluster)
  const envelope = alice.envelope()
  await driver.apply(alice.open())
  await driver.apply(alice.bundle([envelope]))
  const { group, registry } = driver.ledger
  const transaction = { nonce: idOf('nonce'), deadline: driver.now, registry: registry.head.number, groups: [group] }
  expect(await driver.apply(alice.bundle([alice.put('a', envelope.id)], { atomic: true, transaction }))).toEqual([
    command,
  ])
})

test('a part has only puts, deletions and checks, without idempotency keys', async () => {
  const { alice } = await transacting()
  const { writer, envelope } = alice
  const others = [
    writer.append(envelope),
    writer.envelope(),
    alice.erase('a'),
    writer.put('a', envelope, { args: keyed('once') }),
  ]
  expect(await alice.prepare(others)).toEqual(others.map(() => command))
})

test('locking requires the grant transact, which does not allow writes', async () => {
  const { client } = await transacting({
    clients: {
      writer: { namespaces: '*', operations: ['envelope', 'put'] },
      locker: { namespaces: '*', operations: ['envelope', 'transact'] },
    },
  })
  const [writer, locker] = [await client('writer'), await client('locker')]
  expect(await writer.prepare([writer.put('a'), writer.check('b')])).toEqual([grant, grant])
  expect(await locker.prepare([locker.put('a')])).toEqual([grant])
  expect(await locker.prepare([locker.check('b')])).toEqual([prepared])
})

test('each command of a part counts 1 KiB against the quota', async () => {
  const { client } = await transacting({
    clients: { carol: { namespaces: '*', operations: ['transact'], bytesPerMinute: 2048 } },
  })
  const carol = await client('carol')
  expect(await carol.prepare([carol.check('a'), carol.check('b')])).toEqual([prepared, prepared])
  expect(await carol.prepare([carol.check('c')])).toEqual([limit])
  expect(await carol.write(carol.check('c'))).toEqual([applied])
})

test.each([
  { what: 'parts', share: 256, puts: 0 },
  { what: 'bytes', share: 4, puts: 63 },
])('one client may use at most a quarter of the $what that a group holds', async ({ share, puts }) => {
  const { client } = await transacting({ clients, limits: { bodiesBytesMax: preparedBytesMax } })
  const ciphertext = new Uint8Array(65_536)
  for (const name of names) {
    const { writer, envelope, check, prepare } = await client(name)
    const firstVerdict = async (part: number) => {
      const values = Array.from({ length: puts }, (_, i) =>
        writer.put(`${name} ${part} ${i}`, envelope, {}, ciphertext),
      )
      return (await prepare([check('shared'), ...values]))[0]
    }
    const fitting = name === 'c5' ? 0 : share
    for (let part = 0; part < fitting; part++) expect(await firstVerdict(part)).toBe(prepared)
    expect(await firstVerdict(fitting)).toBe(locked)
  }
})

test('a part is limited to 4 MiB, including its heads', async () => {
  const { alice } = await transacting({ limits: { bodiesBytesMax: preparedBytesMax } })
  const ciphertext = new Uint8Array(65_500)
  const values = Array.from({ length: 64 }, (_, i) => alice.writer.put(`k${i}`, alice.envelope, {}, ciphertext))
  expect(await alice.prepare(values)).toEqual(values.map(() => limit))
})

test('under rules 3 no step of a transaction gets a leaf or consumes a sequence', async () => {
  const { root, group, alice, begin, request, learn } = await transacting({ rulesVersion: 3 })
  const sizes = () => [root.ledger.treeSize, group.ledger.treeSize]
  const [before, firstSequence] = [sizes(), alice.writer.nextSequence]
  expect(await group.commit(alice.part([alice.put('a')]))).toMatchObject(refused('ERR_DECODE_VALUE'))
  expect(await root.commit(request(begin()))).toMatchObject(refused('ERR_DECODE_VALUE'))
  expect(await learn()).toMatchObject(refused('ERR_DECODE_VALUE'))
  expect(sizes()).toEqual(before)
  expect(await group.apply(alice.writer.bundle([alice.put('a')], { firstSequence }))).toEqual([applied])
})
