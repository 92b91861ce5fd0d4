import { systemRandom } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { Operator } from '@cipherlog/operator'
import { expect, test } from 'vitest'
import { Keyring } from '../keys/keyring.ts'
import { testGenesis, TestLog } from '../fixtures/test-log.fixture.ts'
import { circuits, prover } from '../fixtures/test-prover.fixture.ts'
import { everything } from '../fixtures/test-world.fixture.ts'

test('a sum has one name and one value, even if it was added to under several name keys', async () => {
  const testLog = await TestLog.create(await testGenesis({ replicas: 1, circuits, rulesVersion: 5 }))
  const keyring = new Keyring()
  keyring.addNameKey(testLog.trustPolicy.cluster, systemRandom)
  const operator = new Operator(await testLog.connect({ keyring }), { signers: [testLog.genesis.operator] })
  await operator.addClient({ grants: [everything], keyring })
  const suite = suites.elgamalBjj
  const { keyset } = await operator.createKeyset({ suite, readers: [keyring] })
  await operator.createNamespace({ name: 'revenue', machine: 'counter', suite, keyset, circuit: 'sealed-amount-32' })
  const connect = () => testLog.connect({ keyring, prover })
  const [log, other] = [await connect(), await connect()]
  const revenue = log.counter('revenue')
  const job = { cell: 'Bern', idempotencyKey: 'invoice 7' }

  await revenue.add(1n, { cell: 'Bern' })
  await revenue.add(100n, job)
  await revenue.add(5n)
  await operator.replaceNameKey()
  // This one has not heard of the new key.
  await other.counter('revenue').add(2n, { cell: 'Bern' })
  expect(await revenue.add(100n, job)).toMatchObject({ duplicate: true })
  await revenue.add(7n, { cell: 'Zürich' })
  await operator.replaceNameKey()
  await revenue.add(3n, { cell: 'Bern' })
  await revenue.add(6n)

  const third = await connect()
  for (const each of [log, other, third]) {
    expect(await each.counter('revenue').read({ cell: 'Bern' })).toMatchObject({ value: 106n, count: 4 })
  }
  const listed: string[] = []
  for await (const { name, value } of other.counter('revenue').list({ values: true })) listed.push(`${name}=${value}`)
  expect(listed.sort()).toEqual(['=11', 'Bern=106', 'Zürich=7'])

  // The sums from before move to the next key of the keyset like any other.
  await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  expect(await third.rekey(keyset)).toMatchObject({ left: [] })
  expect(await third.counter('revenue').read({ cell: 'Bern' })).toMatchObject({ value: 106n, count: 4 })
  await Promise.all([log, other, third].map((each) => each.close()))
})
