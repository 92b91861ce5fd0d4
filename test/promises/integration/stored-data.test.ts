/** The rules of a schema on a real node: what erasures then reach, the check of stored data, the backfill, and the two phases. */
import { execFileSync } from 'node:child_process'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { run } from '@cipherlog/cli'
import { Cipherlog, Keyring, type Value, type Warning } from '@cipherlog/client'
import { encodeSecret } from '@cipherlog/operator'
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from 'vitest'
import { z } from 'zod'
import {
  applySchema,
  backfill,
  checkData,
  defineSchema,
  open,
  planSchema,
  type App,
  type ApplyOptions,
  type DataReport,
  type Schema,
} from '../../../packages/app/src/index.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { passphrase, startProcesses, type ProcessCluster } from '../../integration/processes.ts'

const commandPath = join(import.meta.dirname, '../../../packages/cli/bin/cipherlog.js')
let cluster: ProcessCluster
let owner: Cipherlog
const warnings: string[] = []
const onWarning = ({ code }: Warning) => void (code !== 'only-copy' && warnings.push(code))
const keyrings = new Map<string, Keyring>()
let files = 0

beforeAll(async () => {
  cluster = await startProcesses({ nodes: 1 })
  owner = cluster.log
})
afterEach(() => void (warnings.length = 0))
afterAll(() => cluster.close())

/** Adds the new clients too. As in production, the others then get keys only through the log. */
function apply(schema: Schema, options: ApplyOptions = {}) {
  const added = Object.keys(schema.clients ?? {}).filter((label) => !keyrings.has(label))
  for (const label of added) keyrings.set(label, new Keyring())
  const held = Object.fromEntries(added.map((label) => [label, keyrings.get(label)!]))
  return applySchema(owner, schema, { keyrings: held, onWarning, ...options })
}

async function start<S extends Schema>(schema: S): Promise<App<S>> {
  const keyring = keyrings.get(Object.keys(schema.clients!)[0]!)!
  const secret = encodeSecret({ endpoints: cluster.profile.endpoints, trustPolicy: owner.trustPolicy, keyring })
  const app = await open(schema, { secret, onWarning })
  onTestFinished(() => app.close())
  return app
}

async function command(source: string, line: string, input = '') {
  const file = join(cluster.directory, `schema-${files++}.mjs`)
  await writeFile(file, `import { z } from ${JSON.stringify(import.meta.resolve('zod'))}\nexport default ${source}`)
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase }, input)
  const code = await run(['--dir', cluster.directory, ...line.replace('FILE', file).split(' ')], io)
  return { code, out: io.out(), err: io.err() }
}

async function fill(namespace: string, values: Readonly<Record<string, Value>>): Promise<void> {
  await apply({ namespaces: { [namespace]: { machine: 'kv' } } })
  await Promise.all(Object.entries(values).map(([name, value]) => owner.kv(namespace).put(name, value)))
}

const both = <Name extends string>(...names: Name[]) => ({ read: names, write: names })
const head = async () => (await owner.view.refresh()).registry.head.number
const summaryOf = (found: DataReport['problems']) =>
  found.map(({ kind, about, count }) => `${count} ${kind} ${about}`.trim()).sort()

