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

test('each run of a bundle is applied as a whole or not at all, and the commands between them one by one', async () => {
  const { driver, alice } = await started()
  const envelope = alice.envelope()
  await driver.apply(alice.bundle([envelope]))
  const put = (name: string, args?: CommandArguments) =>
    alice.put(name, envelope.id, args && { args: encode(commandArguments, args) })
  const idempotencyKey = { key: opaque('key', 32), content: opaque('content', 32) }
  const parts = [
    [put('a', { atomic: 2 }), put('b', absent)],
    [put('a', absent), put('c')],
    // The inner argument does not prolong the run.
    [put('d', { atomic: 3, idempotencyKey }), checkBy(alice, 'b', absent), put('e', { atomic: 2 })],
    [put('f', { idempotencyKey })],
    [checkBy(alice, 'd', { ...absent, atomic: 2 }), put('g')],
    [put('h', { atomic: 256 }), put('g', absent)],
  ]
  const expected = [
    [applied, applied],
    [changed, applied],
    [atomic, changed, atomic],
    [applied],
    [applied, applied],
    [atomic, changed],
  ]
  expect(await driver.apply(alice.bundle(parts.flat()))).toEqual(expected.flat())
  const written = 'abcdefgh'.split('').filter((name) => driver.ledger.reads.value('orders', keyOf(name)) !== undefined)
  expect(written.join('')).toBe('abcfg')
})

test('an atomic run fails if its first command is rejected early, and rules 3 do not support runs', async () => {
  for (const [rules, grants, expected] of [
    [4, ['put', 'envelope'], [grant, atomic]],
    [3, undefined, [command, applied]],
  ] as const) {
    const { driver, alice } = await started(rules, grants && [...grants])
    const envelope = alice.envelope()
    await driver.apply(alice.bundle([envelope]))
    const first = alice.put('a', envelope.id, { op: 'delete', args: encode(commandArguments, { atomic: 2 }) })
    expect(await driver.apply(alice.bundle([first, alice.put('b', envelope.id)]))).toEqual(expected)
  }
})
