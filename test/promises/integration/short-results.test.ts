/** A command that leaves something out, or acts on another target than it was given, says so also with `--json`. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import type { Warning } from '@cipherlog/client'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { applySchema, planSchema } from '../../../packages/app/src/index.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { CellNames } from '../../../packages/client/src/sums/cell-names.ts'
import { createKv, passphrase, startInProcess, type ProcessCluster } from '../../integration/processes.ts'
import { startAgent } from '../../support/agent.ts'

let cluster: ProcessCluster

beforeAll(async () => {
  cluster = await startInProcess({ nodes: 1 })
  for (const name of ['stock', 'seats', 'loads']) await createKv(cluster, name)
  for (const namespace of ['stock', 'seats']) {
    for (const partition of [undefined, 'east', 'west'])
      await Promise.all(['a', 'b', 'c'].map((name) => cluster.log.kv(namespace, { partition }).put(name, 1)))
  }
})
afterAll(() => cluster.close())

/** The warnings of both streams. */
async function warningsOf(line: string, input = ''): Promise<string[]> {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase }, input)
  expect(await run(['--dir', cluster.directory, '--json', ...line.split(' ')], io), io.err()).toBe(0)
  const lines = (io.out() + io.err()).trim().split('\n')
  return lines.flatMap((each) => (JSON.parse(each) as { warnings?: string[] }).warnings ?? [])
}

const saying = (...texts: string[]) => texts.map((text) => expect.stringContaining(text) as string)

test('list --strict fails if it leaves out the values of partitions', async () => {
  const codeOf = (...words: string[]) =>
    run(
      ['--dir', cluster.directory, 'list', 'stock', '--strict', ...words],
      testIo({ CIPHERLOG_PASSPHRASE: passphrase }),
    )
  expect([await codeOf(), await codeOf('--all-partitions')]).toEqual([1, 0])
})

test.each([
  ['list stock', '', 'also has values in partitions'],
  ['erase --whole-partition east --namespaces stock --dry-run', '', 'have not named: loads, seats'],
  ['erase --whole-partition eats --namespaces stock seats loads --dry-run', '', 'check its spelling'],
  ['import loads - --name-field id', 'id,to\nx,Rome\nx,Oslo\n', 'replaces its value'],
  ['import loads - --name-field id', 'id,to\ny,Rome\n,\n', 'rows without any value are left out'],
  ['import loads - --name-field id', '"","id","to"\n"1","z","Rome"\n', 'is stored as "row"'],
])('`%s` warns of what it omits (%#)', async (line, input, text) => {
  expect(await warningsOf(line, input)).toEqual(saying(text))
})

test('an erasure ends with 1 if its target has never had data, also when it is repeated', async () => {
  await createKv(cluster, 'guests')
  await warningsOf('namespaces create stays --machine log')
  const guests = cluster.log.kv('guests', { partition: 'inn' })
  for (const name of ['ada', 'bob', 'cy']) await guests.put(name, 1, { subject: name })
  await guests.delete('bob')
  await cluster.log.eraseSubject('cy', { namespaces: ['guests'] })
  await cluster.log.files('guests', { partition: 'spa' }).put('scan', new Uint8Array(1))
  await cluster.log.log('stays', { partition: 'pub' }).append(1)
  for (const [line, code] of Object.entries({
    'erase guests ada': 1,
    'erase guests ada --allow-empty': 0,
    'erase guests ada --partition inn': 0,
    'erase guests bob --partition inn': 0,
    'erase guests cy --partition inn': 0,
    'files erase guests scan': 1,
    'files erase guests scan --partition spa': 0,
    'erase --whole-partition Inn --namespaces guests stays': 1,
    'erase --whole-partition Inn --namespaces guests --allow-empty': 0,
    'erase --whole-partition inn --namespaces stays guests': 0,
    'erase --whole-partition spa --namespaces guests': 0,
    'erase --whole-partition pub --namespaces guests stays': 0,
  })) {
    for (const attempt of [1, 2]) {
      const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
      const ended = await run(['--dir', cluster.directory, ...`${line} --yes --timeout 0s`.split(' ')], io)
      expect([line, attempt, ended, io.err().includes('add --allow-empty')]).toEqual([line, attempt, code, code === 1])
    }
  }
})

test('a subject is erased only in the named namespaces, also by a list that repeats the erasure', async () => {
  const put = (namespace: string) => cluster.log.kv(namespace).put('eve', 1, { subject: 'eve' })
  const left = () => Promise.all(namespaces.map(async (name) => (await cluster.log.kv(name).get('eve')) !== undefined))
  const namespaces = ['members', 'invoices']
  for (const namespace of namespaces) await createKv(cluster, namespace).then(() => put(namespace))
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  await run(['--dir', cluster.directory, ...'erase --subject eve --namespaces members --yes --json'.split(' ')], io)
  expect([JSON.parse(io.out()), await left()]).toMatchObject([{ namespaces: ['members'] }, [false, true]])
  const list = join(cluster.directory, 'erasures.txt')
  await warningsOf(`erase --export ${list}`)
  await warningsOf(`erase --list ${list} --yes --timeout 0s`)
  expect(await left()).toEqual([false, true])
})