test('a person who was read and written back is erased, with files and appends, and only in her tenant', async () => {
  const subject = ({ partition, name }: { partition?: string | undefined; name: string }) => `${partition}/${name}`
  const schema = defineSchema({
    namespaces: {
      users: { machine: 'kv', partitioned: true, subject, indexes: { mail: { fields: ['mail'], unique: true } } },
      photos: { machine: 'files', partitioned: true, subject, expiresIn: '30d' },
      visits: {
        machine: 'log',
        partitioned: true,
        value: z.object({ user: z.string() }),
        subject: ({ partition, value }) => `${partition}/${value.user}`,
      },
    },
    clients: { crm: { ...both('users', 'photos', 'visits'), erase: true } },
  })
  await apply(schema)
  const app = await start(schema)
  const leftIn = async (partition: string) => {
    const appended = await app.log('visits', { partition }).read()
    return [
      (await app.kv('users', { partition }).findOne('mail', 'ada@example.org'))?.name,
      (await app.files('photos', { partition }).get('user-17'))?.expiresAt !== undefined,
      appended.entries.filter(({ value }) => value !== undefined).length,
    ]
  }
  for (const partition of ['acme', 'zenith']) {
    const users = app.kv('users', { partition })
    await users.put('user-17', { mail: 'ada@example.org' })
    const { value, position } = (await users.get('user-17'))!
    await users.put('user-17', value, { ifPosition: position })
    for (const bytes of [9, 1_500_000]) await app.files('photos', { partition }).put('user-17', new Uint8Array(bytes))
    await app.log('visits', { partition }).append({ user: 'user-17' })
    await app.transaction((tx) => tx.append(app.log('visits', { partition }), { user: 'user-17' }))
  }
  await app.untilErased(await app.eraseSubject('acme/user-17'))
  expect(await leftIn('acme')).toEqual([undefined, false, 0])
  expect(await leftIn('zenith')).toEqual(['user-17', true, 2])
  expect(warnings).toEqual([])

  await app.countPartition('zenith', { namespaces: ['users'], except: ['photos', 'visits'] })
  await expect(app.erasePartition('zenith', { namespaces: 'all', except: ['fotos'] })).rejects.toThrow(
    'did you mean photos',
  )
  expect(warnings).toEqual([])
  await app.erasePartition('zenith', { namespaces: ['users'] })
  expect([await leftIn('zenith'), warnings]).toEqual([[undefined, true, 2], ['partition-kept']])
  await app.erasePartition('zenith', { namespaces: 'all', except: ['visits'] })
  expect(await leftIn('zenith')).toEqual([undefined, false, 2])
  await app.erasePartition('zenith', { namespaces: 'all' })
  expect(await leftIn('zenith')).toEqual([undefined, false, 0])
})

test('the check counts each kind of fault, and repeats no name and no value', async () => {
  await fill('mixed', {
    'secret-a': { mail: 'Same@secret' },
    'secret-b': { mail: 'same@secret' },
    'secret-c': { mail: 5 },
  })
  const tenant = owner.kv('mixed', { partition: 'secret-tenant' })
  await tenant.put('secret-d', { mail: 'same@secret' }, { subject: 'secret-d', expiresIn: '1d' })
  await tenant.put('secret-e', { mail: 'e', tags: { 'secret-key': 1 } }, { subject: 'somebody else', expiresIn: '1d' })
  const report = await checkData(owner, {
    namespaces: {
      mixed: {
        machine: 'kv',
        value: z.object({ mail: z.string(), tags: z.record(z.string(), z.string()).optional() }),
        partitioned: true,
        subject: ({ name }) => name,
        expiresIn: '400d',
        columns: { cents: 'integer' },
        indexes: { mail: { fields: ['mail'], unique: true, ignoreCase: true }, old: { fields: ['email'] } },
      },
      absent: { machine: 'kv', partitioned: true },
    },
  })
  expect(report.namespaces).toEqual([{ namespace: 'mixed', records: 5, pending: 0, awaitingIndexes: [] }])
  expect(summaryOf(report.problems)).toEqual([
    '1 duplicate mail',
    '1 misfit value.mail',
    '1 misfit value.tags.*',
    '3 partition-missing',
  ])
  expect(summaryOf(report.warnings)).toEqual([
    '0 not-checked the namespace does not exist yet',
    '1 subject-differs',
    '3 expiry-missing',
    '3 subject-missing',
    '5 field-absent the field of the column cents',
    '5 field-absent the fields of the index old',
  ])
  expect(JSON.stringify(report)).not.toContain('secret')
})

test('a unique value that moves to another record during the check is no duplicate', async () => {
  await fill('moving', Object.fromEntries(Array.from({ length: 3000 }, (_, i) => [`u${i}`, { mail: `m${i}` }])))
  const listed = (await owner.kv('moving').page({ limit: 3000 })).entries
  const [first, last] = [listed[0]!, listed.at(-1)!]
  // Another process writes while the check stands still in the middle of its list.
  const put = (name: string, value: Value) =>
    execFileSync(
      process.execPath,
      [commandPath, '--dir', cluster.directory, 'put', 'moving', name, JSON.stringify(value)],
      {
        env: { ...process.env, CIPHERLOG_PASSPHRASE: passphrase },
      },
    )
  let hasMoved = false
  const onProgress = () => {
    if (!hasMoved)
      for (const [name, value] of [
        [first.name, {}],
        [last.name, first.value],
      ] as const)
        put(name, value)
    hasMoved = true
  }
  const moving = { machine: 'kv', indexes: { mail: { fields: ['mail'], unique: true } } } as const
  expect((await checkData(owner, { namespaces: { moving } }, { onProgress })).problems).toEqual([])
  expect((await owner.kv('moving').get(last.name))?.value).toEqual(first.value)
})

