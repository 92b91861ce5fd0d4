/** Statistics on a log of three replicas, one of which may lie. Each call adds another power of two, so a sum shows which ones count. */
import type { ProposalAnswer } from '@cipherlog/api'
import { beforeEach, describe, expect, test } from 'vitest'
import { decode, encode, errorCode, fromHex, sleep, systemClock, systemRandom, toHex } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { signLabelled } from '@cipherlog/crypto/signature'
import { applied, entryKinds, readPolicies, signedApplied, suites, verdicts, type Grant } from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import {
  testGenesis,
  TestLog,
  type Call,
  type Intercept,
} from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { everything } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { Keyring } from '../../../../packages/client/src/keys/keyring.ts'
import { requestToJoin } from '../../../../packages/operator/src/invitation.ts'
import { Operator } from '../../../../packages/operator/src/operator.ts'
import { statisticsNamespace } from '../../../../packages/client/src/statistics/layout.ts'
import type { StatisticsAddOptions } from '../../../../packages/client/src/statistics/statistics.ts'

const declaration = {
  measures: { delay: { min: -120, max: 1440, buckets: [0, 15] }, distance: { min: 0, max: 5000, decimals: 1 } },
  groups: { origin: ['LAX', 'PHX', '*', null] },
  related: ['delay', 'distance'],
} as const
const wider = {
  ...declaration,
  measures: { ...declaration.measures, delay: { min: -120, max: 1441, buckets: [0, 15] } },
}
const stored = statisticsNamespace('flights', declaration)

const suite = suites.bfv4096
let testLog: TestLog
let operator: Operator
let ada: Keyring
let log: Cipherlog
let keyset: Uint8Array

beforeEach(async () => {
  testLog = await TestLog.create(await testGenesis({ replicas: 3 }))
  ada = new Keyring()
  ada.addNameKey(testLog.trustPolicy.cluster, systemRandom)
  operator = new Operator(await connect(), { signers: [testLog.genesis.operator], onWarning: () => undefined })
  await operator.addClient({ grants: [everything], keyring: ada })
  keyset = (await operator.createKeyset({ suite, readers: [ada] })).keyset
  await operator.createNamespace({ ...stored, suite, keyset, vector: { ...stored.vector, maxCount: 2 } })
  log = await connect()
})

const connect = (keyring = ada) => testLog.connect({ keyring })
const flightsOf = (by = log) => by.statistics('flights', declaration)
const add = (delay: number, options: StatisticsAddOptions = {}, by = log) =>
  flightsOf(by).add([{ delay, distance: null, origin: 'LAX' }], { cell: 'jan', ...options })
const sumOf = async (by = log, cells?: string[]) => (await flightsOf(by).read({ cells })).of('delay').sum
const rotate = () => operator.rotateKey({ keyset, readers: [ada], graceMs: 0 })
const bundles = () => testLog.proposals(entryKinds.commandBundle).length
const partsOf = async () => (await log.vector(stored.name).page()).entries.map(({ name }) => name).sort()

async function writerWith(grant: Omit<Grant, 'namespaces'>): Promise<Cipherlog> {
  const keyring = new Keyring(ada.entries.filter(({ type }) => type === 'nameKey'))
  await operator.addClient({ grants: [{ namespaces: 'flights', ...grant }], keyring })
  return connect(keyring)
}

test('rows of several calls, cells and key versions add up, although a part holds two contributions', async () => {
  const flights = flightsOf()
  for (let i = 0; i < 5; i++) await flights.add([{ delay: i, distance: 2 * i + 0.5, origin: 'LAX' }], { cell: 'jan' })
  await rotate()
  await flights.add([{ delay: -120, distance: null, origin: 'SFO' }], { cell: 'feb' })
  const all = await flights.read()
  expect(all).toMatchObject({ rows: 6, contributions: 6, emptyCells: [] })
  expect(all.of('delay')).toMatchObject({ count: 6, sum: '-110' })
  expect(all.by('origin').get('LAX')!.of('distance')).toMatchObject({ sum: '22.5', mean: 4.5, variance: 10 })
  expect(all.regression('distance', ['delay'])).toEqual({ count: 5, intercept: 0.5, slopes: [2] })
  expect(await flights.read({ cells: ['feb', 'mar'] })).toMatchObject({ rows: 1, emptyCells: ['mar'] })
  expect(await flights.cells()).toEqual(['feb', 'jan'])
})

