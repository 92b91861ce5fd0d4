/** An undo restores all names, or changes nothing and says why. */
import { toHex } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import { expect, onTestFinished, test } from 'vitest'
import { endLocksBeforeReads } from '../../../../packages/client/src/fixtures/test-bank.fixture.ts'
import { everything, testWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { Keyring } from '../../../../packages/client/src/keys/keyring.ts'
import type { Value } from '../../../../packages/value/src/content.ts'
import { Operator } from '../../../../packages/operator/src/operator.ts'
import type { UndoOptions } from '../../../../packages/client/src/undo/options.ts'

async function started({ isUnique = false } = {}) {
  const world = await testWorld()
  const log = await world.connect()
  onTestFinished(() => log.close())
  const indexing = new Operator(log, { signers: [world.testLog.genesis.operator] })
  if (isUnique) await indexing.createIndex('orders', 'mail', { fields: ['mail'], unique: true, lockOutWriters: true })
  const { clock } = world.testLog
  const now = () => (clock.time += 1000) - 500
  const state = async () => {
    const found: Record<string, Value> = {}
    for await (const { partition, name, value } of log.kv('orders').list({ allPartitions: true }))
      found[partition === undefined ? name : `${partition}/${name}`] = value
    return found
  }
  /** Runs a mistake, and returns its undo. */
  const mistake = async (work: () => Promise<unknown>) => {
    const since = now()
    await work()
    const until = now()
    return (options: Partial<UndoOptions> = {}) => log.undo('orders', { since, until, ...options })
  }
  const orders = log.kv('orders')
  /** Gives the names 0, 1, … these addresses. */
  const mail = (all: Iterable<string>) =>
    log.transaction((tx) => [...all].forEach((each, i) => tx.put(orders, String(i), { mail: each })))
  /** Spreads the names over two groups. @returns the function that lets them apply their parts of transactions. */
  const split = async () => {
    const { testLog, operator } = world
    await operator.enableGroups()
    await testLog.groups[0]!.split(routingKeyOf('orders', Uint8Array.of(1, 128)))
    await testLog.groups[0]!.record()
    return endLocksBeforeReads(testLog)
  }
  return { ...world, log, orders, clock, state, mistake, mail, split }
}

const refusedFor = (...reasons: string[]) => ({
  code: 'ERR_UNDO_REFUSED',
  details: { names: reasons.map((reason) => ({ reason })) },
})

test('names get their values, subjects and expiries back, in all partitions and across a new name key', async () => {
  const { log, operator, orders, state, mistake } = await started()
  const acme = log.kv('orders', { partition: 'acme' })
  await orders.put('ruined', { due: new Date(5) }, { subject: 'ada', expiresIn: '30d' })
  for (const kv of [orders, acme]) for (const name of ['deleted', 'plain']) await kv.put(name, 1)
  const [before, ruined] = [await state(), (await orders.get('ruined'))!]
  const undo = await mistake(async () => {
    await orders.put('ruined', 0, { subject: null, expiresAt: null })
    await operator.replaceNameKey()
    await log.view.refresh()
    for (const name of ['ruined', 'added']) await orders.put(name, 2)
    await acme.put('plain', 0, { subject: 'bob', expiresIn: '1d' })
    await orders.delete('deleted')
  })
  const [bad, steps] = [await state(), new Set<string>()]
  expect((await undo({ dryRun: true, partition: 'acme' })).changes).toEqual([
    { name: 'plain', partition: 'acme', action: 'restore' },
  ])
  await expect(undo({ onPlan: () => Promise.reject(new Error('no')) })).rejects.toThrow('no')
  expect(await state()).toEqual(bad)

  expect((await undo({ onProgress: ({ step }) => steps.add(step) })).changes).toHaveLength(4)
  expect([...steps]).toEqual(['writes', 'values', 'check', 'write'])
  expect(await state()).toEqual(before)
  expect(await orders.get('ruined')).toMatchObject({ subjectId: ruined.subjectId, expiresAt: ruined.expiresAt })
  expect(await acme.get('plain')).not.toHaveProperty('expiresAt')
  expect(await undo()).toEqual({ changes: [], unchanged: 4, left: [] })
  // Neither the earlier subject nor the present one was dropped.
  for (const subject of ['ada', 'bob']) await log.eraseSubject(subject)
  expect([await orders.get('ruined'), await acme.get('plain')]).toEqual([undefined, undefined])
})

test.for(['one log', 'groups'])('files refuse an undo, which can leave and list them (%s)', async (logs) => {
  const { log, orders, mistake, split } = await started()
  if (logs === 'groups') await split()
  const [scans, ofAcme] = [log.files('orders'), log.files('orders', { partition: 'acme' })]
  await ofAcme.put('deleted', Uint8Array.of(1))
  const ofFilesOnly = await mistake(() => scans.put('scan', Uint8Array.of(1)))
  await expect(ofFilesOnly()).rejects.toMatchObject(refusedFor('file'))

  const undo = await mistake(async () => {
    await orders.put('added', 1)
    await scans.put('scan', new Uint8Array(600_000))
    await ofAcme.delete('deleted')
  })
  await expect(undo()).rejects.toMatchObject(refusedFor('file', 'file'))
  await expect(undo({ partition: 'acme' })).rejects.toThrow('"deleted" in "acme" is a file')
  const { changes, left } = await undo({ skipFiles: true })
  expect(changes).toEqual([{ name: 'added', action: 'delete' }])
  expect(left.map(({ partition, name }) => [partition, name]).sort()).toEqual([
    [undefined, 'scan'],
    ['acme', 'deleted'],
  ])
  expect((await scans.get('scan'))?.size).toBe(600_000)
})

test('a value that had no subject on purpose comes back so, and one that merely lacked it does not', async () => {
  const { orders, mistake } = await started()
  await orders.put('chosen', 1, { subject: null })
  await orders.put('lacking', 1)
  const undo = await mistake(() => Promise.all(['chosen', 'lacking'].map((name) => orders.put(name, 0))))
  await undo()
  expect(await orders.get('chosen')).toMatchObject({ value: 1, withoutSubject: true })
  expect(await orders.get('lacking')).not.toHaveProperty('withoutSubject')
})

test("a value that had no subject on purpose does not keep the mistake's subject, whose erasure would destroy it", async () => {
  const { log, orders, mistake } = await started()
  await orders.put('firm', 1, { subject: null })
  const undo = await mistake(() => orders.put('firm', 0, { subject: 'ada' }))
  await undo()
  await log.eraseSubject('ada')
  expect(await orders.get('firm')).toMatchObject({ value: 1, withoutSubject: true })
})

test("a person's value comes back although the subject to whom the mistake gave it is erased", async () => {
  const { log, orders, state, mistake } = await started()
  await orders.put('order', 1, { subject: 'cy' })
  await orders.put('firm', 1, { subject: null })
  const undo = await mistake(() =>
    Promise.all(['order', 'firm'].map((name) => orders.put(name, 0, { subject: 'ada' }))),
  )
  await log.eraseSubject('ada')
  expect((await undo()).left).toEqual([])
  expect(await state()).toEqual({ order: 1, firm: 1 })
  await log.eraseSubject('cy')
  expect(await state()).toEqual({ firm: 1 })
})

test('no erased or expired value comes back', async () => {
  const { log, orders, clock, state, mistake } = await started()
  await orders.put('expired', 1, { expiresIn: '1m' })
  await orders.put('old subject', 1, { subject: 'ada' })
  for (const name of ['new subject', 'brief']) await orders.put(name, 1)
  const undo = await mistake(async () => {
    for (const name of ['expired', 'old subject']) await orders.put(name, 0, { subject: null, expiresAt: null })
    await orders.put('new subject', 0, { subject: 'ada' })
    await orders.put('brief', 0, { expiresIn: '1m' })
  })
  await log.eraseSubject('ada')
  clock.time += 61_000
  await log.log('audit').append('time has passed')
  expect((await undo()).left).toMatchObject([{ reason: 'erased' }])
  expect(await state()).toEqual({ brief: 1 })
})

test.each(['before', 'after'])('an erasure %s the last check of a write brings nothing back', async (when) => {
  const { testLog, connect, orders, state, mistake } = await started()
  await orders.put('a', 1, { subject: 'ada' })
  const undo = await mistake(() => orders.put('a', 0, { subject: null }))
  const erase = async () => (await connect()).eraseSubject('ada')
  const { intercept } = testLog
  const eraseAtProposal = (): void => {
    testLog.intercept = async (call, answer) => {
      if (call.method !== 'propose') return answer()
      testLog.intercept = intercept
      await erase()
      return answer()
    }
  }
  await expect(undo({ onPlan: when === 'before' ? erase : eraseAtProposal })).rejects.toThrow(
    when === 'before' ? 'erased meanwhile' : 'repeat that erasure',
  )
  expect(await state()).toEqual(when === 'before' ? { a: 0 } : {})
  await undo()
  expect(await state()).toEqual({})
})

test.each([false, true])('a later write is overwritten only on request (index: %s)', async (isUnique) => {
  const { orders, state, mistake } = await started({ isUnique })
  const putAll = (value: number) => Promise.all([...'abc'].map((name) => orders.put(name, value)))
  await putAll(1)
  const undo = await mistake(() => putAll(0))
  await orders.put('a', 2)
  await orders.delete('b')
  await expect(undo()).rejects.toMatchObject(refusedFor('later', 'later'))
  await expect(undo({ later: 'keep', onPlan: () => orders.put('c', 0) })).rejects.toThrow('written or erased meanwhile')
  expect(await state()).toEqual({ a: 2, c: 0 })
  expect((await undo({ later: 'keep' })).left).toHaveLength(3)
  await undo({ later: 'overwrite' })
  expect(await state()).toEqual({ a: 1, b: 1, c: 1 })
})

test.each(['put', 'delete'])('a value that was put back after an erasure survives the undo of a %s', async (op) => {
  const { log, orders, state, mistake } = await started()
  await orders.put('a', 1, { subject: 'ada' })
  const undo = await mistake(async () => {
    await (op === 'put' ? orders.put('a', 0, { subject: 'ada' }) : orders.delete('a'))
    await log.eraseSubject('ada')
  })
  await orders.put('a', 1, { subject: 'ada' })
  for (const options of [{}, { later: 'overwrite' } as const])
    expect(await undo(options)).toMatchObject({ changes: [], left: [{ name: 'a', reason: 'erased' }] })
  expect(await state()).toEqual({ a: 1 })
})

test('the writes of another client in the period stay, and a period without writes is an error', async () => {
  const { operator, keyring, identity, connect, orders, state, mistake } = await started()
  const other = await operator.addClient({ grants: [everything], keyring: new Keyring() })
  const shop = (await connect({ keyring, identity: other })).kv('orders')
  await expect((await mistake(() => Promise.resolve()))()).rejects.toMatchObject({ code: 'ERR_NOT_FOUND' })
  const undo = await mistake(async () => {
    for (const name of ['before', 'alone']) await shop.put(name, 'shop')
    for (const name of ['before', 'after']) await orders.put(name, 0)
    await shop.put('after', 'shop')
  })
  await expect(undo()).rejects.toThrow(`${toHex(other.client)} (3 writes)`)
  const clients = [toHex(identity.client)]
  await expect(undo({ clients })).rejects.toMatchObject(refusedFor('later'))
  await undo({ clients, later: 'keep' })
  expect(await state()).toEqual({ before: 'shop', alone: 'shop', after: 'shop' })
})

test.each([false, true])('moved and swapped unique values return (groups: %s)', async (hasGroups) => {
  const { log, state, mistake, mail, split } = await started({ isUnique: true })
  await mail('abcdefgh')
  const before = await state()
  const endLocks = hasGroups ? await split() : undefined
  const undo = await mistake(() => mail('xybedghfa').then(() => endLocks?.()))
  await undo()
  await endLocks?.()
  expect(await state()).toEqual(before)
  expect(await log.kv('orders').findOne('mail', 'a')).toMatchObject({ name: '0' })
})

test('a transaction is undone whole, although a group has applied its part after the period', async () => {
  const { testLog, state, mistake, mail, split } = await started()
  const endLocks = await split()
  const undo = await mistake(() => mail('abcdefghijklmnopqrstuvwx').then(() => endLocks([testLog.groups.at(-1)!])))
  await endLocks()
  expect((await undo()).changes).toHaveLength(24)
  expect(await state()).toEqual({})
})

test('a unique value that another record has taken since refuses the whole undo', async () => {
  const { orders, state, mistake, mail } = await started({ isUnique: true })
  await mail('ab')
  const undo = await mistake(() => mail('xy'))
  await orders.put('new', { mail: 'b' })
  const bad = await state()
  await expect(undo()).rejects.toThrow('"1" would have the value of "new" in the unique index mail')
  expect(await state()).toEqual(bad)
})

test('a long shift continues after an interruption, and a circle that fits no transaction changes nothing', async () => {
  const { orders, state, mistake } = await started({ isUnique: true })
  // Each name needs 31 commands, so a transaction takes four of them, and at most eight.
  const put = (name: number, first: number) =>
    orders.put(String(name), { mail: Array.from({ length: 30 }, (_, i) => `${first} ${i}`) })
  const shift = async () => {
    for (let name = 8; name >= 0; name--) await put(name, name + 1)
  }
  for (let name = 0; name < 9; name++) await put(name, name)
  const [before, undo, stop] = [await state(), await mistake(shift), new AbortController()]
  const onProgress: UndoOptions['onProgress'] = ({ step }) => void (step === 'write' && stop.abort())
  await expect(undo({ signal: stop.signal, onProgress })).rejects.toMatchObject({ code: 'ERR_ABORTED' })
  expect(await undo()).toMatchObject({ unchanged: 4 })
  expect(await state()).toEqual(before)

  const undoCircle = await mistake(() => shift().then(() => put(8, 0)))
  await expect(undoCircle()).rejects.toThrow('one of 9 names that have exchanged unique values')
})

test('a missing grant and a namespace without deletion change nothing', async () => {
  const { operator, keyset, identity, log, orders, clock, state, mistake } = await started()
  await operator.createNamespace({ name: 'final', machine: 'kv', suite: suites.hpkeXwing, keyset, noDelete: true })
  await orders.put('old', 1)
  const since = clock.now() + 1
  const undo = await mistake(() =>
    Promise.all([orders.put('old', 0), orders.put('added', 0), log.kv('final').put('a', 0)]),
  )
  await expect(log.undo('final', { since, until: clock.now() + 1 })).rejects.toMatchObject(refusedFor('no-delete'))
  await operator.setGrants(identity.client, [{ ...everything, operations: ['envelope', 'put'] }])
  await expect(undo()).rejects.toMatchObject({ code: 'ERR_POLICY_GRANT' })
  expect(await state()).toEqual({ old: 0, added: 0 })
})
