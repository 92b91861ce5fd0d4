/** Lists, older values and many reads at once, on processes that are killed and start again meanwhile. */
import { join } from 'node:path'
import { run as runCommand } from '@cipherlog/cli'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { createKv, passphrase, startProcesses, type ProcessCluster } from '../../integration/processes.ts'

interface Customer {
  readonly number: number
  readonly city: string
}

const names = Array.from({ length: 1000 }, (_, i) => `customer-${i}`)
let cluster: ProcessCluster
const customers = () => cluster.log.kv<Customer>('customers')

beforeAll(async () => {
  cluster = await startProcesses()
  await createKv(cluster, 'customers')
  await Promise.all(names.map((name, number) => customers().put(name, { number, city: 'Bern' })))
})
afterAll(() => cluster.close())

test('pages have every customer exactly once, though a replica is killed and customers are written in between', async () => {
  const found: string[] = []
  let after: string | undefined
  do {
    const { entries, next } = await customers().page({ after, limit: 150 })
    found.push(...entries.map(({ name }) => name))
    after = next
    if (found.length === 450) await cluster.kill(1)
    await customers().put(found[0]!, { number: names.indexOf(found[0]!), city: 'Basel' })
    await customers().put(`late-${found.length}`, { number: 0, city: 'Chur' })
  } while (after !== undefined)
  await cluster.start(1)
  expect(found.filter((name) => name.startsWith('customer-')).toSorted()).toEqual(names.toSorted())
  expect(new Set(found).size).toBe(found.length)
})

test('a quorum confirms a list of several pages while a replica is down', async () => {
  await cluster.kill(2)
  const found: string[] = []
  for await (const { name } of customers().list({ prefix: 'customer-', confirmed: true })) found.push(name)
  await cluster.start(2)
  expect(found.toSorted()).toEqual(names.toSorted())
})

test('200 customers are read at once', async () => {
  const some = names.slice(300, 500)
  const read = await Promise.all(some.map((name) => customers().get(name)))
  expect(read.map((each) => each?.value.number)).toEqual(some.map((_, i) => 300 + i))
})

test('the history of a customer survives a restart of all replicas', async () => {
  const { position } = (await customers().get('customer-7'))!
  await customers().put('customer-7', { number: 7, city: 'Genf' })
  await customers().delete('customer-7')
  await cluster.stopNodes()
  await Promise.all(cluster.nodes.map(({ number }) => cluster.start(number)))
  const cities: (string | undefined)[] = []
  for await (const { value } of customers().history('customer-7')) cities.push(value?.city)
  expect(cities.slice(0, 3)).toEqual([undefined, 'Genf', 'Bern'])
  expect((await customers().get('customer-7', { at: position }))?.value.city).toBe('Bern')
  expect(await customers().get('customer-7')).toBeUndefined()
})

async function run(...args: string[]) {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  const code = await runCommand(['--dir', cluster.directory, ...args], io)
  return { code, lines: io.out().trimEnd().split('\n'), err: io.err() }
}

test('the command line lists ranges of an ordered namespace, and shows earlier values', async () => {
  const lines = async (...args: string[]) => (await run(...args)).lines
  const { keyset, suite } = cluster.log.view.current.registry.namespace('customers')!
  await cluster.operator.createNamespace({ name: 'cities', machine: 'kv', keyset, suite, ordered: true })
  const cities = cluster.log.kv('cities')
  for (const name of ['Zug', 'Bern', 'Basel', "Val-d'Or", 'Chur']) await cities.put(name, name.length)
  expect(await lines('list', 'cities')).toEqual(['Basel = 5', 'Bern = 4', 'Chur = 4', "Val-d'Or = 8", 'Zug = 3'])
  expect(await lines('list', 'cities', '--from', 'Bern', '--to', 'V')).toEqual(['Bern = 4', 'Chur = 4'])
  const first = await run('list', 'cities', '--prefix', 'B', '--limit', '1')
  expect(first).toMatchObject({ code: 0, lines: ['Basel = 5'] })
  const [, after] = /cipherlog list cities --prefix B --cursor ([\w.-]+)/.exec(first.err)!
  expect(await lines('list', 'cities', '--prefix', 'B', '--cursor', after!)).toEqual(['Bern = 4'])
  await cities.put('Bern', 'new')
  expect(await run('list', 'cities', '--to', 'C', '--limit', '2', '--confirmed')).toMatchObject({
    lines: ['Basel = 5', 'Bern = new'],
    err: expect.stringContaining(' --confirmed --cursor ') as string,
  })
  for (const args of [
    ['get', 'cities', 'Zug'],
    ['list', 'cities', '--from', 'Z'],
  ]) {
    expect(JSON.parse((await lines(...args, '--confirmed', '--json'))[0]!)).toMatchObject({
      value: 3,
      newest: 'confirmed',
    })
  }
  const versions = await lines('history', 'cities', 'Bern', '--json')
  const found = versions.map((line) => JSON.parse(line) as { readonly value: unknown; readonly position: string })
  expect(found.map(({ value }) => value)).toEqual(['new', 4])
  expect(await lines('get', 'cities', 'Bern', '--at', found[1]!.position)).toEqual(['4'])
  const short = (await lines('history', 'cities', 'Bern'))[1]!.split('  ')[1]!
  expect(short).toMatch(/^\d+\.\d+$/)
  expect(await lines('get', 'cities', 'Bern', '--at', short)).toEqual(['4'])
  expect(await lines('history', 'cities', 'Bern', '--until', short)).toHaveLength(1)
  for (const args of [
    ['list', 'customers', '--from', 'a'],
    ['get', 'cities', 'Bern', '--confirmed', '--at', short],
    ['get', 'cities', 'Bern', '--confirmed', '--replicas', 'one'],
    ['list', 'cities', '--cursor', 'Bern'],
    ['history', 'cities', 'Bern', '--until', 'yesterday'],
  ]) {
    expect(await run(...args)).toMatchObject({ code: 2, err: expect.stringMatching(/^ERR_USAGE: /) as unknown })
  }
})

