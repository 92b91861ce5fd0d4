/** A command that leaves something out, or acts on another target than it was given, says so also with `--json`. */
import { readFile, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { planSchema } from '../../../packages/app/src/index.ts'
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
  await put('members')
  await warningsOf(`erase --list ${list} --yes --timeout 0s`)
  expect(await left(), 'the log has this erasure').toEqual([true, true])
  // As if a restore had left out the generation of the erasure.
  await writeFile(list, (await readFile(list, 'utf8')).replaceAll('/0#', '/9#'))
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

async function attempt(line: string) {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  return { code: await run(['--dir', cluster.directory, ...line.split(' ')], io), err: io.err() }
}

const ends = (code: number, text = '') => ({ code, err: expect.stringContaining(text) as string })

test('an import refuses another partition before it writes anything', async () => {
  const file = join(cluster.directory, 'mixed.jsonl')
  await writeFile(file, '{"id":"m"}\n{"id":"m","cipherlog.partition":"north"}\n')
  const line = `import loads ${file} --name-field id --partition trial`
  expect(await attempt(line)).toEqual(ends(2, 'line 2 names the partition "north", but --partition names "trial"'))
  expect(await cluster.log.kv('loads', { partition: 'trial' }).get('m')).toBeUndefined()
})

test('the export of a partition without history writes no file, and decrypted files are private', async () => {
  const [file, empty, value] = ['east.jsonl', 'empty.jsonl', 'value'].map((name) => join(cluster.directory, name))
  expect(await attempt(`export stock --partition East --out ${file}`)).toEqual(ends(1, '--allow-empty'))
  expect(await attempt(`export stock --partition East --out ${empty} --allow-empty`)).toEqual(ends(0))
  expect(await attempt('export stock --partition east --until 2020-01-01')).toEqual(ends(0))
  expect(await attempt(`export stock --partition east --out ${file}`)).toEqual(ends(0))
  expect(await attempt(`get stock a --out ${value}`)).toEqual(ends(0))
  if (process.platform !== 'win32')
    for (const path of [file!, value!]) expect((await stat(path)).mode & 0o777).toBe(0o600)
})

test('the export of a partition that has files is refused, unless they are left out on purpose', async () => {
  await createKv(cluster, 'scans')
  await cluster.log.files('scans', { partition: 'east' }).put('licence', new Uint8Array(1))
  await cluster.log.kv('scans', { partition: 'west' }).put('note', 1)
  expect(await attempt('export scans --partition east')).toEqual(ends(1, '--skip-files'))
  expect(await attempt('export scans --partition east --skip-files')).toEqual(ends(0))
  expect(await attempt('export scans --partition west')).toEqual(ends(0))
  const east = cluster.log.kv('scans', { partition: 'east' })
  await east.put('note', 1)
  const { logTime } = (await east.get('note'))!
  await expect.poll(Date.now).toBeGreaterThan(logTime)
  await cluster.log.files('scans', { partition: 'east' }).delete('licence')
  const until = new Date(logTime).toISOString()
  expect(await attempt(`export scans --partition east --until ${until}`)).toEqual(ends(1, '--skip-files'))
})

test('a list refuses the cursor of another namespace or partition, and no other cursor', async () => {
  const scopes = ['stock', 'seats'].flatMap((name) =>
    [undefined, 'east', 'west'].map((partition) => [name, partition] as const),
  )
  const handles = scopes.map(([name, partition]) => cluster.log.kv(name, { partition }))
  const cursors = await Promise.all(handles.map(async (kv) => (await kv.page({ limit: 1 })).next!))
  for (const [i, kv] of handles.entries()) {
    for (const [j, after] of cursors.entries()) {
      if (i === j) await kv.page({ after })
      else await expect(kv.page({ after }), `${i} ${j}`).rejects.toThrow('another namespace or partition')
    }
    // Earlier releases wrote only the stored key.
    expect((await kv.page({ after: cursors[i]!.split('.')[0] })).entries).toHaveLength(2)
  }
  await handles[0]!.page({ after: cursors[1], allPartitions: true })

  await createKv(cluster, 'maps')
  for (const name of ['a', 'b']) await cluster.log.files('maps', { partition: 'east' }).put(name, new Uint8Array(1))
  const agent = await startAgent(cluster.directory)
  onTestFinished(async () => void (await agent.stop()))
  for (const [i, after] of cursors.entries()) {
    const { code } = await attempt(`list stock --cursor ${after}`)
    expect([code, (await agent.call('GET', `/v1/kv/stock?after=${after}`)).status]).toEqual(
      i === 0 ? [0, 200] : [2, 400],
    )
  }
  const files = (query: string) => agent.call('GET', `/v1/files/maps?${query}`)
  const after = String((await files('partition=east&limit=1')).json['next'])
  expect((await files(`partition=east&after=${after}`)).status).toBe(200)
  expect((await files(`partition=west&after=${after}`)).status).toBe(400)
})

test('a shorter retention needs consent, and a schema cannot set one in minutes', async () => {
  await warningsOf('namespaces create visits --machine log --keep 90d')
  const spelt = /keeps records for 90 days, and would keep records for 6 minutes\..* replicates a machine.* add --yes/
  expect(await attempt('namespaces keep visits 360s')).toEqual({ code: 2, err: expect.stringMatching(spelt) as string })
  expect(await attempt('namespaces keep loads newest')).toEqual(
    ends(2, 'keeps everything, and would keep newest values.'),
  )
  expect(await warningsOf('namespaces keep visits 360s --yes')).toEqual([])

  const stepsOf = async (namespace: string, keep: '6m' | '7m') =>
    (await planSchema(cluster.log, { namespaces: { [namespace]: { machine: 'log', keep } } })).steps
  const refused = [{ risk: 'impossible', message: expect.stringContaining('Write 420s for minutes') as string }]
  expect([await stepsOf('visits', '7m'), await stepsOf('calls', '7m')]).toMatchObject([refused, refused])
  expect(await stepsOf('visits', '6m')).toEqual([])
  expect(await warningsOf('namespaces keep visits 1d')).toEqual([])
})

test('an export and a list fail if the sum of an unnamed cell lacks what was added under a later name key', async () => {
  await warningsOf('namespaces create tolls --machine counter')
  // As under rules 2, the first contribution carries no name.
  const sealed = vi.spyOn(CellNames.prototype, 'sealed').mockResolvedValue(undefined)
  await warningsOf('add tolls 5 --cell Thun').finally(() => sealed.mockRestore())
  await warningsOf('keys rotate-names')
  await warningsOf('add tolls 3 --cell Thun')
  for (const line of ['export tolls', 'list tolls']) expect(await attempt(line)).toEqual(ends(1, '--skip-unreadable'))
  expect(await warningsOf(`export tolls --skip-unreadable --out ${join(cluster.directory, 'tolls.csv')}`)).toEqual(
    saying('lack what was added under a later name key'),
  )
})
