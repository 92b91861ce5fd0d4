import { Keyring, type ReplicaStatus } from '@cipherlog/client'
import { keyAges } from '@cipherlog/client/internal'
import { testGenesis } from '@cipherlog/client/test-log'
import { circuits, prover } from '@cipherlog/client/test-prover'
import { testWorld } from '@cipherlog/client/test-world'
import { suites } from '@cipherlog/format'
import { keyEnds } from '@cipherlog/format/key-rules'
import { assembleKeyEvent, operatorSignature } from '@cipherlog/registry'
import { expect, test } from 'vitest'
import { Operator } from './operator.ts'

const day = 86_400_000
const rules5 = async () => testWorld(await testGenesis({ rulesVersion: 5 }))

test('rotateDueKeys() rotates only keys that are due and whose reader is in the keyring', async () => {
  const { operator, keyring, keyset, testLog, connect } = await rules5()
  const other = new Keyring()
  const suite = suites.hpkeXwing
  const { keyset: theirs } = await operator.createKeyset({ suite, readers: [other] })
  const { keyset: free } = await operator.createKeyset({ suite, readers: [keyring] })
  const log = await connect()
  const due = () => operator.rotateDueKeys({ readers: [keyring], graceMs: 0 })
  expect(await due()).toEqual({ rotated: [], left: [], warnings: [] })
  await operator.setKeyRules(keyset, { rotateAfterMs: 90 * day, endAfterMs: 10 * day })
  await operator.setKeyRules(theirs, { rotateAfterMs: 91 * day })
  expect(await keyAges(log)).toMatchObject([
    { keyset, keyEpoch: 1, endsAt: expect.any(Number) as number },
    { keyset: theirs, keyEpoch: 1, endsAt: undefined },
  ])
  testLog.clock.time += 89 * day
  expect(await due()).toEqual({ rotated: [], left: [], warnings: [] })
  testLog.clock.time += 2 * day + 1000
  expect(await due()).toMatchObject({ rotated: [{ keyset, keyEpoch: 2 }], left: [{ keyset: theirs }] })
  expect(await due()).toMatchObject({ rotated: [], left: [{ keyset: theirs }] })
  expect(testLog.ledger.registry.activeEpoch(free)).toBe(1)
  await log.kv('orders').put('a', 1)
  expect((await log.kv('orders').get('a'))?.value).toBe(1)
})

test('a key that is not rotated in time accepts no more writes, and the error says what to do', async () => {
  const { operator, keyring, keyset, testLog, connect } = await rules5()
  const log = await connect()
  await log.log('audit').append('in time')
  await operator.setKeyRules(keyset, { rotateAfterMs: day, endAfterMs: day })
  testLog.clock.time += 2 * day - 1000
  await log.log('audit').append('just in time')
  testLog.clock.time += 1000
  await expect(log.log('audit').append('late')).rejects.toMatchObject({
    code: 'ERR_REJECTED_EPOCH',
    message: expect.stringContaining('rotate') as string,
  })
  await operator.rotateDueKeys({ readers: [keyring], graceMs: 0 })
  await log.log('audit').append('after the rotation')
})

test('a key becomes due, and then ends, according to how much was written under it', async () => {
  const { operator, keyring, keyset, testLog, connect } = await rules5()
  const log = await connect()
  const append = () => log.log('audit').append('entry')
  await append()
  await operator.setKeyRules(keyset, { rotateAfterEntries: 3, endAfterEntries: 1, rotateAfterBytes: 1e6 })
  await append()
  const due = () => operator.rotateDueKeys({ readers: [keyring], graceMs: 0 })
  expect(await keyAges(log)).toMatchObject([{ keyset, entries: 2, isDue: false, hasEnded: false, dueAt: undefined }])
  expect(await due()).toEqual({ rotated: [], left: [], warnings: [] })
  await append()
  expect(await keyAges(log)).toMatchObject([{ entries: 3, isDue: true, hasEnded: false }])
  await append()
  await expect(append()).rejects.toMatchObject({ code: 'ERR_REJECTED_EPOCH' })
  expect(await due()).toMatchObject({ rotated: [{ keyset, keyEpoch: 2 }], left: [] })
  await append()
  expect(await keyAges(log)).toMatchObject([{ keyEpoch: 2, entries: 1, isDue: false }])
  expect(testLog.ledger.registry.activeEpoch(keyset)).toBe(2)
})

test('a false usage count from one replica cannot trigger a rotation', async () => {
  const { operator, keyset, testLog, connect } = await rules5()
  await operator.setKeyRules(keyset, { rotateAfterEntries: 3 })
  const log = await connect()
  testLog.intercept = async ({ endpoint, method }, answer) => {
    const answered = await answer()
    if (method !== 'status' || endpoint !== testLog.endpoints[0]) return answered
    const { keyUses = [], ...status } = answered as ReplicaStatus
    return { ...status, keyUses: keyUses.map((use) => ({ ...use, entries: 1e9, hasEnded: true })) }
  }
  expect(await keyAges(log)).toMatchObject([{ entries: 0, isDue: false, hasEnded: false }])
})