test('a misfit in a log only warns, and a replicated machine is judged by its commands', async () => {
  const namespaces = { steps: { machine: 'log', value: z.number().min(0) }, snaps: { machine: 'files' } } as const
  await apply({ namespaces })
  const machine = await owner
    .log('steps', { partition: 'p' })
    .replicate({ version: 1, initial: () => ({}), apply: () => 0 })
  for (const step of [1, -1]) await machine.propose(step)
  await machine.close()
  await owner.log('steps').append('gone', { subject: 'nobody' })
  await owner.eraseSubject('nobody')
  const { problems, warnings: found, namespaces: counts } = await checkData(owner, { namespaces })
  expect([problems, summaryOf(found), counts[0]!.records]).toEqual([[], ['1 misfit value'], 2])
})

test('the check of a log fails if its connection closes, and reports no part as the whole', async () => {
  const namespaces = { views: { machine: 'log', value: z.number() } } as const
  await apply({ namespaces })
  await Promise.all(Array.from({ length: 3000 }, (_, i) => owner.log('views').append(i)))
  const log = await Cipherlog.connect({
    endpoints: cluster.profile.endpoints,
    trustPolicy: owner.trustPolicy,
    keyring: new Keyring(owner.keyring.entries),
  })
  const checking = checkData(log, { namespaces }, { onProgress: () => void log.close() })
  await expect(checking).rejects.toMatchObject({ code: 'ERR_CLOSED' })
})

test('a phase warns of the appends and files that a new subject does not reach', async () => {
  const logs = { late: { machine: 'log', keep: '1d' }, early: { machine: 'log' } } as const
  await apply({ namespaces: { ...logs, scans: { machine: 'files' } } })
  await owner.log('late').append('before the subject')
  for (const name of ['late', 'early']) await owner.log(name).append('with it', { subject: 'zoe' })
  const subject = () => 'zoe'
  const namespaces = {
    late: { ...logs.late, subject },
    early: { ...logs.early, subject },
    scans: { machine: 'files', subject },
  } as const
  const { problems, warnings: found } = (await planSchema(owner, { namespaces }, { phase: 'before' })).data!
  expect(problems).toEqual([])
  expect(found.map(({ namespace, kind, count }) => [namespace, kind, count])).toEqual([
    ['scans', 'not-checked', 0],
    ['late', 'subject-missing', 1],
  ])
  expect(found[1]!.message).toContain('cannot be corrected')
})

test.each<[string, (value: { cents: number }) => unknown]>([
  ['changes its own result', ({ cents }) => ({ cents: cents * 100 })],
  ['returns no value', (value) => void (value.cents = 0)],
  ['is asynchronous', () => Promise.reject(new Error('late'))],
  ['throws SyntaxError', () => JSON.parse('secret') as unknown],
  ['returns a value that cannot be stored', () => ({ cents: new Set() })],
])('a backfill that %s is refused, and writes nothing', async (cause, change) => {
  await fill('prices', { a: { cents: 2 } })
  const schema = { namespaces: { prices: { machine: 'kv', backfill: change } } } as const
  for (const { problems } of [await checkData(owner, schema), await backfill(owner, schema, 'prices')])
    expect(summaryOf(problems)).toEqual([`1 backfill-fails ${cause}`])
  await expect(apply(schema, { phase: 'after', allowDestructive: true })).rejects.toMatchObject({
    code: 'ERR_SCHEMA_DATA',
  })
  expect((await owner.kv('prices').get('a'))?.value).toEqual({ cents: 2 })
})