describe.each([0, 1, 2])('replica %i cannot shorten a total', (liar) => {
  interface Listed {
    readonly cells: readonly { readonly key: Uint8Array; readonly names: readonly Uint8Array[] }[]
  }
  let lies: number

  /** The liar answers these requests first, so it is part of each quorum. */
  function lie(
    methods: readonly string[],
    answer: Intercept,
    othersAfter = (_endpoint: string): Promise<unknown> => sleep(systemClock, 20),
  ): void {
    lies = 0
    const own = testLog
    testLog.intercept = async (call, next) => {
      // The connections of an earlier test may still make calls in the background, which must not count as lies of this one.
      if (own !== testLog || !methods.includes(call.method)) return next()
      if (call.endpoint !== testLog.endpoints[liar]) return othersAfter(call.endpoint).then(next)
      lies++
      return answer(call, next)
    }
  }
  const lieInList = (change: (cells: Listed['cells']) => Listed['cells']) =>
    lie(['cells'], async (_, next) => {
      const page = (await next()) as Listed
      return { ...page, cells: change(page.cells) }
    })
  async function expectAll(reader: Cipherlog, sum: string): Promise<void> {
    expect([await sumOf(reader), await sumOf(reader, ['jan']), lies > 0]).toEqual([sum, sum, true])
  }
  /** Another log with the present state, from which the liar can go on answering. */
  async function frozen(): Promise<Intercept> {
    const old = (await testLog.fork()).dial(testLog.endpoints[liar]!, () => undefined)
    return ({ method, args }: Call) => Reflect.apply(old[method as 'cell'], old, args) as Promise<unknown>
  }

  beforeEach(async () => {
    for (const delay of [1, 2, 4]) await add(delay)
  })

  test('by leaving a part out of the list', async () => {
    lieInList((cells) => cells.slice(1))
    await expectAll(await connect(), '7')
  })

  test('by denying a part', async () => {
    lie(['cell'], () => Promise.resolve(undefined))
    await expectAll(await connect(), '7')
  })

  test('by proving an older state of a part', async () => {
    const [reader, old] = [await connect(), await frozen()]
    await add(8)
    lie(['cell', 'checkpoint', 'status', 'keyEvents'], old)
    await expectAll(reader, '15')
  })

  test('by hiding the newest key version, even if the parts have no names', async () => {
    const [reader, old] = [await connect(), await frozen()]
    await rotate()
    await add(8, {}, await connect())
    lie(['checkpoint', 'status', 'keyEvents', 'cell'], old)
    const lying = testLog.intercept
    // Without any name, the reader must derive the stored keys from the key versions that it knows.
    testLog.intercept = async (call, next) => {
      if (call.method !== 'cells') return lying(call, next)
      const page = (await next()) as Listed
      return { ...page, cells: page.cells.map(({ key }) => ({ key, names: [] })) }
    }
    expect(await sumOf(reader, ['jan'])).toBe('15')
    await expectAll(reader, '15')
  })

  test('or its list of cells, by hiding or swapping the names of the parts', async () => {
    await add(8, { cell: 'feb' })
    for (const namesAt of [() => [], (cells: Listed['cells'], i: number) => cells.at(i - 1)!.names]) {
      lieInList((cells) => cells.map(({ key }, i) => ({ key, names: namesAt(cells, i) })))
      const reader = await connect()
      expect([await sumOf(reader, ['jan']), await sumOf(reader, ['feb']), await sumOf(reader)]).toEqual([
        '7',
        '8',
        '15',
      ])
      expect(await flightsOf(reader).cells()).toEqual(['feb', 'jan'])
    }
  })

  test('by ending its page with a key beyond the parts of the next group', async () => {
    await operator.enableGroups()
    const [, upper] = (await log.vector(stored.name).page()).entries
    await testLog.groups[0]!.split(routingKeyOf(stored.name, fromHex(upper!.cursor).subarray(0, 16)))
    await testLog.groups[0]!.record()
    const beyond = { key: fromHex(upper!.cursor).fill(255), names: [] }
    lie(['cells'], async (_, next) => {
      const page = (await next()) as Listed
      const isOfLower = page.cells.some(({ key }) => toHex(key) < upper!.cursor)
      return isOfLower ? { ...page, cells: [...page.cells, beyond], more: true } : page
    })
    await expectAll(await connect(), '7')
  })

  test('or keep a read busy after its end, by inventing parts', async () => {
    const stop = new AbortController()
    // One of the others is silent, because together they would end the read before the third lie.
    const stopped = new Promise((resolve) => stop.signal.addEventListener('abort', resolve))
    const invent: Intercept = async (_, next) => {
      if (lies === 3) stop.abort()
      return { ...((await next()) as Listed), cells: [{ key: Uint8Array.of(0, lies), names: [] }], more: true }
    }
    lie(['cells'], invent, async (endpoint) => endpoint === testLog.endpoints[(liar + 1) % 3] && stopped)
    await expect(flightsOf().read({ signal: stop.signal })).rejects.toThrow()
    await sleep(systemClock, 200)
    expect(lies).toBe(3)
  })

  test('or change it, by inventing a part', async () => {
    lieInList((cells) => [...cells, { key: cells[0]!.key.map(() => 255), names: cells[0]!.names }])
    const reader = await connect()
    await expectAll(reader, '7')
    expect(await flightsOf(reader).cells()).toEqual(['jan'])
  })
})

