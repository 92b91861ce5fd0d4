/** One application's way from its first `open` to a cluster with two operators. The tests build on each other. */
import { execFile } from 'node:child_process'
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { Keyring, type Cipherlog, type Warning } from '@cipherlog/client'
import { encodeSecret, Operator, requestToOperate, signRequest, type NewIndex } from '@cipherlog/operator'
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { z } from 'zod'
import { onDemandMarker } from '../../../packages/cluster/src/local/on-demand.ts'
import { applySchema, defineSchema, open, planSchema, type Schema } from '../../../packages/app/src/index.ts'
import { run } from '../../../packages/cli/src/program.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'

const folder = mkdtempSync(join(tmpdir(), 'cipherlog-schema-'))
const local = join(folder, 'cluster')
const schema = defineSchema({
  namespaces: {
    people: {
      machine: 'kv',
      partitioned: true,
      indexes: { mail: { fields: ['mail'], unique: true } },
      search: ['mail'],
    },
    audit: { machine: 'log' },
    pay: { machine: 'kv', keep: '400d' },
    scans: { machine: 'files' },
  },
  clients: { api: { write: ['people', 'scans'], read: ['people', 'scans'], erase: true } },
})
const changed = (namespaces: Schema['namespaces'], clients?: Schema['clients']): Schema => ({
  namespaces: { ...schema.namespaces, ...namespaces },
  clients: { ...schema.clients, ...clients },
})
const acme = { partition: 'acme' }
const warnings: string[] = []
const onWarning = ({ code }: Warning) => void warnings.push(code)
let owner: Cipherlog
let files = 0

beforeAll(async () => {
  vi.stubEnv('CIPHERLOG_PASSPHRASE', undefined).stubEnv('CIPHERLOG_SECRET', '')
  mkdirSync(join(folder, 'linked'))
  symlinkSync(join(folder, 'linked'), local)
  owner = await open({ namespaces: {} }, { local })
})
afterEach(() => {
  vi.stubEnv('CIPHERLOG_SECRET', '').stubEnv('NODE_ENV', 'test')
  warnings.length = 0
})
afterAll(async () => {
  vi.unstubAllEnvs()
  await owner.close()
  await command('down')
  rmSync(folder, { recursive: true })
})

const opened: typeof open = async (declared, options) => {
  const app = await open(declared, { local, onWarning, ...options })
  onTestFinished(() => app.close())
  return app
}
const head = async () => (await owner.view.refresh()).registry.head.number

async function command(...words: string[]) {
  const io = testIo({ CIPHERLOG_DIR: local })
  return { code: await run(words, io), out: io.out(), err: io.err() }
}

function apply(declared: Schema, ...flags: string[]) {
  const file = join(folder, `schema-${files++}.mts`)
  writeFileSync(file, `export default ${JSON.stringify(declared)} as const`)
  return command('apply', file, ...flags)
}

test('simultaneous starts make each keyset and the client once, without a warning, and `as` has only its rights', async () => {
  const [app] = await Promise.all([1, 2, 3].map(() => opened(schema, { as: 'api' })))
  const { registry } = await owner.view.refresh()
  expect([registry.keysets().length, registry.clients().length, warnings]).toEqual([4, 2, []])
  await app!.kv('people', acme).put('ada', { mail: 'ada@example.org' })
  await app!.files('scans').put('a', new Uint8Array(9))
  await app!.eraseSubject('nobody')
  await owner.kv('pay').put('ada', { cents: 'many' })
  await expect(app!.kv('pay').get('ada')).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
  await expect(app!.log('audit').append(1)).rejects.toMatchObject({ code: 'ERR_POLICY_GRANT' })
  const db = await app!.sql()
  expect(await db.search('people', 'ada', acme)).toHaveLength(1)
  await expect(db.search('people', 'ada')).rejects.toThrow('is partitioned')
})