test('a backfill keeps subjects and expiry, reports the records that are refused, and goes on', async () => {
  const indexes = { email: { fields: ['email'], unique: true } }
  await apply({ namespaces: { people: { machine: 'kv', indexes } } })
  await fill('people', { taken: { mail: 'x', email: 'x' }, twin: { mail: 'x' }, wrong: { mail: 5 } })
  const tenant = owner.kv('people', { partition: 'acme' })
  await tenant.put('ada', { mail: 'a' }, { subject: 'ada', expiresIn: '1d' })
  const before = (await tenant.get('ada'))!
  const value = z.object({ mail: z.unknown(), email: z.string().optional() })
  const schema = defineSchema({
    namespaces: {
      people: { machine: 'kv', value, indexes, expiresIn: '9d', backfill: (user) => ({ ...user, email: user.mail }) },
    },
  })
  const { records, rewritten, problems } = await backfill(owner, schema, 'people')
  expect([records, rewritten, summaryOf(problems)]).toEqual([
    4,
    1,
    ['1 write-refused ERR_NOT_UNIQUE', '1 write-refused ERR_SCHEMA_VALUE'],
  ])
  expect(await tenant.findOne('email', 'a')).toMatchObject({ subjectId: before.subjectId, expiresAt: before.expiresAt })
  await expect(backfill(owner, schema, 'peeple')).rejects.toThrow('declares no backfill')
})

test('a backfill leaves the files alone that a program without the schema has stored in its namespace', async () => {
  await fill('papers', { a: {} })
  await owner.files('papers').put('scan', Buffer.from('hello'))
  const schema = {
    namespaces: { papers: { machine: 'kv', backfill: (paper: object) => ({ pages: 1, ...paper }) } },
  } as const
  expect((await checkData(owner, schema)).namespaces).toMatchObject([{ records: 1, pending: 1 }])
  expect(await backfill(owner, schema, 'papers')).toMatchObject({ records: 1, rewritten: 1 })
  expect(await text((await owner.files('papers').get('scan'))!.stream())).toBe('hello')
})

test('another machine and a validator that throws are problems of the check', async () => {
  await fill('links', { a: 'no URL', b: 'https://example.org' })
  const value = z.string().transform((link) => new URL(link))
  expect(summaryOf((await checkData(owner, { namespaces: { links: { machine: 'log' } } })).problems)).toEqual([
    '0 other-machine kv',
  ])
  expect((await checkData(owner, { namespaces: { links: { machine: 'kv', value } } })).problems).toMatchObject([
    { kind: 'misfit', count: 1 },
  ])
})

test('a failed index takes no right and no retention away, and --before refuses it without a change', async () => {
  const old = {
    namespaces: { members: { machine: 'kv' }, carts: { machine: 'kv', keep: '30d' } },
    clients: { club: both('members', 'carts'), former: { read: ['members'] } },
  } as const
  const next = {
    namespaces: {
      members: { machine: 'kv', indexes: { mail: { fields: ['mail'], unique: true } } },
      carts: { machine: 'kv', keep: '1d' },
      dues: { machine: 'kv' },
    },
    clients: { club: both('members', 'dues'), former: {} },
  } as const
  await apply(old)
  await fill('members', { a: { mail: 'same' }, b: { mail: 'same' } })
  const before = await head()
  await expect(apply(next, { phase: 'before' })).rejects.toMatchObject({ code: 'ERR_SCHEMA_DATA' })
  expect(await head()).toBe(before)
  const named: unknown[] = []
  await checkData(owner, next, { onRecord: ({ name }) => named.push(name) })
  expect(new Set(named)).toEqual(new Set(['a', 'b']))
  await expect(apply(next, { allowDestructive: true })).rejects.toMatchObject({ code: 'ERR_NOT_UNIQUE' })
  await (await start(old)).kv('carts').put('a', 1)
  await start({ namespaces: old.namespaces, clients: { former: old.clients.former } })
  expect(warnings).toEqual([])

  await owner.kv('members').delete('b')
  expect((await apply(next, { phase: 'before' })).later!.map(({ action }) => action)).toEqual([
    'set-grants',
    'set-grants',
    'set-retention',
  ])
  expect((await apply(next, { phase: 'before' })).steps).toEqual([])
  await (await start(old)).kv('carts').put('a', 2)
  await (await start(next)).kv('dues').put('a', 2)
  await expect(apply(next, { phase: 'after' })).rejects.toThrow('--after --yes')
  await apply(next, { phase: 'after', allowDestructive: true })
  expect((await planSchema(owner, next)).steps).toEqual([])
  await expect(start(old)).rejects.toThrow('do not apply this older one')
})

