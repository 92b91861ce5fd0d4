/**
 * Every kind of read, by readers who lack a key or a grant. Each read covers two entries, one under each version of its key. A
 * result must have both, mark or report what it lacks, or fail. The tests build on each other.
 */
import { cp, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { run } from '@cipherlog/cli'
import { Cipherlog, createKeyringFile } from '@cipherlog/client'
import * as merging from '@cipherlog/merging'
import { Operator } from '@cipherlog/operator'
import { formatProfile } from '@cipherlog/client/profile'
import { errorCode } from '@cipherlog/core'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { applySchema } from '../../../packages/app/src/index.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { passphrase, startInProcess, type ProcessCluster } from '../../integration/processes.ts'
import { startAgent, type TestAgent } from '../../support/agent.ts'
import { quickenKeyring } from '../../support/quick-keyring.ts'

const granted = { readPolicy: 'granted' } as const
const namespaces = {
  cars: {
    machine: 'kv',
    ...granted,
    indexes: { plate: { fields: ['plate'], unique: true }, make: { fields: ['make'] } },
  },
  notes: { machine: 'kv', ...granted },
  sorted: { machine: 'kv', ...granted, ordered: true },
  events: { machine: 'log', ...granted },
  moves: { machine: 'log', ...granted },
  scans: { machine: 'files', ...granted },
  spent: { machine: 'counter' },
  load: { machine: 'vector', vector: { length: 1, maxAbs: 9, maxCount: 9 } },
} as const
const names = ['a-old', 'a-new']
const acme = { partition: 'acme' }
const positions: string[] = []
let cluster: ProcessCluster
let consumers = 0

const folderOf = (reader: string): string => join(dirname(cluster.directory), reader)

async function attempt(reader: string, line: string) {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase, CIPHERLOG_NEW_PASSPHRASE: passphrase })
  const code = await run(['--dir', folderOf(reader), '--json', ...line.split(' ')], io)
  return { code, out: io.out(), err: io.err() }
}

async function administer(line: string): Promise<void> {
  const { code, err } = await attempt('cluster', line)
  expect(code, `${line}: ${err}`).toBe(0)
}

async function connect(reader: string): Promise<Cipherlog> {
  return Cipherlog.open(folderOf(reader), { passphrase })
}

const setsOf = (log: Cipherlog) => log.kv<merging.MergingSet>('notes', { partition: 'sets' })
const machine = { version: 1, initial: (): unknown[] => [], apply: (seen: unknown[], name: unknown) => seen.push(name) }

async function write(name: string): Promise<void> {
  const log = await connect('cluster')
  await log.kv('cars', acme).put(name, { plate: name, make: 'Saab' })
  positions.push((await log.kv('notes', acme).put('versions', name)).position)
  await merging.sync(setsOf(log), name, merging.set, merging.set.add(merging.set.empty, name, name))
  await log.kv('sorted').put(name, 1)
  await log.log('events', acme).append(name, { tags: { kind: 'sale' } })
  const instance = await log.log('moves').replicate(machine)
  await instance.propose(name).finally(() => instance.close())
  await log.files('scans', acme).put(name, new Uint8Array(9))
  for (const cell of [name, ''])
    await Promise.all([log.counter('spent').add(1n, { cell }), log.vector('load').add([1], { cell })])
  await log.close()
}

beforeAll(async () => {
  cluster = await startInProcess({ nodes: 1 })
  await applySchema(
    cluster.log,
    { namespaces: { ...namespaces, offsets: { machine: 'kv' } } },
    { onWarning: () => undefined },
  )
  const readers = {
    'no older key': '--read --grant offsets',
    'no newer key': '--read --grant *',
    'lost grant': '--read --grant *',
  }
  for (const [reader, flags] of Object.entries(readers)) {
    const name = reader.replaceAll(' ', '-')
    await administer(`clients add ${name} --out ${folderOf(name)} ${flags}`)
    await quickenKeyring(folderOf(name), passphrase)
  }
  await administer('clients grant no-newer-key --add --grant *:erase')
  await write(names[0]!)
  for (const name of Object.keys(namespaces)) await administer(`keys rotate ${name} --without no-newer-key`)
  await administer('clients grant lost-grant --grant offsets --grant *:erase --yes')
  await administer('clients grant no-older-key --grant * --grant *:erase --read --yes')
  await write(names[1]!)
})
afterAll(() => cluster.close())

