/** Correct programs that an overeager refusal, or a default that guesses, would break. */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { run } from '@cipherlog/cli'
import { Cipherlog, Keyring, verifyReceipt, type CommandFacts, type Done, type Value } from '@cipherlog/client'
import { createCopy, set, type MergingSet } from '@cipherlog/merging'
import { acceptInvitation, encodeSecret, Operator, requestToJoin } from '@cipherlog/operator'
import { errorCode } from '@cipherlog/core'
import type { Grant } from '@cipherlog/format'
import { afterAll, expect, onTestFinished, test } from 'vitest'
import { z } from 'zod'
import { open } from '../../../packages/app/src/index.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'

const folder = await mkdtemp(join(tmpdir(), 'cipherlog-right-'))
const options = { local: join(folder, '.cipherlog'), onWarning() {} }
const [kv, log] = [{ machine: 'kv' }, { machine: 'log' }] as const
const namespaces = {
  plain: kv,
  offsets: kv,
  users: kv,
  mixed: kv,
  both: kv,
  scans: { machine: 'files' },
  mails: log,
  hall: log,
  orders: { ...kv, subject: ({ value }: { value: unknown }) => `customer/${(value as { customer: string }).customer}` },
  carts: {
    ...kv,
    partitioned: true,
    subject: ({ partition }: { partition: string | undefined }) => partition!,
    expiresIn: '30d',
  },
} as const
const app = await open({ namespaces }, options)
const [plain, orders] = [app.kv('plain'), app.kv('orders')]

afterAll(async () => {
  await app.close()
  await run(['down'], testIo({ CIPHERLOG_DIR: options.local }))
  await rm(folder, { recursive: true })
})

function closing<T extends { close(): Promise<unknown> }>(opened: T): T {
  onTestFinished(async () => void (await opened.close()))
  return opened
}

async function invite(label: string, grant: Pick<Grant, 'namespaces' | 'operations'>): Promise<Cipherlog> {
  const keyring = new Keyring()
  const operator = new Operator(app, { onWarning() {} })
  const { invitation } = await operator.invite(await requestToJoin(keyring, app.cluster), { label, grants: [grant] })
  const { endpoints, trustPolicy } = await acceptInvitation(keyring, invitation!)
  return closing(await Cipherlog.fromSecret(encodeSecret({ endpoints, trustPolicy, keyring })))
}

test('null removes a subject and an expiry', async () => {
  await plain.put('plan', 'trial', { subject: 'ada', expiresIn: '14d' })
  await plain.put('plan', 'paid', { subject: null, expiresAt: null })
  await app.eraseSubject('ada')
  const read = await plain.get('plan')
  expect([read?.value, read?.expiresAt]).toEqual(['paid', undefined])
})

test('a plain put may be refused, but its value never goes with the one that it replaces', async () => {
  await plain.put('room-7', 'trial of Fay', { subject: 'fay', expiresIn: '14d' })
  const refusal = await plain.put('room-7', 'bought by Gil').then(() => undefined, errorCode)
  await app.eraseSubject('fay')
  const read = await plain.get('room-7')
  expect([
    [undefined, 'bought by Gil', undefined],
    ['ERR_REJECTED_OMITTED', undefined, undefined],
  ]).toContainEqual([refusal, read?.value, read?.expiresAt])
})

test('an update keeps a subject that was chosen against the schema', async () => {
  await orders.put('gift', { customer: 'hal' }, { subject: 'giver' })
  await orders.update('gift', () => ({ customer: 'ivy' }))
  await app.eraseSubject('customer/ivy')
  expect((await orders.get('gift'))?.value).toEqual({ customer: 'ivy' })
})

test('a customer may be called undefined', async () => {
  await orders.put('odd', { customer: 'undefined' })
  expect((await orders.get('odd'))?.value).toEqual({ customer: 'undefined' })
})

test('a person can sign up again at once', async () => {
  await app.eraseSubject('jo')
  await plain.put('jo', 'again', { subject: 'jo' })
  expect((await plain.get('jo'))?.value).toBe('again')
})

test("a tenant's query never shows a table without partitions unasked", async () => {
  await app.kv('users').put('of-globex', { name: 'Kim' })
  const db = closing(await app.sql(['users']))
  await expect(db.query('select name from users', [], { partition: 'acme' })).rejects.toThrow('shared')
})

test('a new rule may test the version, although no older command reaches that test', async () => {
  const machine = (version: number) => ({
    version,
    initial: () => ({ sold: 0 }),
    apply: (hall: { sold: number }, _: Value, facts: CommandFacts) =>
      hall.sold >= 100 && facts.version >= 2 ? 'closed' : ++hall.sold,
  })
  await closing(await app.log('hall').replicate(machine(1))).propose('ticket')
  expect(await closing(await app.log('hall').replicate(machine(2))).propose('ticket')).toBe(2)
})

test('the erasure of a value leaves the file of that name', async () => {
  const bare = closing(await Cipherlog.open(options.local))
  await bare.files('both').put('lease', Uint8Array.of(1))
  await bare.kv('both').erase('lease')
  expect((await bare.files('both').get('lease'))?.size).toBe(1)
})

