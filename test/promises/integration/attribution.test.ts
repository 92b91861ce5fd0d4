/** A write says who has made it, and why. */
import { readFileSync, writeFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { Cipherlog, type Attribution } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { verifyDisclosure } from '@cipherlog/verify'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { backfill, open } from '../../../packages/app/src/index.ts'
import { allOf } from '../../../packages/client/src/fixtures/many-values.fixture.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'

const folder = await mkdtemp(join(tmpdir(), 'cipherlog-attribution-'))
const directory = join(folder, 'cluster')
const about = ({ name }: { name: string }) => name
const columns = {
  author: { type: 'text', of: 'by' },
  why: { type: 'text', of: 'reason' },
  service: { type: 'text', of: 'writer' },
} as const
const schema = {
  namespaces: {
    patients: { machine: 'kv', attributed: true, subject: about, columns, indexes: { ward: { fields: ['ward'] } } },
    scans: { machine: 'files', attributed: true, subject: about },
    events: { machine: 'log', attributed: true },
    notes: { machine: 'kv' },
  },
} as const

const connect = () => open(schema, { local: directory, onWarning: () => undefined })
let app: Awaited<ReturnType<typeof connect>>
beforeAll(async () => void (app = await connect()))
afterAll(async () => {
  await app.close()
  await cipherlog('down')
  await rm(folder, { recursive: true, force: true, maxRetries: 10 })
})

async function cipherlog(...words: string[]) {
  const io = testIo({})
  return { code: await run(['--dir', directory, ...words], io), out: io.out(), err: io.err() }
}

const said = ({ by, reason }: Attribution = {}) => [by, reason]
const historyOf = async (namespace: 'patients' | 'notes', name: string) =>
  (await allOf(app.kv(namespace).history(name))).map(said).toReversed()
const bytes = Uint8Array.of(1, 2, 3)

test('each kind of write returns its own fields, and none inherits any', async () => {
  const notes = app.kv('notes', { partition: 'p' })
  const first = await notes.put('a', 1, { by: 'put', reason: 'new' })
  await notes.update('a', () => 2, { by: 'update' })
  await notes.update('a', () => 3)
  await app.atomic([notes.toPut('a', 4, { reason: 'atomic' })])
  await app.transaction((tx) => tx.put(notes, 'a', 5, { reason: 'own' }), { by: 'transaction', reason: 'shared' })
  await notes.delete('a', { by: 'delete' })
  const expected = [
    ['put', 'new'],
    ['update', undefined],
    [undefined, undefined],
    [undefined, 'atomic'],
    ['transaction', 'own'],
    ['delete', undefined],
  ]
  const versions = (await allOf(notes.history('a'))).toReversed()
  expect(versions.map(said)).toEqual(expected)
  const changes = []
  for await (const change of notes.changes()) if (changes.push(change) === expected.length) break
  expect(changes.map(said)).toEqual(expected)

  const facts = {
    by: 'put',
    reason: 'new',
    writer: { label: 'me' },
    logTime: (await first.receipt()).leafRecord.logTime,
  }
  const disclosure = await app.disclose(first.position)
  const disclosed = verifyDisclosure({ disclosure, trustPolicy: app.trustPolicy })
  for (const each of [versions[0], changes[0], await notes.get('a', { at: first.position }), disclosed])
    expect(each).toMatchObject(facts)

  await app.log('events').append(1, { by: 'append', tags: { kind: 'x' } })
  await app.transaction((tx) => tx.append(app.log('events'), 2), { by: 'transaction' })
  expect((await app.log('events').read()).entries).toMatchObject([
    { by: 'append', tags: { kind: 'x' } },
    { by: 'transaction' },
  ])
})

test('an attributed namespace takes no kind of write without by, and nothing is sent', async () => {
  const [patients, reason] = [app.kv('patients'), 'no author']
  const { length } = (await app.read({ limit: 1000 })).entries
  for (const write of [
    () => patients.put('a', {}, { reason }),
    () => patients.update('a', () => ({})),
    () => patients.delete('a'),
    () => app.atomic([app.kv('patients', { partition: 'p' }).toPut('a', {})]),
    () => app.transaction((tx) => tx.put(patients, 'a', {}), { reason }),
    () => app.transaction((tx) => tx.append(app.log('events'), 1)),
    () => app.log('events').append(1),
    () => app.files('scans').put('a', bytes),
    () => app.files('scans').delete('a'),
    () => app.undo('patients', { since: 0, until: 1, dryRun: true }),
  ])
    await expect(Promise.try(write as () => unknown), String(write)).rejects.toMatchObject({
      code: 'ERR_POLICY_UNATTRIBUTED',
    })
  for (const by of ['', ' ', '\t\u00a0\u200b', 'é'.repeat(513)])
    await expect(patients.put('a', {}, { by })).rejects.toThrow(RangeError)
  expect((await app.read({ limit: 1000 })).entries).toHaveLength(length)
})

test('after an erasure nothing that opens has the reason, also among index entries and the records of uploads', async () => {
  const options = { by: 'staff-7', reason: 'ada has withdrawn' }
  await app.transaction((tx) => tx.put(app.kv('patients'), 'ada', { ward: 3 }), options)
  await app.kv('patients').update('ada', () => ({ ward: 4 }), options)
  expect(await allOf(app.kv('patients').find('ward', 4))).toMatchObject([options])
  await app.kv('patients').delete('ada', options)
  await app.files('scans').put('ada', bytes, options)
  expect(await app.files('scans').get('ada')).toMatchObject({ ...options, writer: { label: 'me' } })
  await app.files('scans').delete('ada', options)
  const withReason = async () => {
    const pages = app.view.current.registry.namespaces().map(({ name }) => app.read({ namespace: name, limit: 1000 }))
    return (await Promise.all(pages))
      .flatMap(({ entries }) => entries)
      .filter(({ reason }) => reason === options.reason)
  }
  expect(await withReason()).toHaveLength(5)
  await app.eraseSubject('ada')
  expect(await withReason()).toEqual([])
})

test('columns show the facts of the newest write, and an undo and a backfill give their own', async () => {
  const patients = app.kv('patients')
  await patients.put('bob', { ward: 1 }, { by: 'staff-1', reason: 'admitted' })
  await using view = await app.sql()
  const rows = () => view.query("select author, why, service from patients where name = 'bob'")
  expect(await rows()).toEqual([{ author: 'staff-1', why: 'admitted', service: 'me' }])
  await expect.poll(() => Date.now()).toBeGreaterThan((await patients.get('bob'))!.logTime)
  await patients.put('bob', { ward: 2 }, { by: 'staff-2' })
  expect(await rows()).toEqual([{ author: 'staff-2', why: null, service: 'me' }])
  const since = (await patients.get('bob'))!.logTime
  await app.undo('patients', { since, until: since + 1, by: 'staff-3' })
  const filled = { ...schema.namespaces.patients, backfill: (value: unknown) => ({ ...(value as object), bed: 1 }) }
  await backfill(app, { namespaces: { patients: filled } }, 'patients')
  expect((await historyOf('patients', 'bob')).slice(2)).toEqual([
    ['staff-3', undefined],
    ['backfill', 'new form'],
  ])
})

test('history names a revoked writer', async () => {
  const operator = new Operator(app, { onWarning: () => undefined })
  const grants = [{ namespaces: 'notes', operations: ['envelope', 'put'] }]
  const { client, secretKey } = await operator.addClient({ label: 'lyon', grants })
  const { keyring, trustPolicy, replicas } = app
  const lyon = await Cipherlog.connect({
    endpoints: replicas.endpoints,
    trustPolicy,
    keyring,
    identity: { client, secretKey },
  })
  onTestFinished(() => lyon.close())
  await lyon.kv('notes').put('theft', 1, { by: 'staff-7' })
  await operator.removeClient(client, 'stolen')
  expect(await allOf(app.kv('notes').history('theft'))).toMatchObject([
    { by: 'staff-7', writer: { label: 'lyon', revoked: { reason: 'stolen' } } },
  ])
  expect((await cipherlog('history', 'notes', 'theft')).out).toMatch(
    / {2}[0-9a-f]{8} "lyon" \(revoked: "stolen"\) {2}1 /,
  )
})

test("a transaction's reason does not go to a write of another person", async () => {
  const notes = app.kv('notes')
  for (const [shared, own] of [
    ['ada', 'bob'],
    ['ada', 'ada'],
    [undefined, 'bob'],
  ])
    await app.transaction((tx) => tx.put(notes, 'shared', 1, { by: own }), { by: shared, reason: 'why' })
  expect(await historyOf('notes', 'shared')).toEqual([
    ['bob', undefined],
    ['ada', 'why'],
    ['bob', 'why'],
  ])
})

test('the command takes both options, shows them, and exports and audits such records', async () => {
  const options = ['--by', 'staff-9', '--reason', 'line\nfeed']
  const [rows, file, exported] = ['rows.csv', 'schema.mjs', 'events.jsonl'].map((name) => join(folder, name)) as [
    string,
    string,
    string,
  ]
  writeFileSync(rows, 'id,n\nc,1\n')
  writeFileSync(file, "export default { namespaces: { notes: { machine: 'kv', attributed: true } } }")
  const importing = ['import', 'notes', rows, '--name-field', 'id', '--schema', file]
  expect(await cipherlog(...importing)).toMatchObject({ code: 2, err: expect.stringContaining('Give --by') })
  for (const words of [
    ['put', 'notes', 'c', '1'],
    importing,
    ['delete', 'notes', 'c'],
    ['append', 'events', '3'],
    ['append', 'events', '--lines', rows],
    ['files', 'put', 'scans', 'c', rows, '--subject', 'c'],
  ])
    expect(await cipherlog(...words, ...options)).toMatchObject({ code: 0 })
  expect(await historyOf('notes', 'c')).toEqual(Array(3).fill(['staff-9', 'line\nfeed']))
  expect((await app.files('scans').get('c'))?.by).toBe('staff-9')
  const shown = /\(by "staff-9", reason "line\\+nfeed"\)$/gm
  expect((await cipherlog('history', 'notes', 'c')).out.match(shown)).toHaveLength(3)
  expect((await cipherlog('log', '--namespace', 'events')).out.match(shown)).toHaveLength(3)
  const query = await cipherlog(
    'sql',
    'select who from events',
    '--namespace',
    'events',
    '--column',
    'events.who=text:@by',
  )
  expect(query).toMatchObject({ code: 0, out: expect.stringContaining('staff-9') })
  const saidInExport = String.raw`"cipherlog.by":"staff-9","cipherlog.reason":"line\nfeed"`
  const plain = join(folder, 'plain.jsonl')
  await cipherlog('put', 'notes', 'd', '1', ...options)
  expect((await cipherlog('export', 'notes')).out).toContain(saidInExport)
  await cipherlog('export', 'events', '--out', plain)
  expect(readFileSync(plain, 'utf8')).toContain(saidInExport)
  await cipherlog('namespaces', 'create', 'copies', '--machine', 'log')
  expect(await cipherlog('import', 'copies', plain)).toMatchObject({ code: 0 })
  expect((await cipherlog('export', 'copies')).out).not.toContain('staff-9')
  expect(await cipherlog('export', 'events', '--self-contained', '--out', exported)).toMatchObject({
    code: 0,
  })
  const policy = ['--policy', join(directory, 'trust-policy.cbor')]
  expect(await cipherlog('audit', 'export', exported, ...policy, '--events-only')).toMatchObject({ code: 0 })
})