/** `marked`: an entry has `problem` or `unnamed`. `warned`: the result is short, and says so. */
type Outcome = 'right' | 'marked' | 'warned' | 'error'
type Reader = { readonly name: string; readonly log: Cipherlog; readonly agent: TestAgent }
/** Returns the entries that the read has given. */
type Read = (reader: Reader) => Promise<readonly unknown[]>

const each = (read: (name: string, at: number) => Promise<unknown>) => Promise.all(names.map(read))
const times = (count = 0): unknown[] => Array.from({ length: count }, () => 1)
const warned = Symbol('warned')

async function all<T>(entries: AsyncIterable<T>, limit = Infinity): Promise<T[]> {
  const found: T[] = []
  for await (const entry of entries) if (found.push(entry) === limit) break
  return found
}

const library =
  (read: (log: Cipherlog) => Promise<readonly unknown[]>): Read =>
  ({ log }) =>
    read(log)

/** Runs one line for each name if the line has `NAME`. */
const command =
  (line: string, entriesOf = (results: Record<string, never>[]): unknown[] => results): Read =>
  async ({ name: reader }) => {
    const [results, errors]: [Record<string, never>[], string[]] = [[], []]
    for (const words of new Set(
      names.map((name) => line.replaceAll('NAME', name).replace('READER', folderOf(reader))),
    )) {
      const { code, out, err } = await attempt(reader, words)
      if (code !== 0) throw (JSON.parse(err) as { error: unknown }).error
      results.push(...(out.match(/.+/g) ?? []).map((json) => JSON.parse(json) as Record<string, never>))
      errors.push(err)
    }
    return [...entriesOf(results), ...(errors.join('').includes('"warnings"') ? [warned] : [])]
  }

const route =
  (path: string, entriesOf = (json: Record<string, never>): unknown[] => json['entries']!): Read =>
  async ({ agent }) => {
    const found: unknown[] = []
    for (const url of new Set(names.map((name) => path.replace('NAME', name)))) {
      const { status, json } = await agent.call('GET', `/v1/${url}`)
      if (status !== 200) throw new Error(JSON.stringify(json['error']))
      found.push(...(path.includes('NAME') ? [url] : entriesOf(json)))
    }
    return found
  }

async function uniqueCheck(log: Cipherlog): Promise<unknown[]> {
  const refusals: unknown[] = []
  for (const plate of names) {
    await log
      .kv('cars', acme)
      .put('twin', { plate })
      .catch((error: unknown) => {
        if (errorCode(error) !== 'ERR_NOT_UNIQUE') throw error
        refusals.push(error)
      })
  }
  return refusals
}

async function replicated(log: Cipherlog): Promise<unknown[]> {
  const instance = await log.log('moves').replicate(machine)
  return instance.read((seen) => [...seen]).finally(() => instance.close())
}

async function viewed(log: Cipherlog): Promise<unknown[]> {
  const view = await log.sql(['cars'])
  return view.query('select name from cars').finally(() => view.close())
}

async function watchedByAgent({ agent }: Reader): Promise<unknown[]> {
  const found: unknown[] = []
  for await (const { event, data } of agent.events('/v1/watch?namespace=events')) {
    if (event === 'error') throw data['error']
    if (event === 'entry' && found.push(data) === 2) break
  }
  return found
}

const [byPrefix, withSums] = [{ prefix: 'a-' }, { prefix: 'a-', values: true }] as const
const counted = ([sum]: Record<string, never>[]) => times(sum!['count'])