test('an export warns of erased records, and SQL of a namespace that it leaves out', async () => {
  await warningsOf('namespaces create trips --machine log')
  await warningsOf('append trips 1 --subject ada')
  await warningsOf('erase --subject ada --yes')
  expect(await warningsOf('export trips')).toEqual(saying('leaves out 1 record because of erasure'))
  await warningsOf('namespaces create sqlite_x --machine log')
  expect(await warningsOf('sql select(1)')).toEqual(saying('sqlite_x is left out'))
})

test('an import warns of another partition before it writes anything', async () => {
  const file = join(cluster.directory, 'mixed.jsonl')
  await writeFile(file, '{"id":"m"}\n{"id":"m","cipherlog.partition":"north"}\n')
  const io = testIo({ CIPHERLOG_PASSPHRASE: 'wrong, so that nothing can be written' })
  const line = `import loads ${file} --name-field id --partition trial`
  expect(await run(['--dir', cluster.directory, ...line.split(' ')], io)).toBe(78)
  expect(io.err()).toContain('line 2: the import writes to the partition "north" instead of "trial"')
  expect(await warningsOf(line)).toEqual(saying('"north"'))
})

test('a list warns of the cursor of another namespace or partition, and of no other cursor', async () => {
  const scopes = ['stock', 'seats'].flatMap((name) =>
    [undefined, 'east', 'west'].map((partition) => [name, partition] as const),
  )
  const handles = scopes.map(([name, partition]) => cluster.log.kv(name, { partition }))
  const cursors = await Promise.all(handles.map(async (kv) => (await kv.page({ limit: 1 })).next!))
  const warnings: Warning[] = []
  const onWarning = (warning: Warning) => void warnings.push(warning)
  for (const [i, kv] of handles.entries()) {
    for (const [j, after] of cursors.entries()) {
      await kv.page({ after, onWarning })
      expect([i, j, warnings.splice(0).map(({ code }) => code)]).toEqual([i, j, i === j ? [] : ['other-cursor']])
    }
    // Earlier releases wrote only the stored key.
    expect((await kv.page({ after: cursors[i]!.split('.')[0], onWarning })).entries).toHaveLength(2)
  }
  await handles[0]!.page({ after: cursors[1], allPartitions: true, onWarning })
  expect(warnings).toEqual([])

  const agent = await startAgent(cluster.directory)
  onTestFinished(async () => void (await agent.stop()))
  for (const [i, after] of cursors.entries()) {
    const ofCommand = (await warningsOf(`list stock --cursor ${after}`)).filter((text) => text.includes('cursor'))
    const { warnings: ofAgent = [] } = (await agent.call('GET', `/v1/kv/stock?after=${after}`)).json
    expect([ofCommand.length, ofAgent.length]).toEqual(i === 0 ? [0, 0] : [1, 1])
  }
})

test('the agent warns of the cursor of another partition in a list of files', async () => {
  await createKv(cluster, 'maps')
  for (const partition of ['east', 'west'])
    for (const name of ['a', 'b']) await cluster.log.files('maps', { partition }).put(name, new Uint8Array(1))
  const agent = await startAgent(cluster.directory)
  onTestFinished(async () => void (await agent.stop()))
  const pageOf = async (query: string) => (await agent.call('GET', `/v1/files/maps?${query}`)).json
  const after = String((await pageOf('partition=east&limit=1'))['next'])
  expect((await pageOf(`partition=east&after=${after}`))['warnings']).toBeUndefined()
  expect((await pageOf(`partition=west&after=${after}`))['warnings']).toMatchObject([{ code: 'other-cursor' }])
})

test('a retention is spelled out, and minutes cause a warning for a log', async () => {
  const minutes = async (line: string) => (await warningsOf(line)).filter((text) => text.includes('months'))
  expect(await minutes('namespaces create visits --machine log --keep 18m')).toEqual(saying('after 18 minutes'))
  expect(await minutes('namespaces keep visits 3m')).toEqual(saying('after 3 minutes'))
  expect([await minutes('namespaces keep visits 90d'), await minutes('namespaces keep loads 3m')]).toEqual([[], []])

  const schema = {
    namespaces: { visits: { machine: 'log', keep: '150m' }, calls: { machine: 'log', keep: '1m' } },
  } as const
  const messages = (await planSchema(cluster.log, schema)).steps.map(({ message }) => message)
  expect(messages.sort()).toEqual(saying('from 90 days to 150 minutes', 'the retention 1 minute.'))
  const { warnings } = await applySchema(cluster.log, schema, { allowDestructive: true, onWarning: () => undefined })
  expect(warnings.filter(({ code }) => code === 'retention-in-minutes')).toHaveLength(2)
})

test('an export warns once that the sum of an unnamed cell lacks what was added under a later name key', async () => {
  await warningsOf('namespaces create tolls --machine counter')
  // As under rules 2, the first contribution carries no name.
  const sealed = vi.spyOn(CellNames.prototype, 'sealed').mockResolvedValue(undefined)
  await warningsOf('add tolls 5 --cell Thun').finally(() => sealed.mockRestore())
  await warningsOf('keys rotate-names')
  await warningsOf('add tolls 3 --cell Thun')
  expect(await warningsOf(`export tolls --out ${join(cluster.directory, 'tolls.csv')}`)).toEqual(
    saying('lack what was added under a later name key'),
  )
})