test.each([false, true])(
  'a held keyring that trades one right for another opens the older data (%s)',
  async (addsNamespace) => {
    const [label, lost, gained, added] = ['trader', 'lost', 'gained', 'added'].map(
      (name) => `${name}-${addsNamespace}`,
    ) as [string, string, string, string]
    const version = (read: string, ...names: string[]): Schema => ({
      namespaces: Object.fromEntries([lost, gained, ...names].map((name) => [name, { machine: 'kv' }])),
      clients: { [label]: { read: [read] } },
    })
    await apply(version(lost))
    await owner.kv(gained).put('old', 1)
    const next = addsNamespace ? version(gained, added) : version(gained)
    await apply(next, { keyrings: { [label]: keyrings.get(label)! }, allowDestructive: true })
    expect((await (await start(next)).kv(gained).get('old'))?.value).toBe(1)
  },
)

test('a client whose pattern is narrowed never gets the key of a new namespace under it', async () => {
  await apply({ namespaces: { 'eu/shop': { machine: 'kv' } }, clients: { eu: { read: ['eu/*'] } } })
  const next = {
    namespaces: { 'eu/shop': { machine: 'kv' }, 'eu/pay': { machine: 'kv' } },
    clients: { eu: { read: ['eu/shop'] } },
  } as const
  await expect(apply(next, { phase: 'before' })).rejects.toThrow('would get the key of the new namespace eu/pay')
  await apply(next, { allowDestructive: true })
  const { registry } = await owner.view.refresh()
  const { versions } = registry.keyset(registry.namespace('eu/pay')!.keyset)!
  expect([...versions.values()].map(({ members }) => members.length)).toEqual([1])
})

test('--before refuses a changed index, and only --after builds an index on a field that awaits its backfill', async () => {
  await apply({ namespaces: { leads: { machine: 'kv', indexes: { by: { fields: ['mail'] } } } } })
  await fill('leads', { a: { mail: 'a', city: 'Oslo' } })
  const withIndex = (name: string, field: string): Schema => ({
    namespaces: {
      leads: {
        machine: 'kv',
        indexes: { [name]: { fields: [field] } },
        backfill: (lead: { mail: string }) => ({ ...lead, email: lead.mail }),
      },
    },
  })
  const before = await head()
  await expect(apply(withIndex('by', 'city'), { phase: 'before' })).rejects.toThrow('takes no destructive step')
  await expect(apply(withIndex('email', 'email'), { phase: 'before' })).rejects.toThrow('awaits the backfill')
  await expect(apply(withIndex('city', 'city'), { phase: 'before', data: false })).rejects.toThrow('was not checked')
  await expect(apply(withIndex('email', 'email'))).rejects.toThrow(/awaits the backfill.*apply --after/)
  expect(await head()).toBe(before)
  await apply(withIndex('city', 'city'), { phase: 'before' })
  await apply(withIndex('email', 'email'), { phase: 'after', allowDestructive: true })
  expect((await owner.kv('leads').findPage('email', 'a')).entries).toHaveLength(1)
  warnings.length = 0
  await apply(withIndex('phone', 'phone'))
  expect(warnings.filter((code) => code.startsWith('index-') && code !== 'index-exposed')).toEqual(['index-empty'])
})

test('--before fails, and open warns, until a reader can open the older data of a namespace that it gains', async () => {
  const version = (...read: string[]) =>
    ({ namespaces: { sales: { machine: 'kv' }, audit: { machine: 'log' } }, clients: { reports: { read } } }) as const
  await apply(version('sales'))
  await owner.log('audit').append(1)
  const next = version('sales', 'audit')
  for (let run = 0; run < 2; run++)
    await expect(apply(next, { phase: 'before' })).rejects.toThrow('cipherlog keys rewrap audit')
  warnings.length = 0
  await start(next)
  expect(warnings.splice(0)).toEqual(['older-data-closed'])
  await owner.rewrap(owner.view.current.registry.namespace('audit')!.keyset)
  await apply(next, { phase: 'before' })
  warnings.length = 0
  expect((await (await start(next)).log('audit').read()).entries).toMatchObject([{ value: 1 }])
  expect(warnings).toEqual([])

  await fill('wages', { a: 1 })
  const { problems } = await checkData(await start(next), {
    namespaces: { wages: { machine: 'kv', value: z.number() } },
  })
  expect(summaryOf(problems)).toEqual(['1 unreadable ERR_KEY_MISSING'])
})