/** The outcomes without a key version, after the loss of the grant, and without the newest name key. */
const table: readonly (readonly [call: string, Read, key: Outcome, grant: Outcome, nameKey: Outcome])[] = [
  ['get', library((log) => each((name) => log.kv('cars', acme).get(name))), 'error', 'error', 'error'],
  [
    'get at',
    library((log) => each((_, i) => log.kv('notes', acme).get('versions', { at: positions[i]! }))),
    'error',
    'error',
    'error',
  ],
  ['list by prefix', library((log) => all(log.kv('cars', acme).list(byPrefix))), 'error', 'error', 'error'],
  [
    'list of all partitions',
    library((log) => all(log.kv('cars').list({ allPartitions: true }))),
    'error',
    'error',
    'error',
  ],
  ['ordered range', library((log) => all(log.kv('sorted').list({ from: 'a', to: 'b' }))), 'error', 'error', 'right'],
  ['ordered page', library(async (log) => (await log.kv('sorted').page()).entries), 'error', 'error', 'right'],
  ['find', library((log) => all(log.kv('cars', acme).find('make', 'Saab'))), 'error', 'error', 'error'],
  ['findOne', library((log) => each((name) => log.kv('cars', acme).findOne('plate', name))), 'error', 'error', 'error'],
  ['unique check', library(uniqueCheck), 'error', 'error', 'error'],
  [
    'index check',
    library(async (log) => times((await new Operator(log).checkIndexes('cars')).records)),
    'error',
    'error',
    'error',
  ],
  [
    'merging',
    library((log) => each(async (name) => merging.set.values(await merging.sync(setsOf(log), name, merging.set))[0])),
    'error',
    'error',
    'error',
  ],
  ['history', library((log) => all(log.kv('notes', acme).history('versions'))), 'marked', 'error', 'error'],
  [
    'read with tags',
    library(async (log) => (await log.log('events', acme).read({ tags: { kind: 'sale' } })).entries),
    'marked',
    'marked',
    'right',
  ],
  ['watch', library((log) => all(log.log('events', acme).watch(), 2)), 'marked', 'marked', 'right'],
  [
    'consume',
    library((log) => all(log.consume(`c${consumers++}`, { namespace: 'events', offsets: 'offsets' }), 2)),
    'error',
    'error',
    'error',
  ],
  ['changes of a log', library((log) => all(log.log('events', acme).changes(), 2)), 'error', 'error', 'right'],
  ['changes of values', library((log) => all(log.kv('cars', acme).changes(), 2)), 'error', 'error', 'error'],
  ['sum', library(async (log) => times((await log.counter('spent').read())?.count)), 'error', 'error', 'error'],
  ['total', library(async (log) => times((await log.counter('spent').total(names))?.count)), 'error', 'error', 'error'],
  [
    'list of sums',
    library(async (log) => (await all(log.counter('spent').list({ values: true }))).slice(1)),
    'error',
    'error',
    'error',
  ],
  ['counters by prefix', library((log) => all(log.counter('spent').list(withSums))), 'error', 'error', 'error'],
  ['vectors by prefix', library((log) => all(log.vector('load').list(withSums))), 'error', 'error', 'error'],
  ['cell names by prefix', library((log) => all(log.vector('load').list(byPrefix))), 'error', 'error', 'error'],
  [
    'cell names',
    library(async (log) => (await all(log.counter('spent').list())).filter(({ name }) => name !== '')),
    'marked',
    'marked',
    'error',
  ],
  ['contributions', library((log) => all(log.counter('spent').contributions())), 'marked', 'marked', 'error'],
  [
    'files get',
    library((log) => each(async (name) => buffer((await log.files('scans', acme).get(name))!.stream()))),
    'error',
    'error',
    'error',
  ],
  ['files list', library((log) => all(log.files('scans', acme).list())), 'error', 'error', 'error'],
  // No upload is unfinished, so a sweep must delete nothing.
  ['sweep', library(async (log) => times(2 - (await log.files('scans', acme).sweep()))), 'right', 'error', 'error'],
  [
    'countPartition',
    library(async (log) => times((await log.countPartition('acme', { namespaces: ['events'] }))[0]!.records)),
    'right',
    'right',
    'right',
  ],
  [
    'countPartition of files',
    library(async (log) => times((await log.countPartition('acme', { namespaces: ['scans'] }))[0]!.uploads)),
    'error',
    'error',
    'error',
  ],
  [
    'export with proofs',
    library(
      async (log) => (await all(log.log('events', acme).exportWithProof())).join('').match(/"a-(?:old|new)"/g) ?? [],
    ),
    'error',
    'error',
    'right',
  ],
  ['view', library(viewed), 'error', 'error', 'error'],
  ['replicate', library(replicated), 'error', 'error', 'right'],

  ['cipherlog get', command('get cars NAME --partition acme'), 'error', 'error', 'error'],
  ['cipherlog list', command('list cars --partition acme --confirmed'), 'error', 'error', 'error'],
  [
    'cipherlog list --skip-unreadable',
    command('list cars --partition acme --skip-unreadable'),
    'warned',
    'error',
    'error',
  ],
  ['cipherlog list --strict', command('list cars --all-partitions --strict'), 'error', 'error', 'error'],
  ['cipherlog list of counters', command('list spent --prefix a- --skip-unreadable'), 'warned', 'warned', 'error'],
  [
    'cipherlog list of vectors',
    command('list load --prefix a- --names-only --skip-unreadable'),
    'warned',
    'warned',
    'error',
  ],
  [
    'cipherlog list --names-only',
    command('list spent --names-only --skip-unreadable', (cells) => cells.filter(({ name }) => name !== '')),
    'warned',
    'warned',
    'error',
  ],
  ['cipherlog list of sums', command('list spent --prefix a-'), 'error', 'error', 'error'],
  ['cipherlog find', command('find cars make Saab --partition acme'), 'error', 'error', 'error'],
  ['cipherlog history', command('history notes versions --partition acme'), 'marked', 'error', 'error'],
  ['cipherlog log', command('log --namespace events --partition acme'), 'marked', 'marked', 'right'],
  ['cipherlog read', command('read spent', counted), 'error', 'error', 'error'],
  [
    'cipherlog files get',
    command('files get scans NAME --partition acme --out READER/NAME'),
    'error',
    'error',
    'error',
  ],
  ['cipherlog files list', command('files list scans --partition acme'), 'error', 'error', 'error'],
  ['cipherlog export', command('export cars'), 'error', 'error', 'error'],
  ['cipherlog export --skip-unreadable', command('export cars --skip-unreadable'), 'warned', 'error', 'error'],
  ['cipherlog sql', command('sql --namespace cars select(name)from`cars`'), 'error', 'error', 'error'],

  ['agent get', route('kv/cars/NAME?partition=acme'), 'error', 'error', 'error'],
  ['agent list', route('kv/cars?partition=acme&prefix=a-'), 'error', 'error', 'error'],
  ['agent find', route('indexes/cars/make?partition=acme&value=Saab'), 'error', 'error', 'error'],
  ['agent log', route('logs/events?partition=acme'), 'marked', 'marked', 'right'],
  ['agent watch', watchedByAgent, 'marked', 'marked', 'right'],
  ['agent counter', route('counters/spent', (sum) => counted([sum])), 'error', 'error', 'error'],
  ['agent vector', route('vectors/load', (sum) => counted([sum])), 'error', 'error', 'error'],
  ['agent file', route('files/scans/NAME?partition=acme'), 'error', 'error', 'error'],
  ['agent files', route('files/scans?partition=acme'), 'error', 'error', 'error'],
]