test('a record from before a column fails the queries of that column', async () => {
  const db = await (await opened(changed({ pay: { machine: 'kv', columns: { cents: 'integer' } } }))).sql()
  await expect(db.query('select sum(cents) from pay')).rejects.toThrow('onMisfit')
  expect([await db.query('select name from pay'), warnings]).toEqual([[{ name: 'ada' }], []])
})

test('an index on a field that the validator lacks stops a local start and a plan', async () => {
  const value = z.object({ email: z.string() })
  const renamed = changed({ renamed: { machine: 'kv', value, indexes: { mail: { fields: ['mail'], unique: true } } } })
  const before = await head()
  await expect(opened(renamed)).rejects.toThrow('which the validator does not declare')
  const { steps } = await planSchema(owner, renamed)
  expect(steps.filter(({ target }) => target === 'renamed:mail')).toMatchObject([{ risk: 'impossible' }])
  expect(await head()).toBe(before)
})

test('the validator judges the commands of a replicated machine', async () => {
  const app = await opened({
    namespaces: { ...schema.namespaces, audit: { machine: 'log', value: z.number().min(0) } },
  })
  const list = { version: 1, initial: (): number[] => [], apply: (state: number[], n: number) => state.push(n) }
  const machine = await app.log('audit').replicate(list, { snapshots: 'scans' })
  await expect(machine.propose(-1)).rejects.toMatchObject({ code: 'ERR_SCHEMA_VALUE' })
  expect(await machine.propose(1)).toBe(1)
  await machine.close()
  expect(await new Operator(app).checkIndexes('people')).toMatchObject({ records: 1, missing: 0 })
})

test('sql without options has the kv and log namespaces, but no files and no entries of indexes', async () => {
  const { out, err } = await command(
    'sql',
    'select count(*) n from people, pay where exists (select 1 from audit)',
    '--all-partitions',
    '--format',
    'csv',
  )
  expect([out, err]).toEqual(['n\n1\n', expect.stringMatching(/^Warning: scans is left out[^\n]*\n$/)])
})

test('nothing changes while a step is impossible or lacks consent', async () => {
  const before = await head()
  const shorter = changed({ more: { machine: 'kv' }, pay: { machine: 'kv', keep: '30d' } })
  await expect(opened(shorter)).rejects.toThrow(/from 400 days to 30 days[^]*cipherlog apply FILE --yes/)
  expect(await apply(shorter)).toMatchObject({ code: 1, err: expect.stringContaining('need consent') })
  expect(JSON.parse((await apply(shorter, '--plan', '--json')).out).steps).toMatchObject([
    { risk: 'safe' },
    { risk: 'destructive' },
  ])
  const { steps: allowDestructive } = await planSchema(owner, changed({ pay: { machine: 'kv', keep: '399d' } }))
  await expect(applySchema(owner, shorter, { allowDestructive })).rejects.toMatchObject({ code: 'ERR_SCHEMA_CONSENT' })
  for (const wrong of [
    changed({ more: { machine: 'kv' }, pay: { machine: 'log' } }),
    changed({ more: { machine: 'log', keep: 'newest' } }),
    changed({}, { me: {} }),
  ]) {
    expect(await apply(wrong, '--yes')).toMatchObject({
      code: 1,
      err: expect.stringContaining('cannot have this schema'),
    })
    expect((await apply(wrong, '--plan')).code).toBe(1)
  }
  expect((await apply(schema, '--secret', 'apl')).code).toBe(2)
  expect(await head()).toBe(before)
  expect(await apply(shorter, '--yes')).toMatchObject({ code: 0, out: 'Applied 2 steps.\n' })
  expect(await apply(shorter)).toMatchObject({ code: 0, out: 'Nothing was changed.\n' })
  expect((await apply(schema)).err).toContain('Keep the namespace: more.')
})