test('--after removes nothing while the old version still writes, also in a signing request', async () => {
  await fill('notes', { a: {} })
  const notes = { machine: 'kv', keep: '1d', backfill: (note: object) => ({ isRead: false, ...note }) } as const
  const schema = { namespaces: { notes } }
  const options = { phase: 'after', allowDestructive: true } as const
  const { data } = await planSchema(owner, schema, { phase: 'after' })
  // This function never finishes the record that it finds first, as if an old instance put it back.
  let calls = 0
  const undone = { ...notes, backfill: (note: object) => (++calls <= 4 ? notes.backfill(note) : { ...note, more: 1 }) }
  await expect(apply({ namespaces: { notes: undone } }, { ...options, data })).rejects.toThrow('got the old form again')
  expect((await owner.view.refresh()).registry.namespace('notes')!.retention).toBeUndefined()

  await owner.kv('notes').put('b', {})
  const { steps, request } = await apply(schema, { ...options, draft: true })
  expect([steps.map(({ action }) => action), typeof request]).toEqual([['backfill', 'set-retention'], 'string'])
  expect((await owner.kv('notes').get('b'))?.value).toEqual({ isRead: false })
})

test('a backfill that returns only its new field is refused, and one that removes a field by name is not', async () => {
  const stored = { first: 'Ada', last: 'King', age: 36, cars: [{ id: 2, plate: 'A' }, { id: 1 }] as { id: number }[] }
  await fill('names', { a: stored })
  const problemsOf = async (change: (value: Partial<typeof stored>) => unknown) =>
    (await checkData(owner, { namespaces: { names: { machine: 'kv', backfill: change } } })).problems.map(
      ({ about }) => about,
    )
  expect(await problemsOf(() => ({ language: 'en' }))).toEqual([
    expect.stringContaining('drops a field that it never reads'),
  ])
  expect(await problemsOf(({ first }) => ({ first }))).toHaveLength(1)
  expect(await problemsOf((value) => ({ ...value, cars: value.cars!.map(({ id }) => ({ id })) }))).toHaveLength(1)
  expect(await problemsOf((value) => ({ ...value, cars: value.cars!.toSorted((a, b) => a.id - b.id) }))).toEqual([])
  expect(await problemsOf(({ age: _, ...value }) => value)).toEqual([])
  expect(await problemsOf((value) => (delete value.age, value))).toEqual([])
})

test('a backfill that changes owners moves their subjects, and the check does not warn of that', async () => {
  await fill('loans', {})
  await owner.kv('loans').put('a', { holder: 'ada' }, { subject: 'ada' })
  const subject = ({ value }: { value: unknown }) => (value as { holder: string }).holder
  const schema = { namespaces: { loans: { machine: 'kv', subject, backfill: () => ({ holder: 'bob' }) } } } as const
  expect(await checkData(owner, schema)).toMatchObject({ problems: [], warnings: [] })
  await backfill(owner, schema, 'loans')
  await owner.eraseSubject('bob')
  expect(await owner.kv('loans').get('a')).toBeUndefined()
})

test('a query needs its partition for the tables of a search index too', async () => {
  const memos = { machine: 'kv', partitioned: true, search: ['text'] } as const
  const schema = { namespaces: { memos }, clients: { clerk: { read: ['memos'], write: ['memos'] } } } as const
  await apply(schema)
  const app = await start(schema)
  await app.kv('memos', { partition: 'acme' }).put('a', { text: 'secret' })
  await using db = await app.sql()
  for (const table of ['search memos', 'search memos_content', 'search memos_data'])
    await expect(db.query(`select * from "${table}"`)).rejects.toThrow('memos is partitioned')
})

test('an import into another partition refuses the subjects that the schema has derived from the former one', async () => {
  await fill('members', {})
  const source = `{ namespaces: { members: { machine: 'kv', partitioned: true, subject: ({ partition, name }) => partition + '/' + name } } }`
  await owner.kv('members', { partition: 'acme' }).put('ada', { age: 36 }, { subject: 'acme/ada' })
  const file = join(cluster.directory, 'members.jsonl')
  await command(source, `export members --partition acme --out ${file}`)
  const load = (flags: string) =>
    command(source, `import members ${file} --schema FILE --name-field cipherlog.name --partition ${flags}`)
  expect((await load('acme')).code).toBe(0)
  expect((await load('zenith')).err).toContain('names the partition "acme"')
  await writeFile(file, (await readFile(file, 'utf8')).replace('"cipherlog.partition":"acme",', ''))
  expect((await load('zenith')).err).toContain('--drop-subjects')
  const copies = owner.kv('members', { partition: 'zenith' })
  expect(await copies.get('ada')).toBeUndefined()
  expect((await load('zenith --drop-subjects')).code).toBe(0)
  await owner.eraseSubject('acme/ada')
  expect((await copies.get('ada'))?.value).toEqual({ age: 36 })
})