/** Any other result is returned as text, which no row expects. */
async function outcomeOf(read: Read, reader: Reader): Promise<string> {
  try {
    const entries = (await read(reader)).filter((entry) => entry !== undefined)
    if (entries.includes(warned)) return 'warned'
    if (entries.length !== 2) return `${entries.length} of 2 entries, in silence`
    return entries.some((entry) => Object(entry).problem ?? Object(entry).unnamed) ? 'marked' : 'right'
  } catch (error) {
    const { code = '', message } = error as { code?: string; message: string }
    const causes = reader.name === 'lost-grant' ? /ERR_KEY_MISSING|ERR_POLICY_(?:READ|GRANT)/ : /ERR_KEY_MISSING/
    return causes.test(`${code} ${message}`) ? 'error' : `${code} ${message}`
  }
}

async function expectColumn(name: string, column?: 2 | 3 | 4): Promise<void> {
  const [log, agent] = [await connect(name), await startAgent(folderOf(name))]
  onTestFinished(async () => void (await Promise.all([log.close(), agent.stop()])))
  const found: Record<string, string> = {}
  for (const [call, read] of table) found[call] = await outcomeOf(read, { name, log, agent })
  await Promise.all(names.map((file) => rm(join(folderOf(name), file), { force: true })))
  expect(found).toEqual(Object.fromEntries(table.map((row) => [row[0], column === undefined ? 'right' : row[column]])))
}