test('with a secret, open changes nothing and names all that is lacking', async () => {
  vi.stubEnv('CIPHERLOG_SECRET', (await apply(schema, '--secret', 'api')).out).stubEnv('NODE_ENV', 'production')
  const before = await head()
  const unused = join(folder, 'unused')
  expect(
    await (await opened(schema, { local: unused })).kv('people', acme).findOne('mail', 'ada@example.org'),
  ).toMatchObject({ name: 'ada' })
  const more = changed(
    { people: { machine: 'kv', indexes: { age: { fields: ['age'] } } }, notes: { machine: 'log' } },
    { api: { read: ['people', 'pay'], write: ['audit'] } },
  )
  await expect(opened(more)).rejects.toThrow(
    /index age[^]*audit:envelope,append[^]*pay:read[^]*key of pay[^]*namespace notes/,
  )
  await opened(changed({ pay: { machine: 'kv', keep: '1d' } }))
  expect([await head(), existsSync(unused), warnings]).toEqual([before, false, ['schema-step-left']])
})

test('a program that connects with a secret loads no code of nodes', async () => {
  const listing = `import { registerHooks } from 'node:module'
    registerHooks({ load: (url, context, next) => (console.error(url), next(url, context)) })`
  const program = `import { open } from '${new URL('../../../packages/app/src/index.ts', import.meta.url).href}'
    const app = await open(${JSON.stringify(schema)})
    const people = app.kv('people', ${JSON.stringify(acme)})
    await people.put('ada', (await people.get('ada')).value)
    await app.close()`
  const words = [
    '--import',
    `data:text/javascript,${encodeURIComponent(listing)}`,
    '--input-type=module',
    '-e',
    program,
  ]
  const env = { ...process.env, CIPHERLOG_SECRET: (await apply(schema, '--secret', 'api')).out }
  const { stderr } = await promisify(execFile)(process.execPath, words, { env })
  const loaded = new Set(Array.from(stderr.matchAll(/\/packages\/(\w+)\/src\//g), ([, name]) => name))
  expect([...loaded].toSorted().join(' ')).toBe(
    'api app client common core crypto format merkle operator registry sql value',
  )
})

test('an older deployment is warned against applying its schema', async () => {
  const secret = (await apply(schema, '--secret', 'api')).out
  const pay = { machine: 'kv', keep: '2d' } as const
  const caution = 'a newer deployment'
  const messages: string[] = []
  for (const keep of ['2d', '900d'] as const)
    await opened(changed({ pay: { ...pay, keep } }), {
      secret,
      onWarning: ({ message }) => void messages.push(message),
    })
  expect(messages.map((each) => each.includes(caution))).toEqual([true, false])
  await expect(opened(changed({ pay, memos: { machine: 'log' } }), { secret })).rejects.toThrow(caution)
})

test('production opens no local cluster unless it is allowed', async () => {
  vi.stubEnv('NODE_ENV', 'production')
  await expect(opened(schema)).rejects.toMatchObject({ code: 'ERR_SECRET' })
  await opened(schema, { allowLocalInProduction: true })
})

test('a temporary cluster ignores CIPHERLOG_SECRET, and takes sums and polls', async () => {
  vi.stubEnv('CIPHERLOG_SECRET', (await apply(schema, '--secret', 'api')).out)
  for (const name of ['local', 'secret', 'passphrase', 'passphraseFile'])
    await expect(open(schema, { temporary: true, [name]: local })).rejects.toThrow(TypeError)
  const sums = defineSchema({
    namespaces: {
      load: { machine: 'vector', vector: { length: 2, maxAbs: 9, maxCount: 9 } },
      board: { machine: 'poll' },
    },
    clients: { api: { write: ['load', 'board'] } },
  })
  const app = await opened(sums, { local: undefined, temporary: true, as: 'api' })
  expect(app.cluster).not.toEqual(owner.cluster)
  await app.vector('load').add([1, 2])
  expect((await planSchema(app, { namespaces: sums.namespaces })).steps).toMatchObject([
    { target: 'board', risk: 'manual' },
  ])
})

test('a client that may only write is told how to put in a transaction without reading', async () => {
  const declared = defineSchema({
    namespaces: { tips: { machine: 'kv', readPolicy: 'granted' }, hints: { machine: 'kv' } },
    clients: { intake: { write: ['tips', 'hints'] } },
  })
  const intake = await opened(declared, { as: 'intake' })
  const reader = await opened(declared)
  for (const [namespace, name, code] of [
    ['tips', 'PolicyError', 'ERR_POLICY_READ'],
    ['hints', 'CipherlogError', 'ERR_KEY_MISSING'],
  ] as const) {
    await reader.kv(namespace).put('a', 1)
    const kv = intake.kv(namespace)
    const message = expect.stringContaining('expiresAt')
    await expect(intake.transaction((tx) => tx.put(kv, 'a', 2))).rejects.toMatchObject({ name, code, message })
    await intake.transaction((tx) => tx.put(kv, 'a', 3, { subject: null, expiresAt: null }))
    expect((await reader.kv(namespace).get('a'))?.value).toBe(3)
  }
})

test('the command that a refused secret names gives the client a new secret', async () => {
  const declared: Schema = { namespaces: { leads: { machine: 'kv' } }, clients: { desk: { read: ['leads'] } } }
  await apply(declared, '--secret', 'desk')
  rmSync(join(local, 'client-desk.keyring'))
  const [, advice] = /`cipherlog (clients replace .*?) FILE`/.exec((await apply(declared, '--secret', 'desk')).err)!
  const file = join(local, 'desk-2.secret')
  expect(await command(...advice!.split(' '), file)).toMatchObject({ code: 0 })
  const desk = await opened(declared, { secret: readFileSync(file, 'utf8') })
  expect(await desk.kv('leads').get('none')).toBeUndefined()
})

test('--out writes a private file, keeps it when the command is repeated, and overwrites nothing', async () => {
  // Without its marker, the folder keeps no copy of a secret, as in production.
  const [marker, file, other] = [onDemandMarker(local), join(folder, 'till.secret'), join(folder, 'other.secret')]
  renameSync(marker, `${marker}.off`)
  onTestFinished(() => renameSync(`${marker}.off`, marker))
  const declared: Schema = {
    namespaces: { sales: { machine: 'kv' } },
    clients: { till: { write: ['sales'] }, spare: {} },
  }
  const issue = (out: string, client = 'till') => apply(declared, '--secret', client, '--out', out)
  const refused = { code: 78, err: expect.stringContaining('ERR_FILE') }

  const before = await head()
  writeFileSync(other, 'mine')
  for (const out of [other, folder, join(folder, 'no/folder')]) expect(await issue(out)).toMatchObject(refused)
  expect([await head(), readFileSync(other, 'utf8')]).toEqual([before, 'mine'])

  const first = await issue(file)
  const secret = readFileSync(file, 'utf8')
  expect([first.code, statSync(file).mode & 0o777, existsSync(join(local, 'client-till.keyring'))]).toEqual([
    0,
    0o600,
    false,
  ])
  expect(first.out + first.err).not.toContain(secret.trim())
  expect(await issue(file)).toMatchObject({ code: 0, out: 'Nothing was changed.\n' })
  const json = async (...flags: string[]) => JSON.parse((await apply(declared, '--json', ...flags)).out) as object
  expect(await json('--secret', 'till', '--out', file)).toEqual({ ...(await json()), secretFile: file })
  expect(await json()).not.toHaveProperty('secretFile')
  expect(await issue(file, 'spare')).toMatchObject(refused)
  await (await opened(declared, { secret })).kv('sales').put('a', 1)

  await command('clients', 'revoke', 'till', '--reason', 'leaked', '--yes')
  expect(await issue(file)).toMatchObject(refused)
  expect(readFileSync(file, 'utf8')).toBe(secret)
})

test('an index needs consent while a writer cannot open the older records', async () => {
  const pay = { machine: 'kv', indexes: { cents: { fields: ['cents'] } } } as const
  const { steps } = await planSchema(owner, changed({ pay }, { api: { read: ['*'], write: ['*'], erase: true } }))
  expect(steps).toContainEqual(expect.objectContaining({ action: 'give-older-keys', risk: 'manual' }))
  expect(steps.at(-1)).toMatchObject({ action: 'create-index', risk: 'destructive' })
})

test('a local client that gains a right reads the older records', async () => {
  const app = await opened(changed({}, { api: { ...schema.clients!.api, read: ['*'] } }), { as: 'api' })
  expect(warnings).toContain('rights-from-schema')
  expect((await app.kv('pay').get('ada'))?.value).toEqual({ cents: 'many' })
})

test('locking out a writer, lifting a quota and giving a shared key need consent', async () => {
  const operator = new Operator(owner, { onWarning })
  await operator.addClient({
    label: 'sensor',
    grants: [{ namespaces: 'more', operations: ['put'], bytesPerMinute: 99 }],
  })
  await operator.ensureNamespace({
    name: 'twin',
    machine: 'kv',
    keyset: owner.view.current.registry.namespace('more')!.keyset,
  })
  const namespaces = { more: { machine: 'kv' } } as const
  const plans = [
    await planSchema(owner, { namespaces: { more: { machine: 'kv', indexes: { a: { fields: ['a'] } } } } }),
    await planSchema(owner, { namespaces, clients: { sensor: { write: ['more'] } } }),
    await planSchema(owner, { namespaces, clients: { bi: { read: ['more'] } } }, { keyrings: { bi: new Keyring() } }),
  ]
  for (const { steps } of plans) expect(steps).toMatchObject([{ risk: 'destructive' }])
})

test('a client whose invitation was not saved gets its keys from the next run', async () => {
  const next = { namespaces: { pay: schema.namespaces.pay }, clients: { late: { read: ['pay'] } } }
  const saved: Uint8Array[] = []
  const save = (bytes: Uint8Array) =>
    saved.push(bytes) === 1 ? Promise.resolve() : Promise.reject(new Error('disk full'))
  await expect(applySchema(owner, next, { keyrings: { late: new Keyring([], { save }) }, onWarning })).rejects.toThrow(
    'disk full',
  )
  const keyring = Keyring.fromBytes(saved[0]!)
  await applySchema(owner, next, { keyrings: { late: keyring }, onWarning })
  const secret = encodeSecret({ endpoints: owner.replicas.endpoints, trustPolicy: owner.trustPolicy, keyring })
  expect((await (await opened(next, { secret })).kv('pay').get('ada'))?.value).toEqual({ cents: 'many' })
})

test('a new quota before a grant without one needs consent', async () => {
  const grants = [{ namespaces: 'people', operations: ['put'], bytesPerMinute: 1 }]
  const { steps } = await planSchema(owner, changed({}, { api: { ...schema.clients!.api, read: ['*'], grants } }))
  expect(steps[0]).toMatchObject({ action: 'set-grants', risk: 'destructive' })
})

test('a unique index that meets duplicates leaves nothing behind, and an error names no key of a map', async () => {
  const votes = { machine: 'kv', value: z.record(z.string(), z.number()) } as const
  const app = await opened({ namespaces: { votes } })
  for (const name of ['a', 'b']) await app.kv('votes').put(name, { seat: 1 })
  const indexes = { seat: { fields: ['seat'], unique: true } }
  await expect(opened({ namespaces: { votes: { ...votes, indexes } } })).rejects.toMatchObject({
    code: 'ERR_NOT_UNIQUE',
    message: expect.stringMatching(/"[ab]" and "[ab]".*nothing refuses further duplicates/),
    details: { namespace: 'votes', index: 'seat', duplicates: [expect.anything()] },
  })
  for (const name of ['c', 'd']) await app.kv('votes').put(name, { seat: 2 })
  await expect(app.kv('votes').put('e', { 'ada@example.org': 'x' as never })).rejects.toMatchObject({
    message: expect.not.stringContaining('ada@'),
    details: { path: ['*'] },
  })
})

test('a working index is not dropped for a unique one, which duplicates could stop', async () => {
  const desks = (indexes: Record<string, NewIndex>): Schema => ({ namespaces: { desks: { machine: 'kv', indexes } } })
  const [code, room] = [{ fields: ['code'], unique: true }, { fields: ['room'] }]
  const kv = (await opened(desks({ code, room }))).kv('desks')
  await kv.put('a', { code: 'n1', room: 7 })
  await kv.put('b', { code: 'N1', room: 7 })
  const before = await head()
  for (const next of [
    desks({ code: { ...code, ignoreCase: true } }),
    desks({ code: { ...code, fields: ['room'] } }),
    desks({ room: { ...room, unique: true } }),
  ]) {
    expect(await apply(next, '--yes')).toMatchObject({ code: 1, err: expect.stringContaining('under another name') })
  }
  expect(await head()).toBe(before)
  await expect(kv.put('c', { code: 'n1' })).rejects.toMatchObject({ code: 'ERR_NOT_UNIQUE' })

  expect(await apply(desks({ code: { fields: ['code'], ignoreCase: true } }), '--yes')).toMatchObject({
    code: 0,
    err: expect.stringMatching(/no longer refuses duplicates[^]*ignoring letter case/),
  })
  expect((await kv.findPage('code', 'n1')).entries).toHaveLength(2)
})

test("open refuses an administrator's folder whose nodes run elsewhere", async () => {
  const remote = join(folder, 'remote')
  cpSync(join(local, 'cipherlog.toml'), join(remote, 'cipherlog.toml'))
  await expect(opened(schema, { local: remote })).rejects.toThrow('runs elsewhere')
})

test('a schema with too many events for one request leaves steps for the next', async () => {
  const namespaces = Object.fromEntries(Array.from({ length: 22 }, (_, i) => [`n${i}`, { machine: 'kv' } as const]))
  const { steps, left } = await applySchema(owner, { namespaces }, { draft: true, onWarning })
  expect([steps.length, left.length]).toEqual([21, 1])
})

test('two operators apply a schema through requests, and an ordinary folder keeps no secret', async () => {
  const [second, operator] = [new Keyring(), new Operator(owner, { onWarning })]
  await operator.setOperators({ add: [requestToOperate(second, owner.cluster)], threshold: 2 })
  const next = changed(
    { cars: { machine: 'kv', indexes: { plate: { fields: ['plate'] } } } },
    { job: { read: ['pay', 'cars'], write: ['cars'] } },
  )
  expect((await apply(next, '--yes')).err).toContain('--request')
  renameSync(onDemandMarker(local), join(folder, 'marker'))
  onTestFinished(() => renameSync(join(folder, 'marker'), onDemandMarker(local)))
  const round = (n: number) => apply(next, '--yes', '--secret', 'job', '--request', join(folder, `request-${n}`))
  for (const n of [1, 2, 3]) {
    const before = await head()
    expect(await round(n)).toMatchObject({ code: 0, out: expect.stringContaining('operators sign') })
    expect(await head()).toBe(before)
    await operator.submitSigned([
      signRequest(signRequest(readFileSync(join(folder, `request-${n}`), 'utf8'), second), owner.keyring),
    ])
  }
  const job = await opened(next, { secret: (await round(4)).out })
  await job.kv('cars').put('a', { plate: 'AB' })
  expect((await job.kv('pay').get('ada'))?.value).toEqual({ cents: 'many' })
  await expect((await opened(next, { as: 'api' })).kv('cars').get('a')).rejects.toMatchObject({
    code: 'ERR_KEY_MISSING',
  })
  expect(await round(5)).toMatchObject({ code: 1, out: '', err: expect.stringContaining('its keys are not here') })
  expect(existsSync(join(local, 'client-job.keyring'))).toBe(false)
})
