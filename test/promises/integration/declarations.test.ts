/** What `apply` records on the log holds the command, the agent and imports to a schema that they do not know. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { Cipherlog, Keyring } from '@cipherlog/client'
import { encodeSecret } from '@cipherlog/operator'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { applySchema, open, planSchema, type Schema } from '../../../packages/app/src/index.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { passphrase, startInProcess, type ProcessCluster } from '../../integration/processes.ts'
import { startAgent } from '../../support/agent.ts'

let cluster: ProcessCluster
const quiet = { onWarning() {} }
const subject = ({ name }: { name: string }) => name

beforeAll(async () => {
  cluster = await startInProcess({ nodes: 1 })
  const namespaces = {
    customers: { machine: 'kv', subject, expiresIn: '30d' },
    carts: { machine: 'kv', partitioned: true },
    visits: { machine: 'log', partitioned: true, subject: () => 'ada' },
    plain: { machine: 'kv' },
    staff: { machine: 'kv', partitioned: true, indexes: { email: { fields: ['email'], unique: true } } },
  } as const
  await applySchema(cluster.log, { namespaces }, quiet)
})
afterAll(() => cluster.close())

async function command(line: string | string[], input = '') {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase }, input)
  const code = await run(['--dir', cluster.directory, ...(Array.isArray(line) ? line : line.split(' '))], io)
  return { code, out: io.out(), err: io.err() }
}

async function expectRefused(line: string | string[], words: string, input?: string) {
  const { code, out, err } = await command(line, input)
  expect([code === 0, out + err], String(line)).toEqual([false, expect.stringContaining(words)])
}

async function expectDone(line: string | string[], input?: string) {
  const { code, out, err } = await command(line, input)
  expect(code, err).toBe(0)
  return out
}

test('each command must state what the schema declares, and names the option', async () => {
  const file = join(cluster.directory, 'customers.csv')
  await writeFile(file, 'id,email\nada,ada@example.org\n')
  const cases = [
    ['put customers bob 1 --without-expiry', '--without-subject'],
    ['put customers bob 1 --subject bob', '--without-expiry'],
    ['put carts lamp 1', '--without-partition'],
    ['history carts stool', '--without-partition'],
    ['delete carts lamp', '--without-partition'],
    ['erase carts lamp --yes', '--without-partition'],
    ['append visits 1 --partition acme', '--without-subject'],
    ['append visits --lines - --subject ada', '--without-partition'],
    [`files put carts scan ${file}`, '--without-partition'],
    ['files delete carts scan', '--without-partition'],
    ['files erase carts scan --yes', '--without-partition'],
    [`import customers ${file} --name-field id --without-expiry`, '--without-subject'],
    [`import customers ${file} --name-field id --subject-field id`, '--without-expiry'],
    [`import carts ${file} --name-field id`, '--without-partition'],
  ] as const
  for (const [line, option] of cases) {
    await expectRefused(line, option, 'a line\n')
    await expectDone(`${line} ${option}`, 'a line\n')
  }
})

test('a list, lookup, stream or export without the declared partition fails instead of finding nothing', async () => {
  const { log } = cluster
  await log.kv('staff', { partition: 'acme' }).put('ada', { email: 'ada@example.org' })
  await log.log('visits', { partition: 'acme' }).append(1, { subject: 'ada', tags: { user: 'ada' } })
  await expectDone('append visits 2 --subject ada --tag user=ada --without-partition')

  const other = await Cipherlog.open(cluster.directory, { passphrase })
  onTestFinished(() => other.close())
  const [staff, visits] = [other.kv('staff'), other.log('visits')]
  const reads = [
    () => staff.list().next(),
    () => staff.page(),
    () => staff.listAt(Date.now() - 1).next(),
    () => staff.changes({ caughtUp: true }).next(),
    () => staff.find('email', 'ada@example.org').next(),
    () => staff.findPage('email', 'ada@example.org'),
    () => staff.findOne('email', 'ada@example.org'),
    () => other.transaction((tx) => tx.findOne(staff, 'email', 'ada@example.org')),
    () => other.files('staff').list().next(),
    () => visits.read(),
    () => visits.watch({ caughtUp: true }).next(),
    () => visits.changes({ caughtUp: true }).next(),
  ]
  for (const read of reads)
    await expect
      .soft(Promise.try<unknown, []>(read), String(read))
      .rejects.toMatchObject({ code: 'ERR_POLICY_DECLARED' })
  expect((await staff.page({ allPartitions: true })).entries).toMatchObject([{ name: 'ada' }])

  for (const line of ['list staff', 'find staff email ada@example.org', 'files list staff']) {
    await expectRefused(line, '--without-partition')
    expect(await expectDone(`${line} --without-partition`)).toBe('')
  }
  await expectRefused('log --namespace visits --tag user=ada', '--without-partition')
  await expectDone('log --namespace visits --tag user=ada --without-partition')
  await expectRefused('watch --namespace visits --tag user=ada', '--without-partition')
  await expectRefused('export visits --tag user=ada', '--without-partition')
  expect(JSON.parse(await expectDone('export visits --tag user=ada --without-partition'))['cipherlog.value']).toBe(2)

  const agent = await startAgent(cluster.directory)
  onTestFinished(async () => void (await agent.stop()))
  const declared = { status: 400, json: { error: { code: 'ERR_POLICY_DECLARED' } } }
  for (const path of ['/v1/kv/staff?', '/v1/indexes/staff/email?value=ada@example.org', '/v1/files/staff?']) {
    expect(await agent.call('GET', path), path).toMatchObject(declared)
    expect(await agent.call('GET', `${path}&withoutPartition=true`), path).toMatchObject({ json: { entries: [] } })
  }
  const tags = encodeURIComponent('{"user":"ada"}')
  expect(await agent.call('GET', `/v1/watch?namespace=visits&tags=${tags}`)).toMatchObject(declared)
})

test('an import stops before it drops the subject of a value that it replaces', async () => {
  const file = join(cluster.directory, 'plain.csv')
  await writeFile(file, 'id,email\neve,eve@example.org\n')
  await expectDone('put plain eve 1 --subject eve')
  await expectRefused(`import plain ${file} --name-field id`, '--without-subject')
  await expectRefused('put plain eve 2', '--without-subject')
  expect((await cluster.log.kv('plain').get('eve'))?.value).toBe(1)
  await expectDone(`import plain ${file} --name-field id --subject-field id`)
})

test('a query of the command or the agent sees all tenants only if it asks for them', async () => {
  for (const partition of ['north', 'south']) await cluster.log.kv('carts', { partition }).put('desk', 1)
  const query = "select count(*) n from carts where name = 'desk'"
  const sql = ['sql', '--namespace', 'carts', '--json', query]
  await expectRefused(sql, '--all-partitions')
  expect(JSON.parse(await expectDone([...sql, '--all-partitions']))).toEqual({ n: 2 })
  expect(JSON.parse(await expectDone([...sql, '--partition', 'north']))).toEqual({ n: 1 })

  const agent = await startAgent(cluster.directory, '--sql', 'carts')
  onTestFinished(async () => void (await agent.stop()))
  const ask = (scope: object) => agent.call('POST', '/v1/sql', { body: { query, ...scope } })
  expect(await ask({})).toMatchObject({ status: 400 })
  expect((await ask({ allPartitions: true })).json).toEqual({ rows: [{ n: 2 }] })
})

test('the agent refuses a write that lacks a declared or a stored option, until it states it', async () => {
  await cluster.log.kv('plain').put('code', 1, { expiresIn: '1h' })
  const agent = await startAgent(cluster.directory)
  onTestFinished(async () => void (await agent.stop()))
  const declared = { status: 400, json: { error: { code: 'ERR_POLICY_DECLARED' } } }
  for (const [method, path, option, refusal] of [
    ['PUT', '/v1/kv/customers/cy?subject=cy', 'withoutExpiry', declared],
    ['PUT', '/v1/kv/carts/cy?', 'withoutPartition', declared],
    ['DELETE', '/v1/kv/carts/cy?', 'withoutPartition', declared],
    ['POST', '/v1/logs/visits?partition=acme', 'withoutSubject', declared],
    ['PUT', '/v1/kv/plain/code?', 'withoutExpiry', { status: 409, json: { error: { code: 'ERR_REJECTED_OMITTED' } } }],
  ] as const) {
    const sent = method === 'DELETE' ? {} : { body: 1 }
    expect(await agent.call(method, path, sent), path).toMatchObject(refusal)
    expect(await agent.call(method, `${path}&${option}=true`, sent), path).toMatchObject({ status: 200 })
  }
  const write = { op: 'put', namespace: 'customers', name: 'dan', value: 1, withoutSubject: true }
  const transact = (each: object) => agent.call('POST', '/v1/transactions', { body: { writes: [each] } })
  expect(await transact(write)).toMatchObject(declared)
  expect(await transact({ ...write, withoutExpiry: true })).toMatchObject({ status: 200 })
})

test('a deployment adds a flag while the older release starts and writes, and only consent removes it', async () => {
  const clients = { shop: { read: ['notes'], write: ['notes'] } }
  const older = { namespaces: { notes: { machine: 'kv', expiresIn: '1d' } }, clients } as const
  const newer = { namespaces: { notes: { machine: 'kv', subject } }, clients } as const
  const keyring = new Keyring()
  await applySchema(cluster.log, older, { ...quiet, keyrings: { shop: keyring } })
  const flags = async () => (await cluster.log.view.refresh()).registry.declarationOf('notes')
  const stepsOf = async (schema: Schema) => (await planSchema(cluster.log, schema)).steps
  expect(await stepsOf(older)).toEqual([])

  await applySchema(cluster.log, newer, { ...quiet, phase: 'before' })
  expect(await flags()).toEqual({ subjects: true, partitions: false, expiry: true })
  const secret = encodeSecret({ endpoints: cluster.profile.endpoints, trustPolicy: cluster.log.trustPolicy, keyring })
  await using app = await open(older, { secret, ...quiet })
  await app.kv('notes').put('a', 1)

  expect(await stepsOf(older)).toMatchObject([{ action: 'declare', risk: 'destructive' }])
  await expect(applySchema(cluster.log, older, quiet)).rejects.toThrow('no longer has subjects')
  expect(await flags()).toMatchObject({ subjects: true })
  await applySchema(cluster.log, newer, { ...quiet, allowDestructive: true })
  expect(await flags()).toEqual({ subjects: true, partitions: false, expiry: false })
  expect(await stepsOf(newer)).toEqual([])
})

test.for(['kv', 'log', 'files'] as const)(
  'a subject that cannot reach the earlier records of a %s needs consent',
  async (machine) => {
    const { log } = cluster
    const [late, stated] = [`late-${machine}`, `stated-${machine}`]
    const write = (namespace: string, options: { subject?: string }) =>
      machine === 'log'
        ? log.log(namespace).append(1, options)
        : machine === 'kv'
          ? log.kv(namespace).put('ada', 1, options)
          : log.files(namespace).put('ada', new Uint8Array(1), options)
    await applySchema(log, { namespaces: { [late]: { machine }, [stated]: { machine } } }, quiet)
    await write(late, {})
    // The present value has its subject, but its history has not.
    await write(late, { subject: 'ada' })
    await write(stated, { subject: 'ada' })
    const schemaOf = (name: string, of: string | null = 'ada') => ({
      namespaces: { [name]: { machine, subject: () => of } },
    })
    expect((await planSchema(log, schemaOf(late, null))).steps).toMatchObject([{ action: 'declare', risk: 'safe' }])
    const ofNewForm = { machine, subject: ({ value }: { value: unknown }) => (value as { customer: string }).customer }
    expect((await planSchema(log, { namespaces: { [late]: ofNewForm } })).steps).toMatchObject([
      { risk: 'destructive' },
    ])
    await applySchema(log, schemaOf(stated), quiet)

    await expect(applySchema(log, schemaOf(late), quiet)).rejects.toMatchObject({
      code: 'ERR_SCHEMA_CONSENT',
      message: expect.stringContaining('will succeed and miss those records') as string,
    })
    const { later } = await applySchema(log, schemaOf(late), { ...quiet, phase: 'before' })
    expect(later).toMatchObject([{ action: 'declare', risk: 'destructive' }])
    await applySchema(log, schemaOf(late), { ...quiet, allowDestructive: true })
    expect((await planSchema(log, schemaOf(late))).steps).toEqual([])
  },
)

test('a late subject also needs consent if the client cannot read the earlier records', async () => {
  const { log, profile } = cluster
  const keyring = new Keyring()
  const clients = { blind: { read: ['plain'] } }
  const schemaOf = (letters: object) => ({ namespaces: { plain: { machine: 'kv' }, letters }, clients }) as Schema
  await applySchema(log, schemaOf({ machine: 'kv' }), { ...quiet, keyrings: { blind: keyring } })
  await log.kv('letters').put('ada', 1)
  await using blind = await Cipherlog.connect({ endpoints: profile.endpoints, trustPolicy: log.trustPolicy, keyring })
  const { steps } = await planSchema(blind, schemaOf({ machine: 'kv', subject }))
  expect(steps.at(-1)).toMatchObject({ risk: 'destructive', message: expect.stringContaining('no grant or key') })
})

test('erased and dropped records need no consent for a late subject, and hide no later one', async () => {
  const { log } = cluster
  const schemaOf = (more: object) => ({ namespaces: { drafts: { machine: 'kv', keep: 'newest', ...more } } }) as Schema
  await applySchema(log, schemaOf({}), quiet)
  const drafts = log.kv('drafts')
  await drafts.put('gone', 1)
  await drafts.erase('gone')
  for (const value of [1, 2]) await drafts.put('ada', value, { subject: 'ada' })
  const risks = async () => (await planSchema(log, schemaOf({ subject }))).steps.map(({ risk }) => risk)
  await expect.poll(risks).toEqual(['safe'])
  await drafts.put('bob', 1)
  expect(await risks()).toEqual(['destructive'])
})

test('a late subject needs consent for a record without one, however many records before it have theirs', async () => {
  const { log } = cluster
  const schemaOf = (calls: object) => ({ namespaces: { calls: { machine: 'log', ...calls } } }) as Schema
  await applySchema(log, schemaOf({}), quiet)
  await Promise.all(Array.from({ length: 300 }, (_, i) => log.log('calls').append(i, { subject: 'ada' })))
  const late = schemaOf({ subject: () => 'ada' })
  const counts: number[] = []
  const { steps } = await planSchema(log, late, { onProgress: ({ records }) => counts.push(records) })
  expect([steps, counts]).toMatchObject([[{ action: 'declare', risk: 'safe' }], [256]])
  await log.log('calls').append(300)
  expect((await planSchema(log, late)).steps).toMatchObject([{ action: 'declare', risk: 'destructive' }])
})
