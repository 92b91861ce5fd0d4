/** A project with a local node, in a shell that holds the secret of production. */
import { existsSync, mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { run } from '@cipherlog/cli'
import { Cipherlog, type Warning } from '@cipherlog/client'
import { toHex } from '@cipherlog/core'
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { open, type AppOptions, type Schema } from '../../../packages/app/src/index.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { eventually } from '../../../packages/testkit/src/eventually.ts'

const project = realpathSync(mkdtempSync(join(tmpdir(), 'cipherlog-which-')))
const [local, remote, secretFile] = ['.cipherlog', 'remote', 'secret'].map((name) => join(project, name)) as [
  string,
  string,
  string,
]
const before = process.cwd()
const schema = {
  namespaces: { cards: { machine: 'kv' }, spent: { machine: 'counter' }, scans: { machine: 'files' } },
  clients: { till: { read: ['*'], write: ['*'] } },
} as const
const warnings: Warning[] = []
const onWarning = (warning: Warning) => void warnings.push(warning)
const codes = () => warnings.splice(0).map(({ code }) => code)
let laptop: Cipherlog
let production: Cipherlog
let secret: string

async function command(line: string, env: Record<string, string> = {}) {
  const io = testIo(env)
  return { code: await run(line.split(' '), io), out: io.out(), err: io.err() }
}

async function clusterOf(options: AppOptions<'till'>): Promise<string> {
  const app = await open(schema, { onWarning, ...options })
  await app.close()
  return toHex(app.cluster)
}

beforeAll(async () => {
  for (const name of ['PASSPHRASE', 'DIR', 'SECRET', 'SECRET_FILE']) vi.stubEnv(`CIPHERLOG_${name}`, undefined)
  process.chdir(project)
  writeFileSync('cards.mjs', `export default ${JSON.stringify(schema)}`)
  laptop = await open(schema, { onWarning })
  production = await open(schema, { local: remote, onWarning })
  secret = (await command('apply cards.mjs --secret till --dir remote')).out.trim()
  writeFileSync(secretFile, `\ufeff${secret}\r\n`)
})
afterEach(() => {
  vi.stubEnv('CIPHERLOG_SECRET', undefined).stubEnv('CIPHERLOG_SECRET_FILE', undefined)
  warnings.length = 0
})
afterAll(async () => {
  process.chdir(before)
  vi.unstubAllEnvs()
  await Promise.all([laptop.close(), production.close()])
  for (const folder of [local, remote]) await command(`down --dir ${folder}`)
  rmSync(project, { recursive: true })
})

test('open names the folder of a cluster that it creates, and says nothing when it joins one or makes a temporary one', async () => {
  expect(warnings.map(({ message }) => message)).toEqual(
    [local, remote].map((path) => `Created a local cluster in ${path}`),
  )
  expect(codes()).toEqual(['cluster-created', 'cluster-created'])
  await clusterOf({})
  vi.stubEnv('CIPHERLOG_SECRET', secret)
  const emit = vi.spyOn(process, 'emitWarning')
  onTestFinished(() => emit.mockRestore())
  await clusterOf({ temporary: true })
  expect([codes(), emit.mock.calls]).toEqual([[], []])
})

const variables = ['CIPHERLOG_SECRET', 'CIPHERLOG_SECRET_FILE'] as const
const envOf = (name: (typeof variables)[number]): Record<string, string> => ({
  [name]: name === 'CIPHERLOG_SECRET' ? secret : secretFile,
})

test.each(variables)('with %s, the library refuses two clusters, unless an argument decides', async (name) => {
  vi.stubEnv(name, envOf(name)[name])
  for (const options of [{}, { local: remote }, { local: 'absent' }])
    expect(await clusterOf(options)).toBe(toHex(production.cluster))
  await expect(Cipherlog.open()).rejects.toMatchObject({ code: 'ERR_DIRECTORY' })
  const logs = [await Cipherlog.open(local, { onWarning }), await Cipherlog.fromSecret()]
  await Promise.all(logs.map((log) => log.close()))
  expect(logs.map(({ cluster }) => cluster)).toEqual([laptop.cluster, production.cluster])
  expect(codes()).toEqual([])
})

test.each(variables)('with %s of another cluster, a command runs only with --dir', async (name) => {
  const refused = { code: 78, out: '', err: expect.stringContaining('Two clusters could be meant') }
  await laptop.kv('cards').put('kept', 1)
  for (const line of ['erase cards kept --yes', 'apply cards.mjs', 'keys rewrap cards', 'backup copy', 'down'])
    expect(await command(line, envOf(name))).toMatchObject(refused)
  expect(await command('namespaces list', { ...envOf(name), CIPHERLOG_DIR: local })).toMatchObject(refused)
  expect(await laptop.kv('cards').get('kept')).toBeDefined()
  const allowed = { code: 0, err: '' }
  expect(await command('namespaces list --dir .cipherlog', envOf(name))).toMatchObject(allowed)
  expect(await command('namespaces list', { ...envOf(name), CIPHERLOG_DIR: remote })).toMatchObject(allowed)
})

test('a secret that cannot be compared with the folder stops a command without --dir', async () => {
  for (const name of variables) {
    const { code, err } = await command('namespaces list', { [name]: 'cut' })
    expect([code, err]).toEqual([78, expect.stringContaining('cannot be compared')])
    expect(await command('namespaces list --dir .cipherlog', { [name]: 'cut' })).toMatchObject({ code: 0, err: '' })
  }
})

test('an unusable file of a secret is an error that quotes nothing, and never selects the local node', async () => {
  writeFileSync('empty', '\n')
  for (const path of ['absent', 'empty', project, secret]) {
    vi.stubEnv('CIPHERLOG_SECRET_FILE', path)
    await expect(clusterOf({})).rejects.toMatchObject({
      code: 'ERR_SECRET',
      message: expect.not.stringContaining(secret),
    })
  }
})

test('a secret and its file may both be set only if they are equal', async () => {
  vi.stubEnv('CIPHERLOG_SECRET', secret).stubEnv('CIPHERLOG_SECRET_FILE', secretFile)
  expect(await clusterOf({})).toBe(toHex(production.cluster))
  vi.stubEnv('CIPHERLOG_SECRET', (await command('apply cards.mjs --secret till')).out)
  await expect(clusterOf({})).rejects.toMatchObject({ code: 'ERR_SECRET' })
  await expect(Cipherlog.fromSecret()).rejects.toMatchObject({ code: 'ERR_SECRET' })
})

test('plans, erasures and questions name their cluster', async () => {
  const id = toHex(laptop.cluster)
  const named = `Cluster: local (${id.slice(0, 8)}) in ${local}\n`
  for (const line of [
    'apply cards.mjs --plan',
    'apply cards.mjs',
    'erase cards a --yes --timeout 0s --allow-empty',
    'erase --whole-partition x --namespaces cards --dry-run',
    'files erase scans a --yes --timeout 0s --allow-empty',
  ]) {
    expect((await command(line)).err).toContain(named)
    expect(JSON.parse((await command(`${line} --json`)).out)).toMatchObject({ cluster: id })
  }
  const io = { ...testIo(), stdin: Object.assign(new PassThrough().end('n\n'), { isTTY: true }) }
  expect(await run(['cluster', 'groups', 'on'], io)).toBe(2)
  expect(io.err()).toContain(`${named}Let the cluster have many logs?`)
})

test('a sidecar refuses a --dir that holds no cluster', async () => {
  for (const line of [
    'agent --socket a.sock',
    'bridge out cards cards --offsets offsets',
    'keys rewrap cards',
    'keys rekey spent',
  ]) {
    const { code, err } = await command(`${line} --dir remot`, { CIPHERLOG_SECRET: secret })
    expect([code, err]).toEqual([78, expect.stringContaining('no cluster in remot')])
  }
  expect(existsSync('remot')).toBe(false)
})

test.each(variables)('without a cluster in its folder, a sidecar runs from %s', async (name) => {
  mkdirSync('bare', { recursive: true })
  const keyset = toHex(production.view.current.registry.namespace('spent')!.keyset)
  const { out, err } = await command('keys rekey spent --json', { ...envOf(name), CIPHERLOG_DIR: 'absent' })
  expect(JSON.parse(out || err)).toMatchObject({ keyset, moved: 0 })
  expect(await command('keys rekey spent --dir bare', envOf(name))).toMatchObject({ code: 78 })
  process.chdir('bare')
  onTestFinished(() => process.chdir(project))
  const stop = new AbortController()
  const io = { ...testIo(envOf(name)), stopSignal: () => stop.signal }
  const agent = run(['agent', '--socket', 'a.sock'], io)
  await eventually(() => expect(io.out()).toContain('listening'))
  stop.abort()
  expect([await agent, io.err()]).toEqual([0, ''])
})

test('a secret that is too long for a variable names CIPHERLOG_SECRET_FILE', async () => {
  const vector = { length: 2, maxAbs: 9, maxCount: 9 }
  const wide: Schema = { namespaces: { load: { machine: 'vector', vector } }, clients: { chart: { read: ['load'] } } }
  writeFileSync('wide.mjs', `export default ${JSON.stringify(wide)}`)
  await command('apply wide.mjs')
  for (const line of ['apply wide.mjs --secret chart --json', 'clients add plot --secret --read --grant load --json']) {
    const { out, err } = await command(line)
    expect((out + err).includes('set CIPHERLOG_SECRET_FILE')).toBe(true)
  }
})