test.each([undefined, 'january'])(
  'a leader that applies a contribution and answers that its part is full causes no second one (key: %s)',
  async (idempotencyKey) => {
    await add(1)
    testLog.intercept = async ({ method }, next) => {
      const answer = (await next()) as ProposalAnswer
      if (method !== 'propose') return answer
      testLog.intercept = (_, honest) => honest()
      const truth = decode(applied, decode(signedApplied, answer.applied)[0])
      const statement = encode(applied, { ...truth, verdicts: [verdicts.rotationDue] })
      const signature = signLabelled(testLog.genesis.keys[testLog.leader]!.answer, labels.applied, statement)
      return { ...answer, applied: encode(signedApplied, [statement, signature]) }
    }
    await expect(add(2, { idempotencyKey })).rejects.toMatchObject({ code: 'ERR_VERIFY_ANSWER' })
    expect([await sumOf(await connect()), await partsOf()]).toEqual(['3', ['jan/1/0']])
  },
)

test.each(['missing', 'retired'])('a %s key fails the read of its cells, and of no others', async (how) => {
  await add(1)
  await rotate()
  await add(2)
  await add(4, { cell: 'feb' })
  if (how === 'retired') await operator.retireKeyVersion(keyset, 1, 'retired', { force: true })
  // The reader's own key would open the share of that version on the log.
  const kept = ada.entries.filter(
    (entry) => how === 'retired' || (entry.type === 'keyVersion' ? entry.keyEpoch !== 1 : entry.type !== 'reader'),
  )
  const reader = await connect(new Keyring(kept))
  for (const read of [() => sumOf(reader), () => sumOf(reader, ['jan']), () => flightsOf(reader).cells()])
    await expect(read()).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
  expect(await sumOf(reader, ['feb'])).toBe('4')
})

test.each([0, 1])('a reader that lacks name key %i gets an error or the whole total of a cell', async (index) => {
  await add(1)
  await operator.replaceNameKey()
  await add(2, {}, await connect())
  const lacking = ada.entries.filter(({ type }) => type === 'nameKey')[index]!
  const reader = await connect(new Keyring(ada.entries.filter((entry) => entry !== lacking)))
  expect(await sumOf(reader, ['jan']).catch(errorCode)).toBeOneOf(['3', 'ERR_KEY_MISSING'])
})