test('with all keys and grants, each read gives both entries', () => expectColumn('cluster'))

test('no read is silently short without an older key', () => expectColumn('no-older-key', 2))

test('no read is silently short without a newer key', () => expectColumn('no-newer-key', 2))

test('no read is silently short after the loss of a grant', () => expectColumn('lost-grant', 3))

test('a rewrap counts the keys that it lacks, and fails without the grant', async () => {
  const [older, lost] = [
    await attempt('no-older-key', 'keys rewrap sorted'),
    await attempt('lost-grant', 'keys rewrap sorted'),
  ]
  expect([older.code, JSON.parse(older.out)]).toMatchObject([78, { lacking: 1 }])
  expect([lost.code === 0, lost.out]).toEqual([false, ''])
})

test('no read is silently short under a retired key, which can be neither indexed nor destroyed', async () => {
  for (const name of Object.keys(namespaces)) await administer(`keys retire ${name} 1 --yes`)
  await expectColumn('cluster', 2)
  expect((await attempt('cluster', 'indexes create notes late --field late')).err).toContain('ERR_KEY_MISSING')
  expect((await attempt('cluster', 'keys destroy sorted 1 --yes')).err).toContain('ERR_KEY_NEEDED')
  for (const name of Object.keys(namespaces)) await administer(`keys retire ${name} 1 --undo`)
})

test('no read is silently short without the newest name key', async () => {
  // Without an X-Wing key on the log, this client gets no share of the next name key.
  const directory = folderOf('old-name-key')
  const files = {
    trustPolicyFile: join(directory, 'policy'),
    keyringFile: join(directory, 'keys'),
    memoryFile: join(directory, 'memory'),
  }
  await cp(cluster.profile.trustPolicyFile, files.trustPolicyFile)
  const keyring = await createKeyringFile(files.keyringFile, { passphrase, logN: 14 })
  const owner = await connect('cluster')
  onTestFinished(() => owner.close())
  for (const entry of owner.keyring.entries)
    if (entry.type === 'keyVersion' || entry.type === 'nameKey') keyring.add(entry)
  const { grants } = owner.view.current.registry.client(owner.identity!.client)!
  const { client } = await new Operator(owner, { onWarning: () => undefined }).addClient({ grants, keyring })
  await keyring.save()
  await writeFile(join(directory, 'cipherlog.toml'), formatProfile({ ...cluster.profile, directory, client, ...files }))
  await administer('keys rotate-names')
  await expectColumn('old-name-key', 4)
})
