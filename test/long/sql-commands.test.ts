/** `cipherlog sql`, and the limits of the agent's view. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { request } from 'node:http'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { run } from '@cipherlog/cli'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { eventually } from '../../packages/testkit/src/eventually.ts'
import { root } from '../../scripts/pack/entries.ts'
import { createKv, passphrase, startProcesses, type ProcessCluster } from '../integration/processes.ts'
import { startAgent } from '../support/agent.ts'

let cluster: ProcessCluster
beforeAll(async () => {
  cluster = await startProcesses({ nodes: 1 })
  await createKv(cluster, 'cars')
  await cluster.log.kv('cars').put('=a,b', { km: 9007199254740993n, name: "L'Été", by: { day: '2031-05-06' } })
})
afterAll(() => cluster.close())

const env = { CIPHERLOG_PASSPHRASE: passphrase }
const numbers = 'with recursive n(i) as (select 1 union all select i + 1 from n)'
const endless = `${numbers} select count(*) from n`

async function sql(words: string[], input: string | Buffer = '', isTTY = false) {
  const io = { ...testIo(env), stdin: Readable.from([Buffer.from(input)]) }
  Object.assign(io.stdin, { isTTY })
  const code = await run(['--dir', cluster.directory, 'sql', '--namespace', 'cars', ...words], io)
  return { code, out: io.out(), err: io.err() }
}

test.each([
  [[], 'name  km\n────  ────────────────\n=a,b  9007199254740993\n'],
  [['--format', 'csv'], 'name,km\n"\t=a,b",9007199254740993\n'],
  [['--format', 'excel'], '\ufeffname,km\n"\t=a,b",9007199254740993\n'],
  [['--format', 'json'], '[{"name":"=a,b","km":9007199254740993}]\n'],
  [['--json'], '{"name":"=a,b","km":"9007199254740993"}\n'],
])('the command prints a result with %j', async (flags, out) => {
  const query = "select name, value->>'km' km from cars where km > ? and name = ?"
  expect(await sql([query, '9007199254740992', '=a,b', ...flags])).toEqual({ code: 0, out, err: '' })
})

test('with --json, the command prints the warning of each statement on standard error', async () => {
  const cars = cluster.log.kv('cars')
  await cars.put('zoned', { at: '2033-03-09T23:30:00-05:00' })
  onTestFinished(async () => void (await cars.delete('zoned')))
  const { out, err } = await sql(
    ['--json'],
    "select name from cars where value->>'at' > '2033-03-09 12:00';\n".repeat(2),
  )
  expect(out).toBe('{"name":"zoned"}\n'.repeat(2))
  expect(err).toMatch(/^(\{"warnings":\["[^\n]*zone[^\n]*"\]\}\n){2}$/)
})

test('a table can have more rows than a call has arguments', async () => {
  expect((await sql([`${numbers} select i from n limit 200000`])).out.endsWith('\n200000\n')).toBe(true)
})

test('a script ends at its first error, and a prompt continues', async () => {
  const [input, err] = ["select\n';' a; select nothing;\nselect 2 b;\n", expect.stringContaining('ERR_SQL') as string]
  expect(await sql(['--json'], input)).toEqual({ code: 1, out: '{"a":";"}\n', err })
  expect(await sql(['--json'], input, true)).toEqual({ code: 0, out: '{"a":";"}\n{"b":2}\n', err })
  expect(await sql(['--format', 'csv'], 'select 1 a where false')).toMatchObject({ code: 0, out: 'a\n' })
})

test('a script is decoded as an import is', async () => {
  const script = "select count(*) n from cars where value->>'name' = 'L''Été';\r\n"
  for (const encoding of ['utf8', 'utf16le'] as const)
    expect(await sql(['--json'], Buffer.from(`\ufeff${script}`, encoding))).toMatchObject({ code: 0, out: '{"n":1}\n' })
  const refused = await sql(['--json'], Buffer.from(script, 'latin1'))
  expect(refused).toEqual({
    code: 78,
    out: '',
    err: expect.stringContaining('line 1: this is not UTF-8 text') as string,
  })
})

test.each(['csv', 'json'])('a result in many pieces is whole with --format %s', async (format) => {
  const { out } = await sql([`${numbers} select i from n limit 30000`, '--format', format])
  const found =
    format === 'csv' ? out.split('\n').slice(1, -1).map(Number) : (JSON.parse(out) as { i: number }[]).map(({ i }) => i)
  expect(found).toEqual(Array.from({ length: 30_000 }, (_, i) => i + 1))
})

test('the command and the agent take columns and searches', async () => {
  const flags = (prefix: string) => [
    ...['cars.model=text:name', 'cars.sold=date:["by","day"]'].flatMap((column) => [`${prefix}column`, column]),
    `${prefix}search`,
    'cars.model',
  ]
  const row = { model: "L'Été", sold: '2031-05-06' }
  expect(JSON.parse((await sql([...flags('--'), '--words', "l'ete", '--json'])).out)).toMatchObject(row)
  const query = ['select 7 / ? part from cars where sold = ?', '2.0', '2031-05-06T02:00+02:00', '--json']
  expect((await sql([...flags('--'), ...query])).out).toBe('{"part":3.5}\n')
  expect((await sql(['select 1', '--column', 'cars.name=text'])).err).toContain('cars.my_name=text:name')
  expect(await sql(['select km from cars', '--column', 'cars.km=date'])).toMatchObject({
    code: 1,
    err: expect.stringContaining('"=a,b"') as string,
  })
  const agent = await startAgent(cluster.directory, '--sql', 'cars', ...flags('--sql-'))
  onTestFinished(async () => void (await agent.stop()))
  const search = (table: string) => agent.call('POST', '/v1/sql/search', { body: { table, words: "L'ÉTÉ" } })
  expect((await search('cars')).json).toMatchObject({ rows: [row] })
  expect((await search('vans')).status).toBe(400)
})

test('the command and the agent keep misfits, warn of absent fields, and search one partition', async () => {
  const north = cluster.log.kv('cars', { partition: 'north' })
  await north.put('van', { km: 'far', name: 'Été' })
  onTestFinished(async () => void (await north.delete('van')))
  const flags = (prefix: string) =>
    [
      'column=cars.km=integer',
      'column=cars.model=text:name',
      'column=cars.hue=text',
      'search=cars.model',
      'keep-misfits',
    ].map((flag) => prefix + flag)
  const [rows, warnings] = [[{ name: 'van', km: null }], /cars\.km.*"hue"/s]
  const { out, err } = await sql([...flags('--'), '--words', 'ete', '--partition', 'north', '--format', 'json'])
  expect(JSON.parse(out)).toMatchObject(rows)
  expect(err).toMatch(warnings)
  expect((await sql(['select name from cars where time > unixepoch(?)', '2031-05-06'])).err).toContain(
    'The query is refused',
  )
  const agent = await startAgent(cluster.directory, '--sql', 'cars', ...flags('--sql-'))
  onTestFinished(async () => void (await agent.stop()))
  const body = { table: 'cars', words: 'ete', partition: 'north' }
  expect((await agent.call('POST', '/v1/sql/search', { body })).json).toMatchObject({ rows })
  expect(agent.printed()).toMatch(/cars\.km.*hue/s)
})

test('the command and the agent confine a query to a partition, and the command takes a schema module', async () => {
  const south = cluster.log.kv('cars', { partition: 'south' })
  await south.put('bus', { seats: '40', doors: 'some', line: 'Harbour' })
  onTestFinished(async () => void (await south.delete('bus')))
  const [module, statements] = [join(cluster.directory, 'schema.mts'), join(cluster.directory, 'schema.sql')]
  const cars = { machine: 'kv', columns: { seats: 'integer', doors: 'integer' }, search: ['line'] }
  writeFileSync(module, `export default ${JSON.stringify({ namespaces: { cars, vans: { machine: 'kv' } } })}`)
  writeFileSync(statements, 'create view fleet as select * from cars')
  const within = (...words: string[]) => sql([...words, '--partition', 'south', '--format', 'json'])
  const asked = ['select seats, doors, kind from cars', '--schema', module, '--column', 'cars.kind=text:line']
  expect(await within(...asked)).toMatchObject({ code: 1, err: expect.stringContaining('--keep-misfits') as string })
  expect(await within(...asked, '--keep-misfits')).toEqual({
    code: 0,
    out: '[{"seats":40,"doors":null,"kind":"Harbour"}]\n',
    err: expect.stringContaining('cars.doors') as string,
  })
  const search = ['--words', 'harbour', '--schema', module]
  expect(JSON.parse((await within(...search, '--keep-misfits')).out)).toMatchObject([{ name: 'bus' }])
  expect(await sql([...search, '--partition', 'west', '--format', 'json'])).toMatchObject({ code: 0, out: '[]\n' })
  expect((await sql(['select count(*) n from fleet', '--schema', statements, '--json'])).out).toBe('{"n":2}\n')
  expect((await within('select * from fleet', '--schema', statements)).err).toContain('cannot filter "fleet"')
  const agent = await startAgent(cluster.directory, '--sql', 'cars')
  onTestFinished(async () => void (await agent.stop()))
  const ask = (partition: string) =>
    agent.call('POST', '/v1/sql', { body: { query: 'select name from cars', partition } })
  expect([(await ask('south')).json, (await ask('')).status]).toEqual([{ rows: [{ name: 'bus' }] }, 400])
})

test('the command and the agent show a tenant a table without partitions only if it is shared', async () => {
  const query = 'select count(*) n from cars'
  const words = [query, '--partition', 'south', '--json']
  expect(await sql(words)).toMatchObject({ code: 1, err: expect.stringContaining('--shared') as string })
  expect((await sql([...words, '--shared', 'cars'])).out).toBe('{"n":1}\n')
  const agent = await startAgent(cluster.directory, '--sql', 'cars')
  onTestFinished(async () => void (await agent.stop()))
  const ask = async (shared?: string[]) =>
    (await agent.call('POST', '/v1/sql', { body: { query, partition: 'south', shared } })).json
  expect([await ask(), await ask(['cars'])]).toMatchObject([{ error: { code: 'ERR_SQL' } }, { rows: [{ n: 1 }] }])
})

test('with --sql-expiry-rewrite, an expired value leaves the queries at once, and the file when the agent stops', async () => {
  const file = join(cluster.directory, 'expiry.db')
  const flags = ['--sql', 'cars', '--sql-file', file, '--sql-expiry-rewrite', '600']
  const agent = await startAgent(cluster.directory, ...flags)
  const body = { query: "select name from cars where name = 'rented'" }
  const rows = async () => (await agent.call('POST', '/v1/sql', { body })).json
  const isOnDisk = () => [file, `${file}-wal`].some((each) => existsSync(each) && readFileSync(each).includes('a week'))
  await cluster.log.kv('cars').put('rented', 'for a week', { expiresIn: 8000 })
  expect(await rows()).toEqual({ rows: [{ name: 'rented' }] })
  await eventually(async () => expect(await rows()).toEqual({ rows: [] }))
  expect([isOnDisk(), await agent.stop(), isOnDisk()]).toEqual([true, 0, false])
})

test('the agent ends an endless query, serves other calls meanwhile, and then answers the waiting queries', async () => {
  const file = join(cluster.directory, 'agent.db')
  const agent = await startAgent(cluster.directory, '--sql', 'cars', '--sql-timeout', '2', '--sql-file', file)
  const ending = agent.call('POST', '/v1/sql', { body: { query: endless } })
  expect((await agent.call('PUT', '/v1/kv/cars/new', { body: 5 })).status).toBe(200)
  const body = { query: 'select value from cars where name = ?', parameters: ['new'] }
  expect((await agent.call('POST', '/v1/sql', { body })).json).toEqual({ rows: [{ value: '5' }] })
  expect(await ending).toMatchObject({ status: 422, json: { error: { code: 'ERR_SQL_LIMIT' } } })
  expect([await agent.stop(), agent.printed()]).toEqual([0, ''])
})

test('the agent limits the memory and the result of a query', async () => {
  await expect(startAgent(cluster.directory, '--sql', 'none')).rejects.toThrow('ERR_POLICY_NAMESPACE')
  const agent = await startAgent(cluster.directory, '--sql', 'cars', '--sql-timeout', '600')
  onTestFinished(async () => void (await agent.stop()))
  const answerTo = async (query: string) => String((await agent.call('POST', '/v1/sql', { body: { query } })).bytes)
  expect(await answerTo(`${numbers} select randomblob(1e6) from n limit 1500`)).toContain('512 MiB')
  expect(await answerTo('select zeroblob(3e6)')).toContain('The result exceeds')
})

test('an endless query blocks no other call, and does not outlive an agent that is killed', async () => {
  const [file, socketPath] = [join(cluster.directory, 'killed.db'), join(cluster.directory, 'killed.sock')]
  const flags = ['--socket', socketPath, '--sql', 'cars', '--sql-file', file, '--sql-timeout', '3600']
  const words = [join(root, 'packages/cli/bin/cipherlog.js'), '--dir', cluster.directory, 'agent', ...flags]
  const agent = spawn(process.execPath, words, { env })
  onTestFinished(() => void agent.kill('SIGKILL'))
  await once(agent.stdout, 'data')
  const statusOf = async (method: string, path: string) => {
    const sending = request({ socketPath, method, path, agent: false, headers: { 'content-type': 'application/json' } })
    const [answer] = await once(sending.end(JSON.stringify({ query: endless })), 'response')
    return (answer as { statusCode: number }).statusCode
  }
  expect(await statusOf('POST', '/v1/sql?timeoutMs=1000&linearizable=false')).toBe(503)
  expect(await statusOf('PUT', '/v1/kv/cars/meanwhile')).toBe(200)
  await expect(cluster.log.sql(['cars'], { file })).rejects.toMatchObject({ code: 'ERR_LOCKED' })
  agent.kill('SIGKILL')
  await eventually(async () => (await cluster.log.sql(['cars'], { file })).close())
})