test('a record without an expiry gets the declared one neither from a backfill nor from an import, until it is asked for', async () => {
  await fill('drafts', { template: { title: 'Offer' } })
  const drafts = owner.kv('drafts')
  await drafts.put('note', { title: 'Note' }, { subject: 'ada', expiresIn: '2d' })
  const source = `{ namespaces: { drafts: { machine: 'kv', expiresIn: '30d', backfill: (draft) => ({ language: 'en', ...draft }) } } }`
  const days = async () => {
    const reads = await Promise.all(['template', 'note'].map((name) => drafts.get(name)))
    return reads.map((read) => read!.expiresAt && Math.round((read!.expiresAt - Date.now()) / 86_400_000))
  }
  const daysAfter = async (line: string) => {
    expect(await command(source, line)).toMatchObject({ code: 0 })
    return days()
  }
  expect(await daysAfter('apply FILE --after --yes')).toEqual([undefined, 2])
  const file = join(cluster.directory, 'drafts.jsonl')
  await daysAfter(`export drafts --out ${file}`)
  const load = `import drafts ${file} --schema FILE --name-field cipherlog.name`
  expect((await command(source, load)).err).toContain('--missing-expiry none')
  expect(await daysAfter(`${load} --missing-expiry declared`)).toEqual([30, 2])
  expect(await daysAfter(`${load} --missing-expiry none`)).toEqual([undefined, 2])
  expect((await command(source, 'apply FILE --after --expire-existing')).err).toContain(
    'apply FILE --after --expire-existing --yes',
  )
  expect(await days()).toEqual([undefined, 2])
  expect(await daysAfter('apply FILE --after --expire-existing --yes')).toEqual([30, 2])
})

test.each(['files', 'kv'])('--expire-existing fails while a file of any tenant has no expiry: %s', async (machine) => {
  const declare = (more = '') => `{ namespaces: { 'scans-${machine}': { machine: '${machine}', ${more} } } }`
  expect(await command(declare(), 'apply FILE')).toMatchObject({ code: 0 })
  const scans = owner.files(`scans-${machine}`, { partition: 'north' })
  await scans.put('ada', new Uint8Array(1))
  const expire = () => command(declare(`expiresIn: '30d'`), 'apply FILE --after --expire-existing --yes')
  expect(await expire()).toMatchObject({ code: 1, err: expect.stringContaining('only a new upload') as string })
  await scans.put('ada', new Uint8Array(1), { expiresIn: '30d' })
  expect(await expire()).toMatchObject({ code: 0 })
})

test('the command ends with 0 only if the data fits, and backfills only with consent', async () => {
  await fill('plans', { 'secret-name': { mail: 'a' } })
  const version = (plan: string) =>
    `{ namespaces: { plans: { machine: 'kv', value: z.object({ mail: z.string(), plan: ${plan} }), backfill: (user) => ({ plan: 'free', ...user }) } } }`
  const [wide, narrow] = [version('z.string().optional()'), version('z.string()')]
  for (const flags of ['--check', '--before', '--before --plan']) {
    const { code, out, err } = await command(narrow, `apply FILE ${flags}`)
    expect([code, out + err]).toEqual([
      1,
      expect.stringContaining('1 record: value.plan fits the schema only after the backfill'),
    ])
    expect(out + err).not.toContain('secret-name')
    expect((await command(wide, `apply FILE ${flags}`)).code).toBe(0)
  }
  expect((await command(narrow, 'apply FILE --check --names')).out).toContain(
    'plans "secret-name": misfit-until-backfill value.plan',
  )
  expect((await command(wide, 'apply FILE')).err).toContain('Only --after runs the backfill of plans')
  expect((await command(wide, 'apply FILE --after --no-data')).err).toContain('1 manual step')
  expect(await command(wide, 'apply FILE --after')).toMatchObject({
    code: 1,
    err: expect.stringMatching(/Rewrite 1 record .*Consumers/) as string,
  })
  expect((await command(narrow, 'apply FILE --after --yes')).code).toBe(0)
  expect(JSON.parse((await command(narrow, '--json apply FILE --check')).out)).toMatchObject({
    data: { namespaces: [{ namespace: 'plans', records: 1, pending: 0 }], problems: [] },
  })
})