test('a new writer looks up the open part, and sends no ciphertext that is rejected', async () => {
  for (let i = 0; i < 3; i++) await add(1)
  for (let count = 4; count <= 10; count++) {
    const [writer, before] = [await connect(), bundles()]
    await add(1, {}, writer)
    expect([count, bundles() - before]).toEqual([count, 1])
  }
  expect([await sumOf(), await partsOf()]).toEqual(['10', [0, 1, 2, 3, 4].map((number) => `jan/1/${number}`)])
})

test('a writer that exceeds its quota skips no part', async () => {
  const writer = await writerWith({ operations: ['add'], bytesPerMinute: 200_000 })
  await add(1, {}, writer)
  await expect(add(2, {}, writer)).rejects.toMatchObject({ code: 'ERR_REJECTED_LIMIT' })
  testLog.clock.time += 120_000
  await add(4, {}, writer)
  expect([await sumOf(), await partsOf()]).toEqual(['5', ['jan/1/0']])
})

test('a repetition counts once after its part is full and the key has changed, and other rows fail', async () => {
  for (const delay of [1, 2]) await add(delay)
  const first = await add(4, { idempotencyKey: 'a' })
  for (const change of [() => add(8).then(() => add(16)), rotate]) {
    await change()
    const writer = await connect()
    expect(await add(4, { idempotencyKey: 'a' }, writer)).toMatchObject({ duplicate: true, position: first.position })
    await expect(add(32, { idempotencyKey: 'a' }, writer)).rejects.toMatchObject({ code: 'ERR_REJECTED_REPEATED' })
    await expect(add(4, { idempotencyKey: 'a', cell: 'feb' })).rejects.toMatchObject({
      code: 'ERR_REJECTED_REPEATED',
    })
  }
  expect(await sumOf()).toBe('31')
})

test.each([
  ['range', wider],
  [
    'bucket',
    { ...declaration, measures: { ...declaration.measures, delay: { min: -120, max: 1440, buckets: [0, 16] } } },
  ],
  [
    'unit',
    {
      ...declaration,
      measures: { ...declaration.measures, distance: { ...declaration.measures.distance, unit: 'km' } },
    },
  ],
  ['category', { ...declaration, groups: { origin: ['LAX', 'SFO', '*', null] } }],
  ['list of related measures', { ...declaration, related: undefined }],
])('a declaration with another %s fails for writer, reader and operator before any write', async (_, changed) => {
  const [flights, size] = [log.statistics('flights', changed), testLog.size]
  const refusal = { code: 'ERR_POLICY_NAMESPACE', message: expect.stringContaining('another declaration') as string }
  await expect(flights.add([{ delay: 1, distance: 1, origin: 'LAX' }])).rejects.toMatchObject(refusal)
  await expect(flights.read()).rejects.toMatchObject(refusal)
  const wanted = { name: 'flights', machine: 'statistics', statistics: changed }
  await expect(operator.ensureNamespace(wanted)).rejects.toMatchObject({ ...refusal, code: 'ERR_REGISTRY_ID_USED' })
  expect(testLog.size).toBe(size)
})

test('with two declarations under one name, only the stored names can be used', async () => {
  await add(1)
  const second = { ...statisticsNamespace('flights', wider), suite, keyset, readPolicy: readPolicies.public }
  await expect(operator.createNamespace(second)).rejects.toMatchObject({ code: 'ERR_REGISTRY_ID_USED' })
  // As an earlier release would.
  await operator.submit({ type: 'createNamespace', ...second })
  await expect(sumOf()).rejects.toThrow(/have 2 declarations/)
  await expect(add(2)).rejects.toThrow(/have 2 declarations/)
  await expect(log.read({ namespace: 'flights' })).rejects.toThrow(`name ${stored.name} or ${second.name}`)
  expect((await log.statistics(stored.name, declaration).read()).of('delay').sum).toBe('1')
})

