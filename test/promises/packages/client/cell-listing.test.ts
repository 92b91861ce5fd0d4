import { beforeAll, afterEach, describe, expect, test, vi } from 'vitest'
import type { ListedCells, Proposal } from '@cipherlog/api'
import { decode, encode, systemRandom } from '@cipherlog/core'
import { agreeWithReaders, encryptElgamal, sealCellName } from '@cipherlog/crypto/seal'
import { commandArguments, commandBundle, signedCommandBundle, suites } from '@cipherlog/format'
import { sealedAmountStatement } from '@cipherlog/proof'
import type { CellListOptions, ListedCell, UnreadableSum } from '../../../../packages/client/src/sums/cell-listing.ts'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import { Keyring } from '../../../../packages/client/src/keys/keyring.ts'
import { Operator } from '../../../../packages/operator/src/operator.ts'
import { contextOf, startHead, withBodies } from '../../../../packages/client/src/keys/seal-command.ts'
import { testGenesis, TestLog } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { circuits, prover, trapdoor } from '../../../../packages/client/src/fixtures/test-prover.fixture.ts'
import { everything } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { olderWorld } from '../../../../packages/client/src/fixtures/older-rules.fixture.ts'

async function world() {
  const testLog = await TestLog.create(await testGenesis({ replicas: 1, circuits }))
  const keyring = new Keyring()
  keyring.addNameKey(testLog.trustPolicy.cluster, systemRandom)
  const operator = new Operator(await testLog.connect({ keyring }), { signers: [testLog.genesis.operator] })
  await operator.addClient({ grants: [everything], keyring })
  const { keyset } = await operator.createKeyset({ suite: suites.elgamalBjj, readers: [keyring] })
  const counter = { machine: 'counter', suite: suites.elgamalBjj, keyset, circuit: 'sealed-amount-32' } as const
  for (const name of ['revenue', 'costs', 'empty']) await operator.createNamespace({ name, ...counter })
  const connect = (keys = keyring) => testLog.connect({ keyring: keys, prover, readMsMax: 500 })
  return { testLog, keyring, operator, connect, log: await connect() }
}

async function olderSums() {
  const older = await olderWorld('sums-2')
  const connect = () => older.connect({ prover })
  return { operator: older.operator, connect, log: await connect() }
}

let { testLog, keyring, operator, connect, log }: Awaited<ReturnType<typeof world>> = {} as never
beforeAll(async () => {
  ;({ testLog, keyring, operator, connect, log } = await world())
  await Promise.all(
    cities.flatMap((cell, i) => [1n, 2n].map((amount) => log.counter('revenue').add(amount * BigInt(i), { cell }))),
  )
  await log.counter('revenue').add(7n)
})
afterEach(() => {
  testLog.intercept = (_call, next) => next()
})

const cities = [
  'Zürich',
  'Bern',
  'Basel',
  'a city with a name of more than 64 bytes, as somebody may have written it',
  ' ',
]

async function listed(options?: CellListOptions, from: Cipherlog = log, namespace = 'revenue'): Promise<ListedCell[]> {
  const entries: ListedCell[] = []
  for await (const entry of from.counter(namespace).list(options)) entries.push(entry)
  return entries
}
const namesOf = (entries: readonly { readonly name: string }[]) => entries.map(({ name }) => name).toSorted()

/** Arguments of the commands that were proposed. */
const argumentsSent = () =>
  testLog
    .proposals(3)
    .flatMap(({ signed }) => decode(commandBundle, decode(signedCommandBundle, signed)[0]).heads)
    .map(({ args }) => args && decode(commandArguments, args))

