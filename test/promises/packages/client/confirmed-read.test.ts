/** Confirmed reads from three replicas, of which the first one lies. A client asks that one first. */
import { CipherlogError, emptyBytes, sleep, systemClock, toHex, type TimedClock } from '@cipherlog/core'
import { routingKeyOf } from '@cipherlog/registry'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import {
  ConfirmingReplicas,
  stateOf,
  type Conduct,
  type PastState,
} from '../../../../packages/client/src/fixtures/confirming.fixture.ts'
import { allOf, dialManyValues } from '../../../../packages/client/src/fixtures/many-values.fixture.ts'
import { testGenesis, type TestLog } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { testWorld, type TestWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import type { Kv } from '../../../../packages/client/src/values/kv.ts'

const confirmed = { confirmed: true }
let world: TestWorld
let replicas: ConfirmingReplicas
let written: Kv
let opened: Cipherlog[]

/** A client that has seen nothing yet. @param readMsMax - short for a read that must fail at its deadline. */
async function reader(readMsMax = 30_000): Promise<Kv> {
  const log = await world.connect({ dial: replicas.dial, readMsMax })
  opened.push(log)
  return log.kv('orders')
}

beforeEach(async () => {
  world = await testWorld(await testGenesis({ rulesVersion: 5 }))
  replicas = new ConfirmingReplicas(world.testLog)
  opened = []
  written = await reader()
})
afterEach(() => Promise.all(opened.map((log) => log.close())))

const serving = (): TestLog => world.testLog.groups.at(-1) ?? world.testLog
const now = (): Promise<PastState> => stateOf(serving(), 'orders')
/** It answers from an earlier state, and signs that it is up to date. */
const liar = (state: PastState): Conduct => ({ state, edit: () => ({ treeSize: serving().size }) })
const failing = (code: string) => () => Promise.reject(new CipherlogError(code, 'The mock fails.'))
const down: Conduct = { before: failing('ERR_UNAVAILABLE') }
/** With this third replica, the liar is part of the first quorum that answers. */
const slow: Conduct = { before: () => sleep(systemClock, 10) }
const never = (): Promise<never> => new Promise(() => undefined)
const listOf = async (kv: Kv) =>
  (await allOf(kv.list(confirmed))).map(({ name, value }) => `${name}=${String(value)}`).sort()

async function expectUnconfirmed(read: (kv: Kv) => Promise<unknown>): Promise<void> {
  await expect(read(await reader(60))).rejects.toMatchObject({
    code: expect.stringMatching(/UNAVAILABLE|TIMEOUT/) as string,
  })
}

describe.each(['one log', 'a group'])('in %s, a replica', (where) => {
  beforeEach(async () => {
    if (where === 'a group') await world.operator.enableGroups()
    await Promise.all(['a', 'b', 'c'].map((name) => written.put(name, 'old')))
    replicas.conduct.push(liar(await now()), {}, slow)
  })

  test('cannot present an old value as the newest, or revive a deleted one', async () => {
    await Promise.all([written.put('a', 'new'), written.delete('b')])
    expect(await (await reader()).get('a')).toMatchObject({ value: 'old', newest: 'claimed' })
    expect(await (await reader()).get('a', confirmed)).toMatchObject({ value: 'new', newest: 'confirmed' })
    expect(await (await reader()).get('b', confirmed)).toBeUndefined()
    expect(await listOf(await reader())).toEqual(['a=new', 'c=old'])
    replicas.conduct[2] = down
    await expectUnconfirmed((kv) => kv.get('a', confirmed))
    await expectUnconfirmed((kv) => kv.get('b', confirmed))
  })

  test('cannot say that a name is absent', async () => {
    await written.put('d', 'new')
    expect(await (await reader()).get('d')).toBeUndefined()
    expect((await (await reader()).get('d', confirmed))?.value).toBe('new')
    replicas.conduct[2] = down
    await expectUnconfirmed((kv) => kv.get('d', confirmed))
  })

  test.each<[string, NonNullable<Conduct['edit']>]>([
    ['leave a name out of a page', ({ found }) => ({ found: found.slice(1), more: false })],
    ['end a list early', ({ found }) => ({ found: found.slice(0, 1), more: false })],
    ['shorten a page', ({ found }) => ({ found: found.slice(0, 1), more: true })],
    [
      'fill a page with keys that do not exist',
      ({ found }) => ({
        found: [0, 1].map((i) => ({ ...found[0]!, key: Uint8Array.of(found[0]!.key[0]!, 0, i) })),
        more: true,
      }),
    ],
  ])('cannot %s', async (_lie, edit) => {
    replicas.conduct[0] = { edit }
    const kv = await reader()
    const first = await kv.page({ ...confirmed, limit: 2 })
    const second = await kv.page({ ...confirmed, limit: 2, after: first.next })
    expect([...first.entries, ...second.entries].map(({ name, newest }) => `${name} ${newest}`).sort()).toEqual([
      'a confirmed',
      'b confirmed',
      'c confirmed',
    ])
    expect(second.next).toBeUndefined()
    replicas.conduct[2] = down
    await expectUnconfirmed((kv) => kv.page({ ...confirmed, limit: 2 }))
  })
})

describe('one replica does not block a read if it', () => {
  test.each<[string, Conduct]>([
    ['is down', down],
    ['is frozen', { before: never }],
    ['never sends the value', { calls: { value: never } }],
    ['refuses', { before: failing('ERR_REQUEST_INVALID') }],
    ['claims not to know the call', { before: failing('ERR_UNIMPLEMENTED') }],
    ['says that the log has ended', { before: failing('ERR_GROUP_ENDED') }],
    ['sends bytes that are no confirmation', { calls: { confirm: () => Promise.resolve(Uint8Array.of(1)) } }],
    ['names a tree that nobody reaches', { edit: () => ({ treeSize: 2 ** 40, found: [] }) }],
    ['names a command that does not exist', { edit: ({ found }) => ({ found: [{ ...found[0]!, leaf: 2 ** 40 }] }) }],
    ['names a name key that does not exist', { edit: () => ({ nameKeyEvent: 1_000 }) }],
  ])('%s', async (_fault, conduct) => {
    await written.put('a', 1)
    replicas.conduct.push(conduct, {}, slow)
    expect((await (await reader()).get('a', confirmed))?.value).toBe(1)
  })
})

describe('a page that closely follows another', () => {
  let kv: Kv
  let nowMs: number
  let hasTimers: boolean

  /** @returns the number of replicas that were asked. */
  async function expectWholePage(): Promise<number> {
    replicas.queries.length = 0
    expect(await listOf(kv)).toEqual(['a=1', 'b=1'])
    return replicas.queries.length
  }

  beforeEach(async () => {
    await Promise.all(['a', 'b'].map((name) => written.put(name, 1)))
    ;[nowMs, hasTimers] = [0, true]
    const clock: TimedClock = {
      now: () => world.testLog.clock.now(),
      monotonic: () => nowMs,
      after: (ms, run) => (hasTimers ? systemClock.after(ms, run) : () => undefined),
    }
    opened.push(await world.connect({ dial: replicas.dial, clock }))
    kv = opened.at(-1)!.kv('orders')
    replicas.conduct.push({}, {}, { before: never })
    expect(await expectWholePage()).toBe(3)
    replicas.conduct[2] = {}
    hasTimers = false
  })

  test('asks only its quorum, and all replicas again after a second', async () => {
    nowMs = 600
    expect(await expectWholePage()).toBe(2)
    nowMs = 1200
    expect(await expectWholePage()).toBe(3)
  })

  test.each<[string, Conduct]>([
    ['is down', down],
    ['refuses', { before: failing('ERR_REQUEST_INVALID') }],
    ['leaves a name out', { edit: ({ found }) => ({ found: found.slice(1) }) }],
  ])('asks the others without a pause if a member of that quorum %s', async (_fault, conduct) => {
    replicas.conduct[0] = conduct
    expect(await expectWholePage()).toBe(3)
  })

  test('waits only once for a member that has frozen', async () => {
    replicas.conduct[0] = { before: never }
    hasTimers = true
    expect(await expectWholePage()).toBe(3)
    hasTimers = false
    expect(await expectWholePage()).toBe(2)
  })
})

describe('a confirmation does not count if it', () => {
  test.each<[string, Conduct['edit']]>([
    ['answers another request', () => ({ request: new Uint8Array(32) })],
    ['is about another log', ({ origin }) => ({ origin: `${origin}1` })],
    ['names another member as its signer', () => ({ replica: world.testLog.genesis.keys[2]!.peerId })],
    ['comes from a replica that is not a member', () => ({ replica: new Uint8Array(16) })],
    ['is older than the checkpoint of the client', () => ({ treeSize: 1 })],
  ])('%s', async (_fault, edit) => {
    replicas.conduct.push({ edit: edit! }, {}, down)
    await expectUnconfirmed((kv) => kv.get('a', confirmed))
  })

  test('is replayed from an earlier read, or sent by a second address', async () => {
    const first = replicas.dial(world.testLog.endpoints[0]!, () => undefined)
    await written.get('a', confirmed)
    const earlier = await first.confirm(replicas.queries[0]!)
    const replaying: Conduct = { calls: { confirm: () => Promise.resolve(earlier) } }
    replicas.conduct.push(replaying, replaying, down)
    await expect(written.get('a', confirmed)).rejects.toMatchObject({ code: 'ERR_VERIFY_CONFIRMATION' })
    replicas.conduct.splice(0, 2, {}, { calls: { confirm: (query) => first.confirm(query) } })
    await expectUnconfirmed((kv) => kv.get('a', confirmed))
  })
})

test('a key that is written during every confirmation is read in one round', async () => {
  const kv = await reader()
  let writes = 0
  let last: Promise<unknown> = Promise.resolve()
  // Each replica confirms another state, the first one that the key is absent, and none of them the last state.
  const inTurn = (): Conduct => {
    const done = Promise.withResolvers<void>()
    const before = last
    last = done.promise
    // A second round would never end.
    const turns = [before]
    return {
      before: () => turns.pop() ?? never(),
      edit: () => written.put('busy', ++writes).then(() => (done.resolve(), {})),
    }
  }
  replicas.conduct.push(inTurn(), inTurn(), { before: never })
  expect((await kv.get('busy', confirmed))?.value).toBe(2)
})

test('a key that is deleted after its confirmation is confirmed again', async () => {
  await written.put('a', 1)
  const kv = await reader()
  let deletion: Promise<unknown> | undefined
  // With a subject, the deletion needs no confirmed read of its own.
  const deleting: Conduct = { edit: () => (deletion ??= written.delete('a', { subject: 'ada' })).then(() => ({})) }
  replicas.conduct.push(deleting, deleting, { before: never })
  expect(await kv.get('a', confirmed)).toBeUndefined()
})

test('a full page does not prove the absence of a key after its end', async () => {
  await Promise.all(['a', 'b', 'c'].map((name) => written.put(name, 1)))
  const [first, ...others] = (await written.page(confirmed)).entries.map(({ name }) => name)
  const [kv, state] = [await reader(), await now()]
  await written.delete(first!)
  // The second replica confirms its first page before the deletion, and is up to date afterwards.
  const early: Conduct = { state, edit: () => ((replicas.conduct[1] = {}), {}) }
  replicas.conduct.push({ edit: ({ found }) => ({ found: found.slice(0, 1) }) }, early, slow)
  expect((await kv.page({ ...confirmed, limit: 2 })).entries.map(({ name }) => name)).toEqual(others)
})

test('after a split and a merge, a deleted value does not reappear because of its higher leaf number', async () => {
  await written.put('a', 'deleted')
  const before = await now()
  await world.operator.enableGroups()
  const { groups } = world.testLog
  await groups[0]!.split(routingKeyOf('orders'))
  await groups[0]!.record()
  await written.delete('a')
  for (const merges of [false, true]) {
    if (merges) await groups[1]!.merge(groups[2]!).then(() => groups[1]!.record())
    const { size } = serving()
    expect(before.found[0]!.leaf).toBeGreaterThanOrEqual(size)
    replicas.conduct.splice(0, 3, liar(before), {}, slow)
    expect(await (await reader()).get('a', confirmed)).toBeUndefined()
    expect(await listOf(await reader())).toEqual([])
    replicas.conduct.length = 0
  }
})

test('a page takes its values from one list, and asks by key for those that the list lacks', async () => {
  await Promise.all(['a', 'b', 'c'].map((name) => written.put(name, 1)))
  const honest = dialManyValues(world.testLog, [], 1)(world.testLog.endpoints[0]!, () => undefined)
  let [lists, keys] = [0, 0]
  const calls: Conduct['calls'] = {
    list: (query) => (lists++, honest.list(query)),
    value: (query) => (keys++, honest.value(query)),
  }
  replicas.conduct.push({ calls }, { calls }, { calls })
  expect(await listOf(await reader())).toEqual(['a=1', 'b=1', 'c=1'])
  expect({ lists, keys }).toEqual({ lists: 1, keys: 2 })
})

test('a client with an outdated directory follows a split, and lists both halves', async () => {
  await world.operator.enableGroups()
  await Promise.all(['a', 'b', 'c', 'd'].map((name) => written.put(name, 1)))
  const [gets, lists] = [await reader(), await reader()]
  for (const kv of [gets, lists]) await kv.get('a', confirmed)
  const [first] = world.testLog.groups
  await first!.split(routingKeyOf('orders', (await now()).found[2]!.key.slice(0, 16)))
  await first!.record()
  await written.put('a', 2)
  expect((await gets.get('a', confirmed))?.value).toBe(2)
  expect(await listOf(lists)).toEqual(['a=2', 'b=1', 'c=1', 'd=1'])
})

test('a client with an outdated name key does not get the value under that key', async () => {
  await Promise.all(['a', 'b', 'c'].map((name) => written.put(name, 'old')))
  const [gets, lists] = [await reader(), await reader()]
  await world.operator.replaceNameKey()
  await Promise.all([written.put('a', 'new'), written.delete('b'), written.put('d', 'new')])
  replicas.conduct.push({ edit: () => ({ nameKeyEvent: 0 }) })
  expect((await gets.get('a', confirmed))?.value).toBe('new')
  expect(await gets.get('b', confirmed)).toBeUndefined()
  expect(await listOf(lists)).toEqual(['a=new', 'c=old', 'd=new'])
})

test('a replica cannot hide a value that is written during the read by leaving out its ciphertext', async () => {
  await written.put('a', 'old')
  const [kv, before] = [await reader(), await now()]
  await written.put('a', 'new')
  const after = await now()
  const values = new Map([...after.values].map(([key, value]) => [key, { ...value!, ciphertext: emptyBytes }]))
  const found = after.found.map((entry) => ({ ...entry, gone: true }))
  replicas.conduct.push({ state: { ...after, values, found } }, { state: before }, slow)
  expect((await kv.get('a', confirmed))?.value).toBeOneOf(['old', 'new'])
})

test('a replica cannot hide a value by saying that its subject is erased', async () => {
  await written.put('a', 1, { subject: 'ada' })
  replicas.conduct.push({ calls: { envelope: failing('ERR_ERASED') } })
  expect((await (await reader()).get('a'))?.value).toBe(1)
  expect((await (await reader()).get('a', confirmed))?.value).toBe(1)
  expect(await listOf(await reader())).toEqual(['a=1'])
})

test('erased and expired values are absent', async () => {
  await Promise.all([
    written.put('a', 1, { subject: 'ada' }),
    written.put('b', 1, { expiresIn: '1s' }),
    written.put('c', 1),
  ])
  const before = await now()
  world.testLog.clock.time += 2_000
  await Promise.all([opened[0]!.eraseSubject('ada'), written.erase('c')])
  replicas.conduct.push(liar(before), {}, slow)
  const kv = await reader()
  for (const name of ['a', 'b', 'c']) expect(await kv.get(name, confirmed)).toBeUndefined()
  expect(await listOf(kv)).toEqual([])
})

test('a lying leader can fool a quorum read through a lagging follower, but not a read from all replicas or of data already seen', async () => {
  await written.put('a', 'old')
  const [ofQuorum, confirmedByQuorum, ofAll, confirmedByAll] = [
    await reader(),
    await reader(),
    await reader(60),
    await reader(),
  ]
  const state = await now()
  await written.put('a', 'new')
  const late: Conduct = { before: never, calls: { value: never } }
  replicas.conduct.push({ state }, { state }, late)
  expect((await ofQuorum.get('a', { replicas: 'quorum' }))?.value).toBe('old')
  expect((await confirmedByQuorum.get('a', confirmed))?.value).toBe('old')
  await expectUnconfirmed((kv) => kv.get('a', confirmed))
  replicas.conduct[2] = slow
  expect((await confirmedByAll.get('a', { confirmed: true, replicas: 'all' }))?.value).toBe('new')
  await expect(ofAll.get('a', { replicas: 'all' })).rejects.toMatchObject({
    code: expect.stringMatching(/BEHIND|UNAVAILABLE|TIMEOUT/) as string,
  })
})

test('a lagging quorum cannot tell a client that its own write is absent', async () => {
  const own = await reader(60)
  await own.put('other', 2)
  await opened.at(-1)!.view.refresh()
  const state = await now()
  await own.put('a', 1)
  replicas.conduct.push({ state }, { state }, down)
  await expect(own.get('a', confirmed)).rejects.toMatchObject({
    code: expect.stringMatching(/UNAVAILABLE|TIMEOUT/) as string,
  })
})

test('a read fails without a fallback if too many replicas refuse it', async () => {
  const refusing: Conduct = { before: failing('ERR_REQUEST_INVALID') }
  replicas.conduct.push({}, refusing, refusing)
  const refused = { code: 'ERR_REQUEST_INVALID' }
  await expect(written.get('a', confirmed)).rejects.toMatchObject(refused)
  await expect(written.page(confirmed)).rejects.toMatchObject(refused)
})

test('one replica with two addresses does not pass for too many refusing ones while the others are down', async () => {
  const [alias, first] = ['https://alias.test', world.testLog.endpoints[0]!]
  const dial: typeof replicas.dial = (address, ...rest) => replicas.dial(address === alias ? first : address, ...rest)
  opened.push(await world.connect({ dial, readMsMax: 300 }))
  opened.at(-1)!.replicas.learn([alias])
  replicas.conduct.push({ before: failing('ERR_REQUEST_INVALID') }, down, down)
  await expect(opened.at(-1)!.kv('orders').page(confirmed)).rejects.toMatchObject({
    code: expect.stringMatching(/UNAVAILABLE|TIMEOUT/) as string,
  })
})

test('concurrent reads share a request, unless one of their keys is locked', async () => {
  const names = Array.from({ length: 300 }, (_, i) => `name ${i}`)
  await written.put(names[7]!, 7)
  const read = await Promise.all(names.map((name) => written.get(name, confirmed)))
  expect(read.map((each) => each?.value)).toEqual(names.map((_, i) => (i === 7 ? 7 : undefined)))
  const sizes = () => [...new Set(replicas.queries.splice(0))].map((query) => ('keys' in query ? query.keys.length : 0))
  expect(sizes()).toEqual([256, 44])
  const before = async () => {
    const query = replicas.queries.at(-1)!
    if ('keys' in query && query.keys.length > 1) await failing('ERR_KEYS_LOCKED')()
  }
  replicas.conduct.push({ before }, { before }, { before })
  const again = await Promise.all(names.slice(6, 8).map((name) => written.get(name, confirmed)))
  expect([again.map((each) => each?.value), sizes()]).toEqual([
    [undefined, 7],
    [2, 1, 1],
  ])
})

test('each read has a nonce of its own', async () => {
  for (let i = 0; i < 2; i++) await written.get('a', confirmed)
  expect(new Set(replicas.queries.map(({ nonce }) => toHex(nonce))).size).toBe(2)
})

test('options that contradict a confirmation are refused', async () => {
  for (const options of [{ linearizable: false }, { at: 'x#1' }, { replicas: 'one' as const }]) {
    await expect(written.get('a', { ...confirmed, ...options })).rejects.toThrow(TypeError)
  }
  await expect(written.page({ ...confirmed, linearizable: false })).rejects.toThrow(TypeError)
})
