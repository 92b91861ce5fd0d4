/** Field indexes on a real node, from the SDK, the command and the agent: in one log, and with their entries in another group. */
import { writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { run } from '@cipherlog/cli'
import { connectAs } from '@cipherlog/cluster'
import { Cipherlog, type Kv, type LookupValue } from '@cipherlog/client'
import { listGroups } from '@cipherlog/operator'
import { errorCode } from '@cipherlog/core'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { Meter } from '../../../bench/size/meter.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { createKv, passphrase, startInProcess, type ProcessCluster } from '../../integration/processes.ts'
import { startAgent } from '../../support/agent.ts'

interface Car {
  readonly plate?: string
  readonly owners?: readonly string[]
  readonly year?: number | string
}

let cluster: ProcessCluster
let count = 0
beforeAll(async () => {
  cluster = await startInProcess({ nodes: 1 })
  await createKv(cluster, 'first')
})
afterAll(() => cluster.close())

async function cipherlog(line: string) {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  const code = await run(['--dir', cluster.directory, ...line.split(' ')], io)
  return { code, out: io.out().trimEnd(), err: io.err() }
}

async function otherProgram(): Promise<Cipherlog> {
  const log = await connectAs(cluster.profile, passphrase, { readOnly: true })
  onTestFinished(() => log.close())
  return log
}

async function newNamespace(): Promise<string> {
  const { keyset, suite } = cluster.log.view.current.registry.namespace('first')!
  // Later namespaces sort after earlier ones, so the last group has them.
  const name = `n${String(++count).padStart(2, '0')}`
  await cluster.operator.createNamespace({ name, machine: 'kv', keyset, suite })
  return name
}

async function collect<T>(entries: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = []
  for await (const entry of entries) all.push(entry)
  return all
}

async function namesOf(kv: Kv<Car>, index: string, value: LookupValue): Promise<string[]> {
  return (await collect(kv.find(index, value))).map(({ name }) => name).toSorted()
}

const codeOf = (call: Promise<unknown>) => call.then(() => 'applied', errorCode)

test('an index is added while a program that does not know of it writes, and its unawaited writes keep their order', async () => {
  const namespace = await newNamespace()
  const cars = (await otherProgram()).kv<Car>(namespace)
  await Promise.all(Array.from({ length: 600 }, (_, i) => cars.put(`car-${i}`, { owners: [`owner-${i % 3}`] })))
  const expected = new Map<string, string>()
  let isCreated = false
  const creating = cluster.operator
    .createIndex(namespace, 'owner', { fields: ['owners'] })
    .finally(() => (isCreated = true))
  for (let round = 0, after = 0; after < 2; round++, after += Number(isCreated)) {
    const name = `car-${round % 600}`
    await Promise.all(['a', 'b', 'last'].map((owner) => cars.put(name, { owners: [owner] })))
    expected.set(name, 'last')
    expect((await cars.get(name))?.value).toEqual({ owners: ['last'] })
  }
  expect(await creating).toMatchObject({ records: 600, indexed: 600 })
  const scan = await collect(cars.list())
  for (const owner of ['owner-0', 'owner-1', 'a', 'b', 'last']) {
    const names = scan.filter(({ value }) => value.owners!.includes(owner)).map(({ name }) => name)
    expect(await namesOf(cars, 'owner', owner)).toEqual(names.toSorted())
  }
  expect(await namesOf(cars, 'owner', 'last')).toHaveLength(expected.size)
})

test('an interrupted scan leaves the index unready, and duplicates keep a unique one so until they are gone', async () => {
  const namespace = await newNamespace()
  const cars = cluster.log.kv<Car>(namespace)
  await Promise.all(Array.from({ length: 300 }, (_, i) => cars.put(`car-${i}`, { plate: `P-${i % 299}` })))
  const stop = new AbortController()
  const options = { fields: ['plate'], unique: true, signal: stop.signal, onProgress: () => stop.abort() }
  await expect(cluster.operator.createIndex(namespace, 'plate', options)).rejects.toThrow(/abort|unknown|may have/i)
  await expect(cars.findOne('plate', 'P-1')).rejects.toMatchObject({ code: 'ERR_INDEX_NOT_READY' })

  const create = `indexes create ${namespace} plate --field plate --unique`
  expect(await cipherlog(create)).toMatchObject({
    code: 1,
    err: expect.stringMatching(/"car-(0|299)" and "car-(0|299)"/) as string,
  })
  expect((await cipherlog(`indexes check ${namespace} --repair`)).code).toBe(1)
  await cars.delete('car-0')
  expect(await cipherlog(create)).toMatchObject({
    code: 0,
    out: expect.stringContaining('299 of 299 records') as string,
  })
  expect((await cars.findOne('plate', 'P-0'))?.name).toBe('car-299')
  const found = (await cars.findOne('plate', 'P-0'))!
  expect((await found.receipt()).position).toBe(found.position)
  expect((await cipherlog(create)).code).toBe(0)
  expect((await cipherlog(`indexes create ${namespace} plate --field year`)).err).toContain('other fields')
})

test('the command and the agent find records, and name the slips that would give an empty answer', async () => {
  const namespace = await newNamespace()
  const file = join(dirname(cluster.directory), 'cars.jsonl')
  await writeFile(file, '{"id":"a","year":2019,"plate":"X"}\n{"id":"b","year":"2020","plate":"Y"}\n')
  expect((await cipherlog(`indexes create ${namespace} year --field year`)).code).toBe(0)
  expect((await cipherlog(`import ${namespace} ${file} --name-field id`)).code).toBe(0)
  expect((await cipherlog(`indexes create ${namespace} plate --field Plate`)).err).toContain('Check the spelling')
  expect((await cipherlog(`find ${namespace} year 2019`)).out).toMatch(/^a = /)
  expect(await cipherlog(`find ${namespace} year 2020`)).toMatchObject({
    code: 2,
    err: expect.stringContaining('--text') as string,
  })
  expect((await cipherlog(`find ${namespace} year 2020 --text`)).out).toMatch(/^b = /)
  expect((await cipherlog(`find ${namespace} year 2020 2021`)).code).toBe(2)
  expect((await cipherlog(`find ${namespace} years 2020`)).err).toContain('it has year, plate')
  expect((await cipherlog(`indexes list ${namespace}`)).out).toMatch(/year +year +no +counts +ready/)
  expect((await cipherlog(`put ${namespace}.indexes a b`)).err).toContain(`holds the indexes of ${namespace}`)

  const agent = await startAgent(cluster.directory)
  onTestFinished(async () => void (await agent.stop()))
  const found = async (query: string) => agent.call('GET', `/v1/indexes/${namespace}/${query}`)
  await agent.call('PUT', `/v1/kv/${namespace}/c`, { body: '{"year":2019}' })
  const first = (await found('year?json=2019&limit=1')).json as unknown as { entries: { name: string }[]; next: string }
  const rest = (await found(`year?json=2019&after=${first.next}`)).json as unknown as typeof first
  expect([...first.entries, ...rest.entries].map(({ name }) => name).toSorted()).toEqual(['a', 'c'])
  expect((await found('year?value=2020')).json).toMatchObject({ entries: [{ name: 'b' }] })
  const wrong = ['year', 'year?json=x', 'year?json=null', `year?value=1&after=${first.next}`, 'colour?value=red']
  expect(await Promise.all(wrong.map(async (query) => (await found(query)).status))).toEqual([400, 400, 400, 400, 404])
})

test('records that keep an index from becoming ready stay writable, and no write hides their duplicate', async () => {
  const namespace = await newNamespace()
  const cars = cluster.log.kv<Car>(namespace)
  const names = ['a', 'b', 'c']
  for (const name of names) await cars.put(name, { plate: 'SAME' })
  const create = () => codeOf(cluster.operator.createIndex(namespace, 'plate', { fields: ['plate'], unique: true }))
  expect(await create()).toBe('ERR_NOT_UNIQUE')
  for (const name of names) await cars.update(name, (car) => ({ ...car, year: 1 }), { expiresIn: '1h' })
  await cluster.log.transaction((tx) => names.forEach((name) => tx.put(cars, name, { plate: 'SAME', year: 2 })))
  expect(await codeOf(cars.put('d', { plate: 'SAME' }))).toBe('ERR_NOT_UNIQUE')
  await cars.put('a', { plate: 'OWN' }, { expiresAt: null })
  expect(await create()).toBe('ERR_NOT_UNIQUE')
  await cars.delete('b')
  expect(await create()).toBe('applied')
  expect(await namesOf(cars, 'plate', 'SAME')).toEqual(['c'])

  const owners = Array.from({ length: 300 }, (_, i) => `owner-${i}`)
  await cars.put('bus', { owners })
  await expect(cluster.operator.createIndex(namespace, 'owner', { fields: ['owners'] })).rejects.toThrow(/"bus"/)
  await cars.update('bus', (bus) => ({ ...bus, year: 3 }))
  await expect(cars.put('van', { owners })).rejects.toThrow(/more than 255 values/)
  await cars.put('bus', { owners: owners.slice(0, 2) })
  await cluster.operator.createIndex(namespace, 'owner', { fields: ['owners'] })
  expect(await namesOf(cars, 'owner', 'owner-1')).toEqual(['bus'])
})

test('lookups keep the elements of an array apart, and ı from i, also in a transaction', async () => {
  const namespace = await newNamespace()
  const fields = ['seats.row', 'seats.place']
  await cluster.operator.createIndex(namespace, 'seat', { fields, unique: true, ignoreCase: true })
  const tickets = cluster.log.kv(namespace)
  await tickets.put('one', {
    seats: [
      { row: 1, place: 'I' },
      { row: 2, place: 'K' },
    ],
  })
  await tickets.put('two', { seats: [{ row: 1, place: 'K' }] })
  const wanted = [
    [1, 'i'],
    [1, 'k'],
    [2, 'i'],
    [1, 'ı'],
  ]
  const namesBy = async (find: (each: LookupValue) => Promise<{ name: string } | undefined>) =>
    (await Promise.all(wanted.map(find))).map((found) => found?.name)
  const expected = ['one', 'two', undefined, undefined]
  expect(await namesBy((each) => tickets.findOne('seat', each))).toEqual(expected)
  const done = await cluster.log.transaction((tx) => namesBy((each) => tx.findOne(tickets, 'seat', each)))
  expect(done.value).toEqual(expected)
})

test('the command and the agent find dates and bytes, and the command names the type that records have', async () => {
  const namespace = await newNamespace()
  await cluster.operator.createIndex(namespace, 'scan', { fields: ['tag', 'at'] })
  const [tag, at] = [Uint8Array.of(0x20, 0x24), '2031-02-03T04:05:06.007Z']
  await cluster.log.kv(namespace).put('typed', { tag, at: new Date(at) })
  const find = (words: string) => cipherlog(`find ${namespace} scan ${words}`)
  const hint = expect.stringContaining('add --type bytes --type date') as string
  expect(await find(`2024 ${at}`)).toMatchObject({ code: 2, err: hint })
  expect((await find('2024 2031-02-03T05:05:06.007+01:00 --type bytes --type date')).out).toMatch(/^typed = /)
  await cluster.log.kv(namespace).put('plain', { tag: 2024, at })
  expect(await find(`2024 ${at}`)).toMatchObject({
    code: 0,
    out: expect.stringMatching(/^plain = /) as string,
    err: hint,
  })
  const slips = [
    `2024 ${at} --type bytes`,
    `202 ${at} --type bytes --type date`,
    `2024 ${at} --type hex --type date`,
    `2024 ${at} --type json --type json --text`,
    ...['2031-02-30', '2031-02-03T04:05:06', '3.2.2031'].map((date) => `2024 ${date} --type bytes --type date`),
  ]
  for (const words of slips) expect((await find(words)).code, words).toBe(2)

  const agent = await startAgent(cluster.directory)
  onTestFinished(async () => void (await agent.stop()))
  const found = (type: string) => agent.call('GET', `/v1/indexes/${namespace}/scan?json=["2024","${at}"]&type=${type}`)
  expect((await found('bytes,date')).json).toMatchObject({ entries: [{ name: 'typed' }] })
  for (const type of ['bytes', 'date,date', 'bytes,time']) expect((await found(type)).status, type).toBe(400)
})

test('a check counts the records of each index, and warns of one that has none', async () => {
  const namespace = await newNamespace()
  for (const name of ['plate', 'year']) await cluster.operator.createIndex(namespace, name, { fields: [name] })
  await Promise.all(['a', 'b'].map((name) => cluster.log.kv(namespace).put(name, { year: 1, tag: { plate: name } })))
  expect(await cipherlog(`indexes check ${namespace}`)).toMatchObject({
    code: 0,
    out: expect.stringMatching(/index plate: 0\.\n.* index year: 2\./) as string,
    err: expect.stringContaining('No record has the fields of the index plate') as string,
  })
})

test('an import that a unique index has stopped writes each record once after its file is corrected', async () => {
  const namespace = await newNamespace()
  await cluster.operator.createIndex(namespace, 'plate', { fields: ['plate'], unique: true })
  const file = join(dirname(cluster.directory), 'corrected.csv')
  const importing = async (rows: string) => {
    await writeFile(file, `id,plate\n${rows.replaceAll(' ', '\n')}\n`)
    return cipherlog(`import ${namespace} ${file} --name-field id`)
  }
  expect(await importing('a,1 b,1 c,3 d,4 e, f,')).toMatchObject({
    code: 1,
    err: expect.stringContaining('and 4 later ones') as string,
  })
  const resumed = await importing('a,1 c,3 d,40 e, f, g,7')
  expect(resumed).toMatchObject({ code: 0, out: expect.stringMatching(/^2 records applied/) as string })
  expect(resumed.err).toContain('no longer has 1 record that the import wrote')
  const listed = await collect(cluster.log.kv<Car>(namespace).list())
  expect(
    listed
      .map(({ name, value }) => `${name},${value.plate}`)
      .toSorted()
      .join(' '),
  ).toBe('a,1 c,3 d,40 e, f, g,7')
})

test('a reader of all namespaces gets the records, and not their entries', async () => {
  const namespace = await newNamespace()
  await cluster.operator.createIndex(namespace, 'plate', { fields: ['plate'] })
  const { position } = await cluster.log.kv<Car>(namespace).put('car', { plate: 'AB' })
  const { entries } = await cluster.log.read({ backwards: true, limit: 1000 })
  expect(entries.filter((entry) => entry.namespace.startsWith(namespace))).toMatchObject([{ position, name: 'car' }])
})

test('a writer that cannot read is named first, and is refused until the last index is dropped', async () => {
  const namespace = await newNamespace()
  const { out: secret } = await cipherlog(`clients add sensor --grant ${namespace}:envelope,put --secret`)
  await using sensor = await Cipherlog.fromSecret(secret)
  const put = () => codeOf(sensor.kv(namespace).put('a', { year: 1 }))
  expect(await put()).toBe('applied')
  const create = `indexes create ${namespace} year --field year`
  expect(await cipherlog(create)).toMatchObject({ code: 1, err: expect.stringContaining('sensor') as string })
  expect((await cipherlog(`${create} --lock-out-writers`)).code).toBe(0)
  expect(await put()).toBe('ERR_KEY_MISSING')
  const added = await cipherlog(`clients add late --grant ${namespace}:put --secret`)
  expect(added.err).toContain(`cannot write to ${namespace}`)
  expect((await cipherlog(`indexes drop ${namespace} year`)).code).toBe(0)
  expect(await put()).toBe('applied')
})

test('a lookup of one record takes at most three requests with warm keys', async () => {
  const namespace = await newNamespace()
  await cluster.operator.createIndex(namespace, 'plate', { fields: ['plate'], unique: true })
  await cluster.operator.createIndex(namespace, 'year', { fields: ['year'] })
  await Promise.all([1, 2].map((year) => cluster.log.kv(namespace).put(`car-${year}`, { plate: `P-${year}`, year })))
  await cluster.log.kv(namespace).list().next()
  using meter = new Meter()
  const cars = (await otherProgram()).kv<Car>(namespace)
  await Promise.all([namesOf(cars, 'plate', 'P-1'), namesOf(cars, 'year', 1)])
  for (const [index, value] of [
    ['plate', 'P-2'],
    ['year', 2],
  ] as const) {
    const { requests } = await meter.measure(process.pid, 1, async () =>
      expect(await namesOf(cars, index, value)).toEqual(['car-2']),
    )
    expect(requests).toBeOneOf([2, 3])
  }
})

describe.each(['in one log', 'across groups'])('%s', (where) => {
  let namespace: string
  let cars: Kv<Car>
  beforeAll(async () => {
    namespace = await newNamespace()
    await cluster.operator.createIndex(namespace, 'plate', { fields: ['plate'], unique: true, ignoreCase: true })
    await cluster.operator.createIndex(namespace, 'owner', { fields: ['owners'] })
    cars = cluster.log.kv<Car>(namespace)
    if (where === 'in one log') return
    expect((await cipherlog('cluster groups on --members-min 1 --yes')).code).toBe(0)
    const { group } = (await listGroups(cluster.log)).at(-1)!
    const split = await cipherlog(`cluster groups split ${group} --at ${namespace}.indexes`)
    expect(split.code, split.err).toBe(0)
  })

  test('of 30 callers in two programs who claim one value, one wins', async () => {
    const others = (await otherProgram()).kv<Car>(namespace)
    const claims = Array.from({ length: 30 }, (_, i) =>
      (i % 2 ? cars : others).put(`racer-${i}`, { plate: i % 3 ? 'R-1' : 'r-1' }),
    )
    const codes = await Promise.all(claims.map(codeOf))
    expect(codes.filter((code) => code !== 'ERR_NOT_UNIQUE')).toEqual(['applied'])
    expect(await namesOf(cars, 'plate', 'R-1')).toEqual([`racer-${codes.indexOf('applied')}`])
  })

  test('conditions and idempotency keys work as without indexes', async () => {
    const first = await cars.put('keyed', { plate: 'K-1' }, { idempotencyKey: 'job', ifAbsent: true })
    expect(await codeOf(cars.put('keyed', { plate: 'K-2' }, { ifAbsent: true }))).toBe('ERR_REJECTED_CHANGED')
    await cars.put('keyed', { plate: 'K-3' }, { ifPosition: first.position })
    await cars.put('successor', { plate: 'K-1' })
    expect(await codeOf(cars.put('keyed', { plate: 'K-1' }, { ifPosition: first.position }))).toBe(
      'ERR_REJECTED_CHANGED',
    )
    const again = await cars.put('keyed', { plate: 'K-1' }, { idempotencyKey: 'job', ifAbsent: true })
    expect(again).toMatchObject({ duplicate: true, position: first.position })
    expect(await codeOf(cars.put('keyed', { plate: 'K-4' }, { idempotencyKey: 'job' }))).toBe('ERR_REJECTED_REPEATED')
    const found = await Promise.all(['K-1', 'K-2', 'K-3', 'K-4'].map((plate) => namesOf(cars, 'plate', plate)))
    expect(found).toEqual([['successor'], [], ['keyed'], []])
    expect((await first.receipt()).position).toContain(first.position.split('#')[0])
  })

  test('a transaction and an atomic call can swap unique values, but cannot give one to two records', async () => {
    const fleet = cluster.log.kv<Car>(namespace, { partition: 'fleet' })
    await cars.put('outside', { plate: 'S-1' })
    await cluster.log.atomic([fleet.toPut('a', { plate: 'S-1' }), fleet.toPut('b', { plate: 'S-2' })])
    await cluster.log.transaction(async (tx) => {
      const [one, two] = await Promise.all(['S-1', 'S-2'].map((plate) => tx.findOne(fleet, 'plate', plate)))
      tx.put(fleet, one!.name, two!.value)
      tx.put(fleet, two!.name, one!.value)
    })
    expect([await namesOf(fleet, 'plate', 'S-1'), await namesOf(cars, 'plate', 'S-1')]).toEqual([['b'], ['outside']])
    const twice = cluster.log.atomic([fleet.toPut('c', { plate: 'S-3' }), fleet.toPut('d', { plate: 's-3' })])
    expect(await codeOf(twice)).toBe('ERR_NOT_UNIQUE')
    await expect(cars.findOne('owner', 'ada')).rejects.toThrow(TypeError)
  })

  test('a transaction that has found no record runs again if one appears', async () => {
    let runs = 0
    const { value } = await cluster.log.transaction(async (tx) => {
      const found = await tx.findOne(cars, 'plate', 'T-1')
      if (++runs === 1) await cars.put('late', { plate: 'T-1' })
      tx.put(cars, 'note', {})
      return found?.name
    })
    expect(value).toBe('late')
  })

  test('erasure and expiry free a unique value, and no entry ever holds a name or a value', async () => {
    await cars.put('erased-name', { plate: 'E-1', owners: ['grace'] })
    await cars.put('erased-subject', { plate: 'E-2', owners: ['grace'] }, { subject: 'grace' })
    await cars.put('expired', { plate: 'E-3', owners: ['grace'] }, { expiresIn: 1 })
    await cars.erase('erased-name')
    await cluster.log.eraseSubject('grace')
    expect(await namesOf(cars, 'owner', 'grace')).toEqual([])
    for (const plate of ['E-1', 'E-2', 'E-3']) await cars.put(`new-${plate}`, { plate })

    const { entries } = await cluster.log.read({ namespace: `${namespace}.indexes`, limit: 10_000 })
    const texts = entries.flatMap(({ name, partition, value }) => [
      name,
      partition,
      value && Buffer.from(value as Uint8Array).toString(),
    ])
    expect(entries.length).toBeGreaterThan(10)
    expect(texts.join('\n')).not.toMatch(/erased-|expired|grace|E-[123]"|sE-/)
    expect(await cluster.operator.checkIndexes(namespace, { repair: true })).toMatchObject({ missing: 0, stale: 2 })
    expect(await cluster.operator.checkIndexes(namespace)).toMatchObject({ missing: 0, stale: 0 })
  })

  test('a record with too many values is refused before anything is written', async () => {
    const owners = (length: number) => Array.from({ length }, (_, i) => `owner-${i}`)
    await expect(cars.put('bus', { owners: owners(256) })).rejects.toThrow(/more than 255 values/)
    await cars.put('bus', { owners: owners(255) })
    await cars.put('bus', { owners: owners(510).slice(255) })
    expect([await namesOf(cars, 'owner', 'owner-7'), await namesOf(cars, 'owner', 'owner-509')]).toEqual([[], ['bus']])
  })

  test('a running program follows a rebuild, which ends the old cursors', async () => {
    const others = (await otherProgram()).kv<Car>(namespace)
    await Promise.all(['a', 'b'].map((name) => others.put(`paged-${name}`, { owners: ['paged'] })))
    const { next: after } = await others.findPage('owner', 'paged', { limit: 1 })
    await cluster.operator.rebuildIndex(namespace, 'owner')
    expect(await namesOf(others, 'owner', 'paged')).toEqual(['paged-a', 'paged-b'])
    await expect(others.findPage('owner', 'paged', { after })).rejects.toThrow(/rebuilt/)
    expect(await cluster.operator.checkIndexes(namespace)).toMatchObject({ missing: 0, stale: 0 })
  })
})