describe('a list of sums', () => {
  test('has the name of every cell once, also in a new process, and lists the unnamed own cell', async () => {
    const reader = await connect()
    for (const from of [log, reader]) {
      const entries = await listed({}, from)
      expect(namesOf(entries)).toEqual(['', ...cities].toSorted())
      expect(Object.keys(entries[0]!)).toEqual(['name', 'cursor'])
    }
    expect(await listed({}, log, 'empty')).toEqual([])
    await reader.close()
  })

  test('gives proven sums if asked, for names with a prefix', async () => {
    const sums: [string, bigint, number][] = []
    for await (const { name, value, count } of log.counter('revenue').list({ values: true, prefix: 'B' })) {
      sums.push([name, value, count])
    }
    expect(sums.sort()).toEqual([
      ['Basel', 6n, 2],
      ['Bern', 3n, 2],
    ])
    expect(namesOf(await listed({ prefix: 'Zü'.normalize('NFD') }))).toEqual(['Zürich'])
  })

  test.each([1, 2, 6, 256])('has each cell once in pages of %i, whatever is added in between', async (limit) => {
    const found: string[] = []
    let after: string | undefined
    do {
      const { entries, next } = await log.counter('revenue').page({ after, limit })
      found.push(...entries.map(({ name }) => name))
      after = next
      await log.counter('revenue').add(1n, { cell: 'Bern' })
    } while (after !== undefined)
    expect(found.toSorted()).toEqual(['', ...cities].toSorted())
  })

  test('refuses invalid options, and namespaces of other machines', async () => {
    for (const options of [{ limit: 0 }, { limit: 1.5 }, { after: 'xyz' }]) {
      await expect(listed(options)).rejects.toThrow(RangeError)
    }
    await expect(log.vector('revenue').page()).rejects.toMatchObject({ code: 'ERR_POLICY_NAMESPACE' })
  })

  test('continues after a sum that cannot be opened if onProblem is given', async () => {
    const stranger = await connect(new Keyring(keyring.of('nameKey', log.cluster)))
    // Who has the name key recognises names, and cannot read them.
    const [unnamed, own] = [await listed({}, stranger), (entry: ListedCell) => entry.name === '']
    expect(unnamed.filter((entry) => entry.unnamed)).toHaveLength(cities.length)
    expect(unnamed.filter(own)).toHaveLength(1)
    await expect(listed({ values: true }, stranger)).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
    const problems: UnreadableSum[] = []
    expect(await listed({ values: true, onProblem: (problem) => problems.push(problem) }, stranger)).toEqual([])
    expect(problems.map(({ cursor }) => cursor)).toEqual(unnamed.map(({ cursor }) => cursor))
    await stranger.close()
  })

  test.each([false, true])('with a prefix never takes a missing key for another name (values: %s)', async (values) => {
    const stranger = await connect(new Keyring(keyring.of('nameKey', log.cluster)))
    await expect(listed({ prefix: 'Ba', values }, stranger)).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
    const problems: UnreadableSum[] = []
    const onProblem = (problem: UnreadableSum) => void problems.push(problem)
    expect(await listed({ prefix: 'Ba', values, onProblem }, stranger)).toEqual([])
    expect(problems).toMatchObject(cities.map(() => ({ unnamed: true, error: { code: 'ERR_KEY_MISSING' } })))
    await stranger.close()
  })

  test('with a prefix reports each cell of a retired key once, over all its pages', async () => {
    const own = await world()
    const counter = own.log.counter('costs')
    const { keyset } = own.log.view.current.registry.namespace('costs')!
    for (const cell of ['eu/1', 'eu/2', 'us/1']) await counter.add(1n, { cell })
    await own.operator.rotateKey({ keyset, readers: [own.keyring], graceMs: 0 })
    const writer = await own.connect()
    for (const cell of ['eu/3', 'eu/4', 'eu/5', 'us/2']) await writer.counter('costs').add(1n, { cell })
    await own.operator.retireKeyVersion(keyset, 1, 'retired', { force: true })
    const reader = await own.connect()
    const [found, problems]: [ListedCell[], string[]] = [[], []]
    const onProblem = ({ cursor }: UnreadableSum) => void problems.push(cursor)
    let after: string | undefined
    do {
      const { entries, next } = await reader.counter('costs').page({ prefix: 'eu/', after, limit: 1, onProblem })
      found.push(...entries)
      after = next
    } while (after !== undefined)
    expect([namesOf(found), problems.length, new Set(problems).size]).toEqual([['eu/3', 'eu/4', 'eu/5'], 3, 3])
    await Promise.all([writer.close(), reader.close()])
  })
})