test('an export, an undo and a backfill keep a stored field that the validator strips, and nothing adds one', async () => {
  const [value, eve] = [z.object({ name: z.string() }), { name: 'Eve', nickname: 'E' }]
  const pupils = { machine: 'kv', value } as const
  await apply({ namespaces: { pupils, lessons: { machine: 'log', value } } })
  const keyring = owner.keyring
  const secret = encodeSecret({ endpoints: cluster.profile.endpoints, trustPolicy: owner.trustPolicy, keyring })
  const app = await open({ namespaces: { pupils, lessons: { machine: 'log', value } } }, { secret, onWarning })
  onTestFinished(() => app.close())
  const stored = async () => (await owner.kv('pupils').get('eve'))?.value
  await expect(app.log('lessons').append(eve)).rejects.toMatchObject({ code: 'ERR_SCHEMA_VALUE' })

  await owner.kv('pupils').put('eve', eve)
  const file = join(cluster.directory, 'pupils.jsonl')
  await writeFile(file, (await command('{}', 'export pupils')).out)
  await owner.kv('pupils').delete('eve')
  const source = "{ namespaces: { pupils: { machine: 'kv', value: z.object({ name: z.string() }) } } }"
  expect(await command(source, `import pupils ${file} --schema FILE --name-field cipherlog.name`)).toMatchObject({
    code: 0,
  })
  expect(await stored()).toEqual(eve)

  // With an index, an undo writes through transactions.
  for (const indexes of [undefined, { name: { fields: ['name'] } }]) {
    await apply({ namespaces: { pupils: { ...pupils, indexes } } })
    const { position } = await owner.kv('pupils').put('eve', { name: 'Eve' })
    const { entries } = await owner.read({ namespace: 'pupils' })
    const since = entries.find((each) => each.position === position)!.logTime
    await app.undo('pupils', { since, until: since + 1 })
    expect(await stored()).toEqual(eve)
  }

  const filling = (added: object) => ({
    namespaces: { pupils: { ...pupils, backfill: (old: object) => ({ ...old, ...added }) } },
  })
  expect((await checkData(owner, filling({ role: 'root' }))).problems).toMatchObject([{ kind: 'misfit' }])
  await apply(filling({ name: 'Eva' }), { phase: 'after', allowDestructive: true })
  expect(await stored()).toEqual({ ...eve, name: 'Eva' })
})

test('import --schema sends nothing of a file with a misfit, and gives each record its subject and expiry', async () => {
  await fill('guests', {})
  const source = `{ namespaces: { guests: { machine: 'kv', value: z.object({ id: z.number().optional(), age: z.number().min(0) }), partitioned: true,
    subject: ({ partition, name }) => partition + '/' + name, expiresIn: '30d' } } }`
  const csv = join(cluster.directory, 'guests.csv')
  const load = async (rows: string, flags: string) => {
    await writeFile(csv, rows)
    return command(source, `import guests ${csv} --schema FILE --name-field id ${flags}`.trim())
  }
  const names = async () =>
    (await owner.kv('guests', { partition: 'inn' }).page()).entries.map(({ name, expiresAt }) => [
      name,
      typeof expiresAt,
    ])
  expect((await load('id,age\nada,36\n', '--number-field age')).err).toContain('Give --partition')
  expect((await load('id,age\nada,36\n', '--partition inn')).err).toContain('--number-field')
  expect((await load('id,age\nada,36\nbob,-1\n', '--partition inn --number-field age')).err).toMatch(
    /line 3: .* value\.age/,
  )
  expect((await command(source, `import plans ${csv} --schema FILE --name-field id`)).err).toContain(
    'declares no namespace plans',
  )
  expect((await load('id,AGE\nada,36\n', '--partition inn --number-field age')).err).toContain('rename "AGE" to "age"')
  expect((await load('id,age,isAdmin\nada,36,1\n', '--partition inn --number-field age')).err).toMatch(
    /line 2: .* value\.isAdmin \(the validator strips/,
  )
  expect(await names()).toEqual([])
  expect((await load('id,age\nada,36\nbob,1\n', '--partition inn --number-field age')).code).toBe(0)
  await owner.eraseSubject('inn/ada')
  expect(await names()).toEqual([['bob', 'number']])
  await load('id,age\n7,3\n', '--partition inn --number-field age,id --keep-name-field')
  expect((await owner.kv('guests', { partition: 'inn' }).get('7'))?.value).toEqual({ id: 7, age: 3 })
})
