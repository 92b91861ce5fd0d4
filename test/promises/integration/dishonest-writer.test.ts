/** A client that may only write sends whatever its grants allow to a namespace with indexes. */
import { Cipherlog, Keyring, type Value } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { errorCode, systemRandom, toHex } from '@cipherlog/core'
import { connectToNewCluster, startTestCluster, type TestCluster } from '@cipherlog/testkit/cluster'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { judgeIndexes } from '@cipherlog/operator/access'
import { kvAt } from '../../../packages/client/src/indexes/entries.ts'
import { Kv } from '../../../packages/client/src/values/kv.ts'
import { confirmedGuesses, encodedDefinitions, ownIndex, placeOfDefinitions } from '../../support/dishonest/writer.ts'
import { sendRaw, storedKeysOf, type Command } from '../../support/dishonest/writer.ts'

let cluster: TestCluster
let log: Cipherlog
let operator: Operator
let writer: Cipherlog
let count = 0

const connect = (keyring: Keyring) =>
  Cipherlog.connect({ endpoints: cluster.endpoints, trustPolicy: cluster.trustPolicy, keyring })

beforeAll(async () => {
  cluster = await startTestCluster()
  log = await connectToNewCluster(cluster, { first: 'kv' })
  operator = new Operator(log, { signers: [cluster.operator] })
  const keyring = new Keyring()
  for (const nameKey of log.keyring.nameKeys(log.cluster)) keyring.add(nameKey)
  await operator.addClient({
    grants: [{ namespaces: '*', operations: ['delete', 'envelope', 'erase', 'put'] }],
    keyring,
  })
  writer = await connect(keyring)
})
afterAll(async () => {
  await Promise.all([log.close(), writer.close()])
  await cluster.stop()
})

async function newProgram(namespace: string): Promise<Kv> {
  const other = await connect(log.keyring)
  onTestFinished(() => other.close())
  return other.kv(namespace)
}

async function staff(): Promise<string> {
  const { keyset, suite } = log.view.current.registry.namespace('first')!
  const name = `staff-${++count}`
  await operator.createNamespace({ name, machine: 'kv', keyset, suite })
  await log.kv(name).put('ada', { badge: 'B-1', desk: 7, salary: 61 })
  await operator.createIndex(name, 'badge', { fields: ['badge'], unique: true, lockOutWriters: true })
  await operator.createIndex(name, 'desk', { fields: ['desk'], lockOutWriters: true })
  return name
}

/** Names the present definitions by a random id, and saves them a second time, as version 0.2.0 does. */
async function withRandomId(namespace: string): Promise<string> {
  const context = await Kv.indexesOf(log.kv(namespace))
  const { entry, indexes } = await context.definitions.newest(namespace)
  const definitions = systemRandom.bytes(16)
  const store = kvAt<Value>(context, { namespace: entry!.companion, partition: 'definitions' })
  const all = indexes.map(({ definition }) => definition)
  await store.put(toHex(definitions), encodedDefinitions(...all.map((each) => ({ ...each, scan: undefined }))))
  await operator.submit({ type: 'setIndexes', namespace, replaces: entry!.eventNumber, definitions })
  await store.put(toHex(definitions), encodedDefinitions(...all))
  return namespace
}

const own = ownIndex('desk', 'salary')
const salaries = [61, 62, 63]
const replace = async (namespace: string, command: Partial<Command>) =>
  expect(await sendRaw(writer, { ...(await placeOfDefinitions(writer, namespace)), ...command })).toBe('applied')
const eraseDefinitions = async (namespace: string) => {
  const place = await placeOfDefinitions(writer, namespace)
  const { names } = (await Kv.indexesOf(writer.kv(namespace))).reader
  const key = names.keyOf(place.namespace, place.name, place.partition)
  await writer.lowLevel.eraseBlinded({ names: [{ namespace: place.namespace, key }], subjects: [] })
}
const warningsOf = async (namespace: string) =>
  judgeIndexes((await log.view.refresh()).registry).flatMap(({ subject, says }) =>
    subject === `namespace ${namespace}` ? says : [],
  )