describe('the name of a cell', () => {
  test('is sent only with the first applied contribution of a process', async () => {
    const writer = await connect()
    const add = (cell?: string) =>
      writer.counter('costs').add(1n, cell === undefined ? {} : { cell, idempotencyKey: `${cell} ${i++}` })
    let i = 0
    testLog.calls.length = 0
    testLog.intercept = ({ method, args: [proposal] }, next) => {
      if (method !== 'propose' || (proposal as Proposal).kind !== 3) return next()
      testLog.intercept = (_call, others) => others()
      return Promise.reject(new Error('lost'))
    }
    await expect(add('first')).rejects.toThrow('lost')
    for (const cell of ['first', 'first', undefined, 'second', 'first']) await add(cell)
    expect(argumentsSent().map((args) => [args?.cellName?.name.length, args?.idempotencyKey !== undefined])).toEqual([
      [80, true],
      [80, true],
      [undefined, true],
      [undefined, false],
      [80, true],
      [undefined, true],
    ])
    await writer.close()
  })

  test('must match its stored key, whatever another writer claims first', async () => {
    const mallory = new Keyring(keyring.of('nameKey', log.cluster))
    await operator.addClient({ grants: [everything], keyring: mallory })
    const hostile = await connect(mallory)
    const { registry } = hostile.view.current
    const namespace = registry.namespace('costs')!
    const publicKey = registry.keyset(namespace.keyset)!.versions.get(1)!.version.publicKey!
    const start = { namespace, op: 'add', keyEpoch: 1, random: systemRandom, circuit: 'sealed-amount-32' }
    const wrong = async (cell: string, claimed: string) => {
      const { key } = (await hostile.counter('costs').sealAdd(1n, { cell })).head
      const agreement = agreeWithReaders(publicKey, systemRandom.bytes(32))
      const name = sealCellName(agreement, key!, claimed)
      const cellName = { keyEpoch: 1, ephemeral: agreement.ephemeral, name }
      const head = startHead({ ...start, key, args: encode(commandArguments, { cellName }) })
      const { ciphertext } = encryptElgamal({ publicKey, amount: 1n, random: systemRandom })
      const context = contextOf(log.cluster, hostile.identity!.client, head)
      const proof = trapdoor.prove(sealedAmountStatement({ ciphertext, publicKey, context }), systemRandom.bytes(32))
      return withBodies(head, { ciphertext, proof })
    }
    const commands = [await wrong('Chur', 'second'), await wrong('Genf', 'second')]
    const answer = await hostile.lowLevel.proposeBundle(await hostile.lowLevel.sealBundle(commands))
    expect(answer.verdictNames).toEqual(['applied', 'applied'])
    await log.counter('costs').add(1n, { cell: 'Chur' })
    const entries = await listed({}, log, 'costs')
    expect(namesOf(entries.filter(({ unnamed }) => !unnamed))).toEqual(['', 'Chur', 'first', 'second'])
    expect(entries.filter(({ unnamed }) => unnamed)).toHaveLength(1)
    await expect(listed({ prefix: 'sec' }, log, 'costs')).rejects.toMatchObject({ code: 'ERR_LIST_INCOMPLETE' })
    const onProblem = vi.fn<(problem: UnreadableSum) => void>()
    expect(namesOf(await listed({ prefix: 'sec', onProblem }, log, 'costs'))).toEqual(['second'])
    expect(onProblem.mock.calls).toMatchObject([[{ unnamed: true, error: { code: 'ERR_LIST_INCOMPLETE' } }]])
    await hostile.close()
  })
})

