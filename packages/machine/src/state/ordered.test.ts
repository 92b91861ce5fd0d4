import { utf8, utf8ToString } from '@cipherlog/core'
import { readPolicies, suites, verdicts } from '@cipherlog/format'
import { keyEvent, FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { expect, test } from 'vitest'
import { firstDifference, LedgerDriver, replayLeaves } from '../fixtures/ledger-driver.fixture.ts'

const { applied, command: notTaken } = verdicts

test('an ordered namespace takes names that are text, and gives them in order; an audit agrees', async () => {
  const cluster = await FixtureCluster.build({ rulesVersion: 3 })
  const driver = await LedgerDriver.start(cluster)
  const definition = { name: 'cities', machine: 'kv', suite: suites.hpkeXwing, keyset: idOf('records') }
  const readPolicy = readPolicies.public
  await driver.apply(keyEvent(cluster.event({ type: 'createNamespace', ...definition, readPolicy, ordered: true })))
  const alice = new Writer(cluster)
  await driver.apply(alice.open())
  const envelope = alice.envelope()
  await driver.apply(alice.bundle([envelope]))
  const put = (key: Uint8Array, namespace = 'cities') => alice.put('any', envelope.id, { namespace, key })
  const names = ['bern', 'b', 'zürich', 'aarau', 'berne']
  // As a writer hides it that has not heard of the namespace.
  const hidden = Uint8Array.of(1, 0xff, ...opaque('hidden', 31))
  const bundle = alice.bundle([...names.map((name) => put(utf8(name))), put(hidden), put(hidden, 'orders')])
  expect(await driver.apply(bundle)).toEqual([...names.map(() => applied), notTaken, applied])

  const list = async (prefix: string, after = '') => {
    const found: string[] = []
    const range = { prefix: utf8(prefix), after: utf8(after) }
    for await (const [key] of driver.ledger.reads.values('cities', range)) found.push(utf8ToString(key))
    return found
  }
  expect(await list('')).toEqual(names.toSorted())
  expect(await list('b')).toEqual(['b', 'bern', 'berne'])
  expect(await list('b', 'bern')).toEqual(['berne'])

  await driver.mark()
  const records = driver.leaves.map(({ record }) => record)
  expect(firstDifference(await replayLeaves(driver.leaves), records)).toBeUndefined()
})