test('a plain vector is refused, and one that gets there anyway spoils only its cell', async () => {
  await add(1)
  await add(2, { cell: 'feb' })
  await expect(log.vector(stored.name).add([1], { cell: 'jan/1/0' })).rejects.toThrow(/flights holds statistics/)
  expect(await sumOf()).toBe('3')
  // As an earlier release would.
  await Object.assign(log.vector('other'), { namespace: stored.name }).add([1], { cell: 'jan/1/0' })
  await expect(sumOf()).rejects.toMatchObject({ code: 'ERR_CELL_NO_SAMPLES', details: { cell: 'jan' } })
  expect(await sumOf(log, ['feb'])).toBe('2')
})

describe('the declared name', () => {
  const grants = [{ namespaces: 'flights', operations: ['add'] }]
  const grantsOf = (client: Uint8Array) => testLog.ledger.registry.client(client)!.grants

  test('works in the grants of each call, also of an operator who has not seen the statistics yet', async () => {
    const late = new Operator(await connect(), { signers: [testLog.genesis.operator], onWarning: () => undefined })
    await operator.ensureNamespace({ name: 'trains', machine: 'statistics', statistics: declaration })
    const ofTrains = [{ ...grants[0]!, namespaces: 'trains', notAfter: 2e12 }]
    const { client } = await late.addClient({ grants: ofTrains })
    expect(grantsOf(client)).toEqual([{ ...ofTrains[0], namespaces: statisticsNamespace('trains', declaration).name }])
    const listed = [{ client: systemRandom.bytes(16), secretKey: systemRandom.bytes(32) }]
    for (const outcome of ['added', 'present'])
      expect(await operator.addClients(listed, { grants })).toMatchObject([{ outcome }])
    await operator.setGrants(client, grants)
    await operator.setGrants(client, grants, { add: true })
    for (const each of [client, listed[0]!.client])
      expect(grantsOf(each)).toEqual([{ namespaces: stored.name, operations: ['add'] }])
  })

  test('in an earlier grant takes effect with the statistics, whose key no pattern below that name brings', async () => {
    const invite = async (namespaces: string) =>
      operator.invite(await requestToJoin(new Keyring(), log.cluster), {
        grants: [{ namespaces, operations: ['read'] }],
      })
    const [{ client }] = [await invite('trains'), await invite('trains/*')]
    const { keyset } = await operator.ensureNamespace({
      name: 'trains',
      machine: 'statistics',
      statistics: declaration,
    })
    expect(grantsOf(client)).toEqual([
      { namespaces: statisticsNamespace('trains', declaration).name, operations: ['read'] },
    ])
    const { registry } = testLog.ledger
    expect([...registry.keyset(keyset)!.readers.values()].slice(1)).toEqual([registry.client(client)!.reader])
    expect((await invite('trains/*')).keysets).toEqual([])
  })

  test('in a grant that was stored without its hash stays without effect when another grant is added', async () => {
    const early = { namespaces: 'flights', operations: ['add', 'read'] }
    const { client } = await operator.addClient({ grants: [] })
    await operator.submit({ type: 'setGrants', client, grants: [early] })
    await operator.setGrants(client, grants, { add: true })
    expect(grantsOf(client)).toEqual([early, { namespaces: stored.name, operations: ['add'] }])
  })

  test('selects the commands of the statistics on the log', async () => {
    const { position } = await add(1)
    for (const backwards of [false, true])
      expect((await log.read({ namespace: 'flights', backwards })).entries).toMatchObject([
        { position, namespace: stored.name },
      ])
    const watch = log.watch({ namespace: 'flights' })
    expect((await watch.next()).value).toMatchObject({ position })
    await watch.return(undefined)
  })

  test('is free for no other namespace, and other handles say what it is', async () => {
    const other = { name: 'flights', machine: 'vector', suite, keyset, vector: stored.vector }
    await expect(operator.createNamespace(other)).rejects.toThrow(/The statistics flights exist/)
    for (const use of [
      () => log.kv('flights').get('a'),
      () => log.kv('flights').put('a', 1),
      () => log.log('flights').append(1),
      () => log.vector('flights').add([1]),
      () => log.counter('flights').read(),
    ])
      await expect(use()).rejects.toThrow(/flights holds statistics; use `statistics\('flights'/)
    await expect(add(1, {}, await writerWith({ operations: ['read'] }))).rejects.toThrow(/to add in flights;/)
  })
})