test('a put after a deletion inherits nothing', async () => {
  await plain.put('seat', 1, { subject: 'bob', expiresIn: '1h' })
  await plain.delete('seat')
  await plain.put('seat', 2)
  const read = await plain.get('seat')
  expect([read?.value, read?.subjectId, read?.expiresAt]).toEqual([2, undefined, undefined])
})

test('a put starts a declared lifetime again', async () => {
  const cart = app.kv('carts', { partition: 'cy' })
  await cart.put('lamp', 1, { expiresIn: '1h' })
  const first = (await cart.get('lamp'))!.expiresAt!
  await cart.put('lamp', 2)
  expect((await cart.get('lamp'))!.expiresAt).toBeGreaterThan(first + 86_400_000)
})

test('a client that may only write can overwrite its value', async () => {
  const sensor = await invite('sensor', { namespaces: 'plain', operations: ['put', 'envelope'] })
  for (const degrees of [20, 21]) await sensor.kv('plain').put('room', degrees)
  expect((await plain.get('room'))?.value).toBe(21)
})

test('a log has events with and without a subject, a consumer passes the erased ones, and a monitor needs no key', async () => {
  await app.log('mails').append('first', { subject: 'dora' })
  await app.log('mails').append('second')
  await app.eraseSubject('dora')
  const range = { namespace: 'mails', offsets: 'offsets' } as const
  async function appendsOf(entries: AsyncIterable<{ op: string; value?: unknown }>): Promise<unknown[]> {
    const values = []
    for await (const { op, value } of entries) if (op === 'append' && values.push(value) === 2) break
    return values
  }
  expect(await appendsOf(app.consume('mailer', range))).toEqual([undefined, 'second'])
  const monitor = await invite('monitor', { namespaces: 'offsets', operations: ['read', 'put', 'envelope'] })
  expect(await appendsOf(monitor.consume('monitor', { ...range, skipUnreadable: true }))).toEqual([
    undefined,
    undefined,
  ])
})

test("one writer's partition or odd text stops no query", async () => {
  await app.kv('mixed').put('r1', { due: '2027-01-15', zip: '01234' })
  await app.kv('mixed', { partition: 'stray' }).put('r2', { due: 'soon', zip: 'none' })
  const db = closing(await app.sql(['mixed']))
  const namesOf = async (condition: string, parameters: string[] = []) =>
    (await db.query(`select name from mixed where ${condition} order by name`, parameters)).map((row) => row['name'])
  expect(await namesOf('true')).toEqual(['r1', 'r2'])
  expect(await namesOf(`name = ? or date(value->>'due') = ?`, ['r1', 'r1'])).toEqual(['r1'])
  expect(await namesOf(`date(value->>'due') is null`)).toEqual(['r2'])
  expect(await namesOf(`value->>'zip' = '01234' and time > 0`)).toEqual(['r1'])
})

test('an older release can update a newer record', async () => {
  await app.kv('users').put('eve', { name: 'Eve', nickname: 'E' })
  const users = { ...kv, value: z.object({ name: z.string() }) }
  const older = closing(await open({ namespaces: { users } }, options)).kv('users')
  await older.update('eve', (user) => ({ ...user, name: 'Eva' }))
  const { value, position } = (await older.get('eve'))!
  await older.put('eve', { ...value, name: 'Evi' }, { ifPosition: position })
  expect((await older.get('eve'))?.value).toEqual({ name: 'Evi', nickname: 'E' })
})

test('a rejection in the same bundle does not spoil a receipt, and can be proven', async () => {
  await plain.put('taken', 1)
  const [done] = await Promise.all([
    plain.put('free', 1, { ifAbsent: true }),
    expect(plain.put('taken', 2, { ifAbsent: true })).rejects.toMatchObject({ code: 'ERR_REJECTED_CHANGED' }),
  ])
  const verdictOf = async (write: Pick<Done, 'receipt' | 'command'>, demands = {}) => {
    const { bytes, bundle } = await write.receipt()
    return verifyReceipt({ receipt: bytes, bundle, command: write.command, trustPolicy: app.trustPolicy, ...demands })
      .verdict
  }
  const rejected = (await app.read({ namespace: 'plain' })).entries.find(
    ({ verdictName }) => verdictName === 'changed',
  )!
  expect([await verdictOf(done), await verdictOf(rejected, { requireApplied: false })]).toEqual([0, rejected.verdict])
})

test('a position of another namespace bounds a read, and since may be 0', async () => {
  await app.log('mails').append('before')
  const { position } = await plain.put('mark', 1)
  await app.log('mails').append('after')
  const valuesOf = async (range: object) =>
    (await app.read({ namespace: 'mails', ...range })).entries.map(({ value }) => value)
  expect(await valuesOf({ after: position })).toEqual(['after'])
  expect(await valuesOf({ since: 0 })).toContain('before')
})

test('a copy that was never synced is stored after a restart', async () => {
  const offline = createCopy(set)
  offline.change((list, writer) => set.add(list, writer, 'tea'))
  const restarted = createCopy(set, JSON.parse(JSON.stringify(offline.state)) as MergingSet)
  expect(set.values(await restarted.sync(plain as never, 'list'))).toEqual(['tea'])
})

test('an erasure can be repeated, and an empty file stored', async () => {
  for (const _ of [1, 2]) await Promise.all([app.eraseSubject('nobody'), plain.erase('nothing')])
  expect((await app.files('scans').put('empty', Readable.from([]))).size).toBe(0)
})
