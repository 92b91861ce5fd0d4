import { suites } from '@cipherlog/format'
import { commitTo } from '@cipherlog/format/own-circuit'
import { routingKeyOf } from '@cipherlog/registry'
import { proveRising, risingCircuit, type RisingWitness } from '@cipherlog/testkit/rising-rule'
import { afterEach, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import { allOf, dialManyValues } from '../../../../packages/client/src/fixtures/many-values.fixture.ts'
import { putByHand, type PutByHand } from '../../../../packages/client/src/fixtures/own-proof.fixture.ts'
import { prover } from '../../../../packages/client/src/fixtures/test-prover.fixture.ts'
import { endLocksBeforeReads } from '../../../../packages/client/src/fixtures/test-bank.fixture.ts'
import { testWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { Keyring } from '../../../../packages/client/src/keys/keyring.ts'
import { Names } from '../../../../packages/client/src/keys/names.ts'
import { encodeContent, type Value } from '../../../../packages/value/src/content.ts'
import { sealContent } from '../../../../packages/client/src/keys/seal-command.ts'

const opened: Cipherlog[] = []
afterEach(() => Promise.all(opened.splice(0).map((log) => log.close())))

async function started(ordered = false) {
  const world = await testWorld()
  const { operator, keyset } = world
  const { rulesVersion } = world.testLog.ledger.registry
  await operator.submit({ type: 'setRules', rulesVersion, circuits: [risingCircuit] })
  const definition = { machine: 'kv', suite: suites.hpkeXwing, keyset, circuit: 'rising', parameter: 50 }
  await operator.createNamespace({ name: 'stock', ...definition, ...(ordered ? { ordered } : {}) })
  /** @param beforeProof - runs between the read of the old value and the proof. */
  const connect = async (beforeProof: () => Promise<unknown> = () => Promise.resolve()) => {
    const proveTransition = (witness: RisingWitness) => beforeProof().then(() => proveRising(witness))
    const log = await world.connect({ dial: dialManyValues(world.testLog), prover: { ...prover, proveTransition } })
    opened.push(log)
    return log
  }
  const log = await connect()
  const proposals = () => world.testLog.calls.filter(({ method }) => method === 'propose').length
  return { world, connect, log, stock: log.kv<{ n: number; note?: string }>('stock'), proposals }
}

/** A step that runs only the first time. */
function once(step: () => Promise<unknown>): () => Promise<unknown> {
  let done: Promise<unknown> | undefined
  return () => (done ??= step())
}

describe('a put under a rule', () => {
  test('is proven against the previous value, in call order', async () => {
    const { stock } = await started()
    await Promise.all([
      stock.put('a', { n: 40 }),
      stock.put('a', { n: 80, note: 'free' }),
      stock.delete('a'),
      stock.put('a', { n: 1 }),
    ])
    const history = (await allOf(stock.history('a'))).map(({ value }) => value)
    expect(history).toEqual([{ n: 1 }, undefined, { n: 80, note: 'free' }, { n: 40 }])
  })

  test('is refused with the reason before anything is sent', async () => {
    const { stock, log, proposals } = await started()
    const { position } = await stock.put('a', { n: 40 })
    await stock.put('a', { n: 41 })
    const before = proposals()
    await expect(stock.put('a', { n: 40 })).rejects.toMatchObject({
      code: 'ERR_RULE_BROKEN',
      message: 'The value of "a" was not written. It breaks line 3 of the rule rising.',
      details: { name: 'a', line: 3 },
    })
    for (const value of [{ n: -1 }, { n: 2 ** 32 }, { n: 42.5 }, { n: '42' }, {}, [42], 42, null] as Value[]) {
      await expect(log.kv('stock').put('a', value)).rejects.toMatchObject({
        code: 'ERR_RULE_BROKEN',
        details: { field: 'n' },
      })
    }
    await expect(stock.put('a', { n: 42 }, { expiresIn: '1h' })).rejects.toThrow('cannot expire')
    for (const condition of [{ ifAbsent: true }, { ifPosition: position }]) {
      await expect(stock.put('a', { n: 1 }, condition)).rejects.toMatchObject({ code: 'ERR_REJECTED_CHANGED' })
    }
    expect(proposals()).toBe(before)
  })

  test('is proven again if another writer was faster, and then checked against that value', async () => {
    const { stock, connect } = await started()
    const overtaken = async (name: string, n: number) =>
      (await connect(once(() => stock.put(name, { n })))).kv<{ n: number }>('stock')
    await (await overtaken('a', 5)).put('a', { n: 6 })
    await expect((await overtaken('b', 7)).put('b', { n: 6 })).rejects.toMatchObject({ code: 'ERR_RULE_BROKEN' })
    await (await overtaken('c', 5)).update('c', (value) => ({ n: (value?.n ?? 0) + 1 }))
    const values = await Promise.all(['a', 'b', 'c'].map(async (name) => (await stock.get(name))!.value.n))
    expect(values).toEqual([6, 7, 6])
  })

  test('works in an atomic call, which writes nothing if one value breaks the rule', async () => {
    const { log, connect } = await started()
    const shelf = log.kv('stock', { partition: 'shelf' })
    const slow = await connect(once(() => shelf.put('b', { n: 1 })))
    const both = (a: number, b: number, idempotencyKey?: string) => {
      const kv = slow.kv('stock', { partition: 'shelf' })
      return slow.atomic([kv.toPut('a', { n: a }), kv.toPut('b', { n: b })], { idempotencyKey })
    }
    const [first] = await both(2, 3, 'job')
    await expect(both(4, 3)).rejects.toMatchObject({ code: 'ERR_RULE_BROKEN', details: { name: 'b' } })
    expect((await both(2, 3, 'job'))[0]).toMatchObject({ position: first!.position, duplicate: true })
    expect([(await shelf.get('a'))!.value, (await shelf.get('b'))!.value]).toEqual([{ n: 2 }, { n: 3 }])
  })

  test('works in a transaction across groups, which writes nothing if the value breaks the rule', async () => {
    const { world, log, stock } = await started()
    await world.operator.enableGroups()
    await world.testLog.groups[0]!.split(routingKeyOf('stock'))
    await world.testLog.groups[0]!.record()
    endLocksBeforeReads(world.testLog)
    const orders = log.kv('orders')
    const both = (n: number) => log.transaction((tx) => (tx.put(orders, 'a', n), tx.put(stock, 'a', { n })))
    const values = async () => [(await orders.get('a'))?.value, (await stock.get('a'))?.value.n]
    await both(1)
    expect((await both(2)).id).toBeDefined()
    await expect(both(1)).rejects.toMatchObject({ code: 'ERR_RULE_BROKEN' })
    expect(await values()).toEqual([2, 2])
    // The next proof starts from the commitment that the second leaf has stored.
    await stock.put('a', { n: 3 })
    expect(await values()).toEqual([2, 3])
  })

  test('is recognised by its idempotency key, although it could not be proven again', async () => {
    const { stock } = await started()
    const { position } = await stock.put('a', { n: 1 }, { idempotencyKey: 'job' })
    expect(await stock.put('a', { n: 1 }, { idempotencyKey: 'job' })).toMatchObject({ position, duplicate: true })
    await expect(stock.put('a', { n: 0 }, { idempotencyKey: 'job' })).rejects.toMatchObject({
      code: 'ERR_REJECTED_REPEATED',
    })
  })

  test('needs a deletion first after an erasure, and continues from the old value after the name key is replaced', async () => {
    const { world, stock } = await started()
    await stock.put('søren', { n: 40 })
    await world.operator.replaceNameKey()
    await expect(stock.put('søren', { n: 1 })).rejects.toMatchObject({ code: 'ERR_RULE_BROKEN' })
    await stock.erase('søren')
    expect(await stock.get('søren')).toBeUndefined()
    await expect(stock.put('søren', { n: 41 })).rejects.toMatchObject({ code: 'ERR_RULE_ERASED' })
    await stock.delete('søren')
    await stock.put('søren', { n: 1 })
  })
})

test.each<[string, Value]>([
  ['another number', { n: 1000 }],
  ['a number below zero', { n: -3 }],
  ['no number', 'garbage'],
])('readers return no value with %s in place of the proven one, until the name is deleted', async (_, sealed) => {
  const name = 'a'
  const { log, stock } = await started()
  await stock.put('first', { n: 1 })
  const value = commitTo({ n: 1 }, risingCircuit.rule!.fields, 0n)
  const prove: PutByHand['prove'] = (witness) => proveRising({ ...witness, parameter: 50 })
  const { verdictNames } = await putByHand(log, { namespace: 'stock', name, sealed, value, old: undefined, prove })
  expect(verdictNames).toEqual(['applied'])

  const wrong = { code: 'ERR_VERIFY_COMMITMENT' }
  await expect(stock.get(name)).rejects.toMatchObject(wrong)
  await expect(allOf(stock.list())).rejects.toMatchObject(wrong)
  expect((await log.read({ namespace: 'stock' })).entries.at(-1)).toMatchObject({
    value: undefined,
    problem: wrong.code,
  })
  await expect(stock.put(name, { n: 2 })).rejects.toMatchObject(wrong)
  await stock.delete(name)
  await stock.put(name, { n: 2 })
})

test.each([
  { what: 'the key of another name', ordered: false, sealedAs: { name: 'a' } },
  { what: 'an ordered key of another name', ordered: true, sealedAs: { name: 'a' } },
  { what: 'a partition of an ordered namespace', ordered: true, sealedAs: { name: 'b', partition: 'p' } },
  { what: 'another Unicode form', ordered: false, sealedAs: { name: 'u\u0308' }, hasOwnKey: true },
  {
    what: 'such a form of a partition',
    ordered: false,
    sealedAs: { name: 'a', partition: 'u\u0308' },
    hasOwnKey: true,
  },
])('a writer cannot begin a name anew under $what', async ({ ordered, sealedAs, hasOwnKey }) => {
  const { log } = await started(ordered)
  await log.kv('stock').put('a', { n: 40 })
  const names = new Names({ cluster: log.cluster, keyring: log.keyring, view: log.view })
  const key = hasOwnKey ? names.keyOf('stock', sealedAs.name, sealedAs.partition) : undefined
  const value = commitTo({ n: 1 }, risingCircuit.rule!.fields, 0n)
  const prove: PutByHand['prove'] = (witness) => proveRising({ ...witness, parameter: 50 })
  const put = { namespace: 'stock', name: 'b', key, sealedAs, sealed: { n: 1 }, value, old: undefined, prove }
  expect((await putByHand(log, put)).verdictNames).toEqual(['applied'])

  const { entries } = await log.read({ namespace: 'stock' })
  expect(entries.at(-1)).toMatchObject({ name: undefined, value: undefined, problem: 'ERR_VERIFY_NAME' })
  await expect(allOf(log.kv('stock').list({ allPartitions: true }))).rejects.toMatchObject({ code: 'ERR_VERIFY_NAME' })
})

test('a reader without the name key gets no value, and does not blame the writer', async () => {
  const { world, log, stock } = await started()
  await stock.put('a', { n: 1 })
  const reader = await world.connect({
    dial: dialManyValues(world.testLog),
    keyring: new Keyring(log.keyring.of('keyVersion', log.cluster)),
  })
  opened.push(reader)
  const { entries } = await reader.read({ namespace: 'stock' })
  expect(entries).toMatchObject([{ value: undefined, problem: 'ERR_KEY_MISSING' }])
})

test('a deletion under a rule shows neither a value nor another name', async () => {
  const { log, stock } = await started()
  await stock.put('gone', { n: 1 })
  const { cluster, identity, keyring, lowLevel, random } = log
  for (const name of ['gone', 'another']) {
    const head = { ...(await lowLevel.sealPut('stock', 'gone', null)).at(-1)!.head, op: 'delete' }
    const [contentKey, content] = [keyring.contentKey(cluster, head.envelope!)!, encodeContent(name, { n: 77 })]
    const deletion = sealContent({ cluster, client: identity!.client, head, contentKey, content, random })
    await lowLevel.proposeBundle(await lowLevel.sealBundle([deletion]))
  }
  const { entries } = await log.read({ namespace: 'stock' })
  const shown = entries
    .filter(({ op }) => op === 'delete')
    .map(({ name, value, problem }) => problem ?? [name, value ?? null])
  expect(shown).toEqual([['gone', null], 'ERR_VERIFY_NAME'])
})