test('under older rules cells have no names, and get one from their first contribution after the rules are raised', async () => {
  const older = await olderSums()
  const entries = await listed({}, older.log)
  const unnamed = entries.find(({ name }) => name !== '')!
  expect(unnamed).toEqual({
    name: unnamed.cursor,
    unnamed: true,
    cursor: expect.stringMatching(/^01[0-9a-f]{64}$/) as unknown,
  })
  await expect(listed({ prefix: '0' }, older.log)).rejects.toThrow('pass onProblem')
  expect(await listed({ values: true }, older.log)).toContainEqual(expect.objectContaining({ ...unnamed, value: 5n }))
  await older.operator.submit({ type: 'setRules', rulesVersion: 5 })
  const writer = await older.connect()
  await writer.counter('revenue').add(1n, { cell: 'Bern' })
  expect(namesOf(await listed({}, writer))).toEqual(['', 'Bern'])
  await writer.close()
})

test('a list fails, or tells onProblem, if the sum of an unnamed cell may lack what was added under a later name key', async () => {
  const older = await olderSums()
  await older.operator.submit({ type: 'setRules', rulesVersion: 5 })
  await older.operator.replaceNameKey()
  const writer = await older.connect()
  await writer.counter('revenue').add(3n, { cell: 'Bern' })
  await expect(listed({ values: true }, writer)).rejects.toMatchObject({ code: 'ERR_LIST_INCOMPLETE' })
  const onProblem = vi.fn<(problem: UnreadableSum) => void>()
  const entries = await listed({ values: true, onProblem }, writer)
  expect(entries.filter(({ name }) => name !== '')).toMatchObject([{ unnamed: true, value: 5n }])
  expect(onProblem.mock.calls).toMatchObject([[{ unnamed: true, error: { code: 'ERR_LIST_INCOMPLETE' } }]])
  await writer.close()
})

describe('a replica that', () => {
  const lying = (lie: (page: ListedCells) => ListedCells) => {
    testLog.intercept = async ({ method }, next) => {
      const answer = await next()
      return method === 'cells' ? lie(answer as ListedCells) : answer
    }
    return listed({ values: true })
  }
  test.each<[what: string, lie: (page: ListedCells) => ListedCells, code: string]>([
    ['repeats cells', (page) => ({ ...page, cells: [...page.cells, page.cells[0]!] }), 'ERR_VERIFY_ORDER'],
    ['goes on for ever without a cell', (page) => ({ ...page, cells: [], more: true }), 'ERR_VERIFY_ORDER'],
    ['has an older state', (page) => ({ ...page, appliedLeafCount: 3 }), 'ERR_REPLICA_BEHIND'],
    [
      'makes up a cell',
      (page) => ({ ...page, cells: [...page.cells, { key: new Uint8Array(33).fill(255), names: [] }] }),
      'ERR_VERIFY_CELL',
    ],
  ])('%s is rejected', async (_what, lie, code) => {
    await expect(lying(lie)).rejects.toMatchObject({ code })
  })

  test('mixes up names cannot give a cell a wrong name', async () => {
    const right = await listed()
    const names = new Map((await listed()).map(({ cursor, name }) => [cursor, name]))
    expect(names.size).toBe(right.length)
    testLog.intercept = async ({ method }, next) => {
      const answer = await next()
      if (method !== 'cells') return answer
      const { cells, ...page } = answer as ListedCells
      return { ...page, cells: cells.map(({ key }, i) => ({ key, names: cells.at(i - 1)!.names })) }
    }
    const mixed = await listed()
    expect(mixed.map(({ cursor }) => cursor)).toEqual(right.map(({ cursor }) => cursor))
    expect(mixed.filter(({ unnamed }) => !unnamed)).toEqual([right.find(({ name }) => name === '')])
  })
})