test('the command line takes the short position that it prints, and explains what it refuses', async () => {
  const { lines } = await run('put', 'cities', 'Sion', '1', '--if-absent')
  const [, position] = /^applied at (\d+\.\d+)$/.exec(lines[0]!)!
  expect((await run('put', 'cities', 'Sion', '2', '--if-position', position!)).code).toBe(0)
  expect((await run('delete', 'cities', 'Sion', '--if-position', position!)).code).toBe(3)
  const later = await run('log', '--namespace', 'cities', '--after', position!, '--limit', '1')
  expect(later.lines).toEqual([expect.stringMatching(/ {2}\d+\.\d+ {2}.*Sion = 2$/)])
  expect((await run('put', 'cities', 'Sion', '3', '--if-absent')).err).toContain('Sion already exists in cities')
  expect((await run('append', 'cities', '1')).err).toContain(
    'is a kv, not a log. Read it with `cipherlog get cities NAME`',
  )
})

test('sums are listed by name after all replicas have restarted, and the trail passes an audit', async () => {
  for (const machine of ['counter', 'vector']) {
    const vector = machine === 'vector' ? ['--length', '2', '--max-abs', '100', '--max-count', '9'] : []
    expect(await run('namespaces', 'create', `${machine}s`, '--machine', machine, ...vector)).toMatchObject({ code: 0 })
  }
  await cluster.log.counter('counters').add(1999n, { cell: 'eu/Zürich' })
  await cluster.log.counter('counters').add(-7n)
  for (const cell of ['eu', 'us']) await cluster.log.vector('vectors').add([3, -4], { cell })
  await cluster.stopNodes()
  await Promise.all(cluster.nodes.map(({ number }) => cluster.start(number)))

  const sorted = async (...args: string[]) => (await run('list', ...args)).lines.toSorted()
  expect(await sorted('counters')).toEqual(['(counters itself) = -7', 'eu/Zürich = 1999'])
  expect(await sorted('vectors', '--names-only')).toEqual(['eu', 'us'])
  const [line] = await sorted('vectors', '--json', '--prefix', 'u')
  expect(JSON.parse(line!)).toMatchObject({ name: 'us', sum: [3, -4], count: 1 })
  expect(await run('list', 'counters', '--from', 'a')).toMatchObject({ code: 2 })

  const trail = cluster.nodes[0]!.trailDirectory
  const policy = join(cluster.directory, 'trust-policy.cbor')
  expect(await run('audit', 'verify', trail, '--policy', policy)).toMatchObject({ code: 0 })
})

test('the command line says that there are partitions, and lists them on request', async () => {
  await createKv(cluster, 'tenants')
  const plain = Array.from({ length: 5 }, (_, i) => `plain-${i}`)
  for (const name of plain) await cluster.log.kv('tenants').put(name, 0)
  expect((await run('list', 'tenants')).err).toBe('')
  for (const partition of ['east', 'west']) await cluster.log.kv('tenants', { partition }).put('ada', 1)
  const outside = plain.map((name) => `${name} = 0`)
  const { lines, err } = await run('list', 'tenants')
  expect(lines.toSorted()).toEqual(outside)
  expect(err).toContain('--all-partitions')
  const all = await run('list', 'tenants', '--all-partitions')
  expect(all.lines.toSorted()).toEqual(['[east] ada = 1', '[west] ada = 1', ...outside])
  expect((await run('list', 'tenants', '--partition', 'east')).lines).toEqual(['ada = 1'])
})