test('readers open nothing with a retired version until the retirement is undone', async () => {
  const { operator, keyring, keyset, connect } = await rules5()
  const log = await connect()
  await log.kv('orders').put('old', 1)
  await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  await log.kv('orders').put('new', 2)
  await operator.retireKeyVersion(keyset, 1, 'retired', { force: true })
  const entries = keyring.entries.filter(({ type }) => type !== 'contentKey')
  const read = async (name: string) =>
    (await (await connect({ keyring: new Keyring(entries) })).kv('orders').get(name))?.value
  await expect(read('old')).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
  expect(await read('new')).toBe(2)
  await operator.retireKeyVersion(keyset, 1, 'decryptOnly')
  expect(await read('old')).toBe(1)
})

test('a version is destroyed once no sum needs it, and its secret leaves the keyring', async () => {
  const { operator, keyring, testLog, connect } = await testWorld(await testGenesis({ rulesVersion: 5, circuits }))
  const { cluster } = testLog.trustPolicy
  const suite = suites.elgamalBjj
  const { keyset } = await operator.createKeyset({ suite, readers: [keyring], recoverable: false })
  await operator.createNamespace({ name: 'revenue', machine: 'counter', suite, keyset, circuit: 'sealed-amount-32' })
  const log = await connect({ prover })
  await log.counter('revenue').add(17n, { cell: 'today' })
  const warnings: string[] = []
  const warned = new Operator(log, {
    signers: [testLog.genesis.operator],
    onWarning: ({ code }) => warnings.push(code),
  })
  const destroy = () => warned.destroyKeyVersion({ keyset, keyEpoch: 1, readers: [keyring] })
  await expect(destroy(), 'in use').rejects.toMatchObject({ code: 'ERR_KEY_NEEDED' })

  await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  await operator.retireKeyVersion(keyset, 1, 'retired', { force: true })
  await expect(destroy()).rejects.toMatchObject({
    code: 'ERR_KEY_NEEDED',
    message: expect.stringContaining('in revenue') as string,
  })
  expect(keyring.keyVersion(cluster, keyset, 1)).toBeDefined()

  await operator.retireKeyVersion(keyset, 1, 'decryptOnly')
  await (await connect({ prover })).rekey(keyset)
  await expect(destroy(), 'not retired').rejects.toMatchObject({ code: 'ERR_REGISTRY_KEY_STATE' })
  await operator.retireKeyVersion(keyset, 1)
  expect(await destroy()).toMatchObject({ number: testLog.ledger.registry.head.number })
  expect([1, 2].map((epoch) => keyring.keyVersion(cluster, keyset, epoch)?.length)).toEqual([undefined, 32])
  expect(await destroy(), 'another reader runs it later').toBeUndefined()
  expect(warnings).toEqual(['amounts-unreadable'])
  expect(await (await connect({ prover })).counter('revenue').read({ cell: 'today' })).toMatchObject({ value: 17n })
})

test('two readers can destroy a version at the same time, and both lose its secret', async () => {
  const { operator, keyring, testLog } = await rules5()
  const readers = [keyring, new Keyring()]
  const { keyset } = await operator.createKeyset({ suite: suites.hpkeXwing, readers, recoverable: false })
  await operator.rotateKey({ keyset, readers, graceMs: 0 })
  await operator.retireKeyVersion(keyset, 1)
  const haveSecret = () => readers.map((each) => each.keyVersion(testLog.trustPolicy.cluster, keyset, 1) !== undefined)
  expect(haveSecret()).toEqual([true, true])
  const events = await Promise.all(
    readers.map((each) => operator.destroyKeyVersion({ keyset, keyEpoch: 1, readers: [each] })),
  )
  expect(events.filter((event) => event !== undefined)).toHaveLength(1)
  expect(haveSecret()).toEqual([false, false])
})

test('a version can be retired by a handle that has not yet seen its successor', async () => {
  const { operator, keyring, keyset, testLog, connect } = await rules5()
  const late = new Operator(await connect(), { signers: [testLog.genesis.operator] })
  await expect(late.retireKeyVersion(keyset, 1)).rejects.toMatchObject({ code: 'ERR_REGISTRY_KEY_STATE' })
  await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  expect((await late.retireKeyVersion(keyset, 1)).number).toBe(testLog.ledger.registry.head.number)
})

test('a signed event can be sent by a handle that has not yet seen the event before it', async () => {
  const { operator, keyring, keyset, testLog, connect } = await rules5()
  const late = new Operator(await connect(), { signers: [] })
  await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  const bytes = await operator.build({ type: 'endKeyVersion', keyset, keyEpoch: 1, to: keyEnds.retired })
  const signed = assembleKeyEvent(bytes, [operatorSignature(bytes, testLog.genesis.operator)])
  expect((await late.propose(signed)).number).toBe(testLog.ledger.registry.head.number)
})