describe.each([
  ['with a hash as their id', staff],
  ['with a random id', () => staff().then(withRandomId)],
])('definitions %s', (_kind, create) => {
  test.each<[string, Partial<Command>]>([
    ['an index of its own', { value: encodedDefinitions(own) }],
    ['no index at all', { value: encodedDefinitions() }],
    ['text', { value: 'garbage' }],
    ['a deletion', { op: 'delete' }],
    ['a value with a damaged wrap', { value: 1, wraps: 'flipped' }],
    ['a value that is wrapped for nobody', { value: 1, wraps: 'unaddressed' }],
  ])('stay in use when a writer stores %s in their place', async (_what, command) => {
    const namespace = await create()
    await replace(namespace, command)
    const people = await newProgram(namespace)
    await people.put('bob', { badge: 'B-2', desk: 8, salary: 62 })
    expect(await people.put('eve', { badge: 'B-1' }).catch(errorCode)).toBe('ERR_NOT_UNIQUE')
    expect((await people.findPage('desk', 8)).entries).toMatchObject([{ name: 'bob' }])
    const replacedBy = writer.identity!.client
    expect(await operator.checkIndexes(namespace, { repair: true })).toMatchObject({ missing: 0, replacedBy })
    expect(await operator.checkIndexes(namespace)).not.toHaveProperty('replacedBy')
    expect(await confirmedGuesses(writer, namespace, own, salaries)).toEqual([])
  })

  test("are not replaced by a writer's when an operator changes the indexes afterwards", async () => {
    const namespace = await create()
    await replace(namespace, { value: encodedDefinitions(own) })
    await using other = await connect(log.keyring)
    await new Operator(other, { signers: [cluster.operator] }).dropIndex(namespace, 'badge')
    expect(await (await newProgram(namespace)).indexes()).toMatchObject([{ name: 'desk', fields: ['desk'] }])
  })
})

test('writes fail if a writer has erased the definitions, until the indexes are dropped', async () => {
  const namespace = await staff()
  await eraseDefinitions(namespace)
  await expect((await newProgram(namespace)).put('eve', { badge: 'B-1' })).rejects.toThrow(/erased the definitions/)
  await replace(namespace, { value: encodedDefinitions(own) })
  const people = await newProgram(namespace)
  await expect(people.put('bob', { salary: 62 })).rejects.toThrow(toHex(writer.identity!.client))
  await operator.dropIndex(namespace, 'badge')
  await people.put('bob', { salary: 62 })
  expect(await confirmedGuesses(writer, namespace, own, salaries)).toEqual([])
})

test('a reader that lacks the key of definitions with a random id does not take a later version for them', async () => {
  const namespace = await withRandomId(await staff())
  const { keyset } = log.view.current.registry.namespace(namespace)!
  const { keyEpoch } = await operator.rotateKey({ keyset, readers: [log.keyring], graceMs: 0 })
  await replace(namespace, { value: encodedDefinitions(own) })
  const keyring = new Keyring()
  // The reader's own key would open the share of the older version on the log.
  for (const entry of log.keyring.entries.filter(({ type }) => type !== 'contentKey' && type !== 'reader')) {
    if (entry.type !== 'keyVersion' || entry.keyEpoch === keyEpoch) keyring.add(entry)
  }
  await using newcomer = await connect(keyring)
  expect(await newcomer.kv(namespace).put('bob', { salary: 62 }).catch(errorCode)).toBe('ERR_KEY_MISSING')
})

test('doctor warns of indexes with a random id until each has a key that no writer has chosen', async () => {
  expect(await warningsOf(await staff())).toEqual([])
  const namespace = await withRandomId(await staff())
  expect(await warningsOf(namespace)).toEqual([expect.stringContaining('each of the indexes')])
  // Without the first version, nothing tells the writer's definitions from the operator's.
  await eraseDefinitions(namespace)
  await replace(namespace, {
    value: encodedDefinitions(
      ...[1, 2].map((n) => ({ ...own, name: n === 1 ? 'badge' : 'desk', key: own.key.with(0, n) })),
      own,
    ),
  })
  await using other = await connect(log.keyring)
  const admin = new Operator(other, { signers: [cluster.operator] })
  await other.kv(namespace).put('bob', { salary: 62 })
  expect(await confirmedGuesses(writer, namespace, own, salaries)).toEqual([62])
  await admin.rebuildIndex(namespace, 'badge')
  expect(await warningsOf(namespace)).toEqual([expect.stringContaining('2 of the indexes')])
  await admin.rebuildIndex(namespace, 'desk')
  expect(await warningsOf(namespace)).toEqual([])
  await other.kv(namespace).put('cy', { salary: 63 })
  expect(await confirmedGuesses(writer, namespace, own, salaries)).not.toContain(63)
})

test.each([undefined, 'flipped', 'unaddressed'] as const)(
  'a repair mends entries and passes records that a writer has overwritten, with %s wraps',
  async (wraps) => {
    const namespace = await staff()
    const companion = `${namespace}.indexes`
    for (const key of await storedKeysOf(writer, companion))
      await sendRaw(writer, { namespace: companion, name: 'unique', key, wraps })
    await sendRaw(writer, { namespace, name: 'junk', value: { badge: 'B-9' }, wraps: wraps ?? 'flipped' })
    const people = await newProgram(namespace)
    expect([await people.findOne('badge', 'B-1'), (await people.findPage('desk', 7)).entries]).toEqual([undefined, []])
    expect(await operator.checkIndexes(namespace, { repair: true })).toMatchObject({ records: 1, missing: 2 })
    expect((await people.findOne('badge', 'B-1'))?.name).toBe('ada')
    expect((await people.findPage('desk', 7)).entries).toMatchObject([{ name: 'ada' }])
  },
)
