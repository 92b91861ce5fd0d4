import { encode } from '@cipherlog/core'
import { commandArguments, suites, verdicts, type CommandArguments, type CommandHead } from '@cipherlog/format'
import { FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { expect, test } from 'vitest'
import { LedgerDriver } from '../fixtures/ledger-driver.fixture.ts'
import { ledgerWithRule } from '../fixtures/rules.fixture.ts'

const { applied, changed, atomic, command, grant } = verdicts
const keyOf = (name: string) => opaque(`key ${name}`, 33)
const at = (leaf: number): CommandArguments => ({ condition: { position: { generation: 0, leaf, command: 0 } } })
const absent: CommandArguments = { condition: {} }

function checkBy(writer: Writer, name: string, args: CommandArguments | undefined, head: Partial<CommandHead> = {}) {
  const fixed = { namespace: 'orders', op: 'check', keyset: idOf('records'), suite: suites.hpkeXwing }
  return writer.command({ ...fixed, key: keyOf(name), args: args && encode(commandArguments, args), ...head }, {})
}

async function started(rulesVersion = 4, operations?: string[]) {
  const cluster = await FixtureCluster.build({ rulesVersion, operations })
  const driver = await LedgerDriver.start(cluster)
  const alice = new Writer(cluster)
  await driver.apply(alice.open())
  return { driver, alice }
}

test('a check changes nothing, and an atomic bundle is applied only if its checks hold', async () => {
  const { driver, alice } = await started()
  const envelope = alice.envelope()
  await driver.apply(alice.bundle([envelope]))
  const leaf = driver.ledger.treeSize
  await driver.apply(alice.bundle([alice.put('rate', envelope.id)]))
  const valueOf = (name: string) => driver.ledger.reads.value('orders', keyOf(name))
  const rate = valueOf('rate')
  const putIf = (args: CommandArguments) =>
    driver.apply(alice.bundle([alice.put('price', envelope.id), checkBy(alice, 'rate', args)], { atomic: true }))

  expect(await putIf(at(leaf + 1))).toEqual([atomic, changed])
  expect(await putIf(absent)).toEqual([atomic, changed])
  expect(valueOf('price')).toBeUndefined()
  expect(await putIf(at(leaf))).toEqual([applied, applied])
  expect(await driver.apply(alice.bundle([checkBy(alice, 'none', absent)]))).toEqual([applied])
  expect([valueOf('rate'), valueOf('none')]).toEqual([rate, undefined])
})

test('a check has a key and a condition, and nothing else', async () => {
  const { driver, alice } = await started()
  const idempotencyKey = { key: opaque('key', 32), content: opaque('content', 32) }
  const malformed = [
    checkBy(alice, 'a', undefined),
    checkBy(alice, 'a', { idempotencyKey }),
    checkBy(alice, 'a', { ...absent, idempotencyKey }),
    checkBy(alice, 'a', { ...absent, expiry: { type: 'after', ms: 1 } }),
    checkBy(alice, 'a', absent, { args: Uint8Array.of(0xff) }),
    checkBy(alice, 'a', absent, { key: undefined }),
    checkBy(alice, 'a', absent, { envelope: opaque('envelope', 32) }),
    alice.put('a', undefined, { op: 'check', args: encode(commandArguments, absent) }),
  ]
  expect(await driver.apply(alice.bundle(malformed))).toEqual(malformed.map(() => command))
})

test.each([
  [4, ['read'], applied],
  [4, ['put'], applied],
  [4, ['transact'], applied],
  [4, ['append', 'check'], grant],
  [3, ['put', 'read'], grant],
  [3, ['check'], command],
])('under rules %i a client with the grants %j gets the verdict %i for a check', async (rules, operations, verdict) => {
  const { driver, alice } = await started(rules, operations)
  expect(await driver.apply(alice.bundle([checkBy(alice, 'a', absent)]))).toEqual([verdict])
})

test('a check needs no proof in a namespace with a circuit', async () => {
  const { driver, alice, put } = await ledgerWithRule()
  const leaf = driver.ledger.treeSize
  await driver.apply(alice.bundle([put('a', undefined, 'one')]))
  const checks = [at(leaf), absent].map((args) => checkBy(alice, 'a', args, { namespace: 'stock' }))
  expect(await driver.apply(alice.bundle(checks))).toEqual([applied, changed])
})
