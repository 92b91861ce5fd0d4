/** The instances of a replicated machine have the same state, or stop with an error. */
import { Cipherlog, type CommandFacts, type ReplicatedMachine, type ReplicateOptions } from '@cipherlog/client'
import { PolicyError, systemClock, timed } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { afterAll, afterEach, beforeAll, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { sendRaw } from '../../support/dishonest/writer.ts'
import { interceptedDial } from '../../support/intercept.ts'
import { createWorld, type World } from '../../support/world.ts'

let world: World
let log: Cipherlog
let [partition, tests] = ['', 0]
const logs: Cipherlog[] = []

beforeAll(async () => {
  world = await createWorld({ nodes: 1 })
})
beforeEach(async () => {
  partition = `test-${tests++}`
  log = await connect()
})
afterEach(() => Promise.all(logs.splice(0).map((each) => each.close())))
afterAll(() => world?.close())

const list = { version: 1, initial: (): string[] => [], apply: (state: string[], item: string) => state.push(item) }
const snapshots = 'orders'
const all = <State>(state: State): State => state
const stoppedAt = (position: unknown) => ({ code: 'ERR_MACHINE_STOPPED', details: { position } })

async function connect(options?: Parameters<World['connect']>[0]): Promise<Cipherlog> {
  logs.push(await world.connect(options))
  return logs.at(-1)!
}

function start<State extends object, Result>(
  machine: ReplicatedMachine<State, string, Result>,
  { by = log, namespace = 'audit', ...options }: ReplicateOptions & { by?: Cipherlog; namespace?: string } = {},
) {
  return by.log<string>(namespace, { partition }).replicate(machine, options)
}

async function snapshotFiles(namespace = 'audit') {
  const id = await log.log(namespace, { partition }).partitionId()
  return log.files(snapshots, { partition: `replicate/${namespace}/${id}` })
}

async function snapshotNames(namespace?: string): Promise<string[]> {
  const names: string[] = []
  for await (const { name } of (await snapshotFiles(namespace)).list()) if (!name.startsWith('.')) names.push(name)
  return names.sort()
}

/** A program whose streams can be held up. */
async function lagging() {
  let gate: PromiseWithResolvers<void> | undefined
  const dial = interceptedDial(({ method }, send) => {
    if (method !== 'watch' && method !== 'readLeaves') return send()
    return (async function* () {
      for await (const leaf of send() as AsyncIterable<unknown>)
        yield await Promise.resolve(gate?.promise).then(() => leaf)
    })()
  })
  return {
    by: await connect({ dial }),
    hold: () => void (gate = Promise.withResolvers()),
    release: () => gate!.resolve(),
  }
}

/** A program in which the test ends the minute between two comparisons. */
async function hurried(options?: Parameters<World['connect']>[0]) {
  const [real, minutes] = [timed(systemClock), new Set<() => void>()]
  const after = (ms: number, run: () => void) =>
    ms === 60_000 ? (minutes.add(run), () => void minutes.delete(run)) : real.after(ms, run)
  const by = await connect({ ...options, clock: { ...real, after } as typeof real, proposeMsMax: 50_000 })
  return { by, endMinute: () => [...minutes].forEach((run) => (minutes.delete(run), run())) }
}

test('concurrent proposals get their own results, and a new instance starts from the only snapshot', async () => {
  const options = { snapshots, every: 20 }
  const pair = await Promise.all([start(list, options), start(list, { ...options, by: await connect() })])
  const results = await Promise.all(Array.from({ length: 60 }, (_, i) => pair[i % 2]!.propose(`${i}`)))
  const state = await pair[0].read(all)
  expect(results.map((length) => Number(state[length - 1]))).toEqual([...results.keys()])
  for (const each of pair) await each.close()
  await expect(pair[0].propose('late')).rejects.toMatchObject({ code: 'ERR_CLOSED' })
  expect(await snapshotNames()).toEqual(['1-60'])
  const apply = vi.fn(list.apply)
  expect(await (await start({ ...list, apply }, options)).read(all)).toEqual(state)
  expect(apply).not.toHaveBeenCalled()
})

test('a caller gets copies, so it cannot change the state', async () => {
  const machine = await start({ ...list, apply: (state, item) => (state.push(item), state) })
  for (const copy of [await machine.propose('a'), await machine.read(all)]) copy.push('changed')
  expect(await machine.read(all, { linearizable: false })).toEqual(['a'])
})

test('after an unknown outcome, another instance gets the first result, and only for the same command', async () => {
  const { by, hold, release } = await lagging()
  const [slow, other, left] = [await start(list, { by }), await start(list), new AbortController()]
  hold()
  const unknown = slow.propose('a', { idempotencyKey: 'k', signal: left.signal })
  await expect.poll(() => other.read(all)).toEqual(['a'])
  left.abort()
  await expect(unknown).rejects.toMatchObject({ code: 'ERR_OUTCOME_UNKNOWN', cause: { code: 'ERR_ABORTED' } })
  await expect(slow.read(all, { timeoutMs: 20 })).rejects.toMatchObject({ code: 'ERR_TIMEOUT' })
  release()
  expect(await other.propose('a', { idempotencyKey: 'k' })).toBe(1)
  await expect(other.propose('b', { idempotencyKey: 'k' })).rejects.toMatchObject({ code: 'ERR_REJECTED_REPEATED' })
  expect(await slow.read(all)).toEqual(['a'])
})

const shouting = { ...list, apply: (state: string[], item: string) => state.push(item.toUpperCase()) }

test('an instance with another state stops although it lags by several snapshots, and stores none', async () => {
  const [{ by, hold, release }, options] = [await lagging(), { snapshots, every: 1 }]
  const [sound, faulty] = [await start(list, options), await start(shouting, { ...options, by })]
  hold()
  for (const item of ['a', 'b']) {
    const count = await sound.propose(item)
    await expect.poll(() => snapshotNames()).toEqual([`1-${count}`])
  }
  release()
  expect(await faulty.stopped).toMatchObject({ code: 'ERR_DIVERGED', details: { count: 1 } })
  await expect(faulty.read(all, { linearizable: false })).rejects.toMatchObject({ code: 'ERR_DIVERGED' })
  expect(await (await start(list, options)).read(all)).toEqual(['a', 'b'])
})

test('instances without snapshots notice a difference a minute after a single command', async () => {
  const { by, endMinute } = await hurried()
  const pair = [await start(list, { by }), await start(shouting)]
  await pair[0]!.propose('a')
  endMinute()
  expect(await Promise.race(pair.map(({ stopped }) => stopped))).toMatchObject({ code: 'ERR_DIVERGED' })
})

test('two instances with different lists in skip never answer both', async () => {
  const located = {
    ...list,
    apply: (state: string[], _: string, { position = '' }) => (state.push(position), position),
  }
  const first = await start(located)
  const skip = [await first.propose('a')]
  const both = start({ ...located, skip }).then(() => first.read(all))
  await expect(both).rejects.toMatchObject({ code: 'ERR_DIVERGED' })
})

test('changed code does not start under the old version, and a new version stops the old one', async () => {
  const [first, old] = [await start(list), await start(list)]
  await first.propose('a')
  await first.close()
  await expect(start(shouting)).rejects.toMatchObject({ code: 'ERR_DIVERGED' })
  expect(await old.read(all)).toEqual(['a'])
  expect(
    await (await start({ ...shouting, version: 2 }, { snapshots, appliesToOlderCommands: true })).read(all),
  ).toEqual(['A'])
  for (const call of [() => old.read(all), () => start(list), () => start(list, { snapshots })]) {
    await expect(call()).rejects.toMatchObject({ code: 'ERR_MACHINE_STOPPED', details: { version: 2 } })
  }
})

test('a state with a class needs a save and a load that lose nothing', async () => {
  class Basket {
    items = new Set<string>()
  }
  const basket = {
    version: 1,
    initial: () => new Basket(),
    apply: ({ items }: Basket, item: string) => items.add(item).size,
  }
  const failure = (text: string) => ({ code: 'ERR_MACHINE_STOPPED', cause: { message: expect.stringContaining(text) } })
  await expect(start(basket)).rejects.toMatchObject(failure('an instance of Basket'))
  const [save, options] = [({ items }: Basket) => items, { snapshots, every: 1 }]
  const lossy = await start({ ...basket, save, load: () => new Basket() }, options)
  await lossy.propose('tea')
  expect(await lossy.stopped).toMatchObject(failure('load does not return'))
  const whole = { ...basket, save, load: (items: unknown) => Object.assign(new Basket(), { items }) }
  await start(whole, options)
  expect(await snapshotNames()).toEqual(['1-1'])
  expect(await (await start(whole, options)).read(save)).toEqual(new Set(['tea']))
})

test('a snapshot that a writer has altered or damaged starts no instance', async () => {
  const first = await start(list, { snapshots, every: 1 })
  await first.propose('mine')
  await first.close()
  const files = await snapshotFiles()
  const text = Buffer.from((await (await files.get('1-1'))!.stream().next()).value as Uint8Array).toString()
  await files.put('1-1', Buffer.from(text.replace('mine', 'yours')))
  await expect(start(list, { snapshots })).rejects.toMatchObject({ code: 'ERR_DIVERGED' })
  await files.put('1-1', Buffer.from(text.slice(0, 20)))
  await expect(start(list, { snapshots })).rejects.toThrow('delete the file 1-1')
})

test('a failure of apply, a foreign record and a subject stop the machine until it skips them', async () => {
  const skip: string[] = []
  const apply = (state: string[], item: string, { position = '' }) => {
    state.push(item)
    if (item === 'poison') throw new Error(String(skip.push(position)))
  }
  const proposed = await (await start({ ...list, apply })).propose('poison').catch((error: unknown) => error)
  expect(proposed).toMatchObject({ code: 'ERR_OUTCOME_UNKNOWN', cause: stoppedAt(skip[0]) })
  for (const [value, options] of [
    ['foreign', {}],
    [['report', 'id', 1, 1000, 'of the future'], { tags: { replicate: 'report' } }],
    [['propose', 'id', 'personal'], { subject: 'ada' }],
  ] as const) {
    skip.push((await log.log('audit', { partition }).append(value, options)).position)
    await expect(start({ ...list, skip: skip.slice(0, -1) })).rejects.toMatchObject(stoppedAt(skip.at(-1)))
  }
  await (await start({ ...list, skip }, { snapshots })).close()
  expect(await (await start({ ...list, skip }, { snapshots })).propose('a')).toBe(1)
})

test('a retention time that is set later leads to a snapshot, and forbids a replay', async () => {
  const namespace = 'brief'
  await world.operator.createNamespace({
    name: namespace,
    machine: 'log',
    suite: suites.hpkeXwing,
    keyset: world.keysets.values,
  })
  const [{ by, endMinute }, options] = [await hurried(), { namespace, snapshots }]
  await (await start(list, options)).close()
  await (await start(list, { ...options, by })).propose('a')
  const other = await hurried()
  const without = await other.by.log<string>(namespace, { partition: 'other' }).replicate(list)
  await world.operator.setRetention(namespace, 3_600_000)
  await other.by.view.refresh()
  await by.view.refresh()
  endMinute()
  await expect.poll(() => snapshotNames(namespace)).toEqual(['1-0', '1-1'])
  other.endMinute()
  expect(await without.stopped).toMatchObject({ code: 'ERR_POLICY_NAMESPACE' })
  await expect(start(list, { namespace })).rejects.toThrow('pass the option snapshots')
  await expect(start({ ...list, version: 2 }, options)).rejects.toThrow('give the machine a load')
  const load = (data: unknown, version: number) => [...(data as string[]), ...(version === 1 ? ['migrated'] : [])]
  expect(await (await start({ ...list, version: 2, load }, options)).read(all)).toEqual(['a', 'migrated'])
  expect(await snapshotNames(namespace)).toEqual(['1-0', '1-1', '2-1'])
  const withoutTwo = (data: unknown, version: number) => (version === 2 ? undefined : (data as string[]))
  expect(await (await start({ ...list, version: 3, load: withoutTwo }, options)).read(all)).toEqual(['a'])
})

test('an instance whose snapshots are refused tries again, and then stops with that error', async () => {
  const identity = await world.operator.addClient({
    grants: [{ namespaces: 'audit', operations: ['envelope', 'append'] }],
  })
  const [{ by, endMinute }, options] = [await hurried({ identity }), { snapshots, every: 1 }]
  await (await start(list, options)).close()
  const machine = await start(list, { ...options, by })
  await machine.propose('a')
  const minutes = setInterval(endMinute, 10)
  expect(await machine.stopped.finally(() => clearInterval(minutes))).toMatchObject({ code: 'ERR_POLICY_GRANT' })
})

/** From version 2 on, it refuses an item that it has. */
const unique = {
  ...list,
  load: (data: unknown) => data as string[],
  apply: (state: string[], item: string, { version }: CommandFacts) =>
    version >= 2 && state.includes(item) ? 'known' : state.push(item),
}

test('close waits for the proposals under way, and the next version applies none of them', async () => {
  const first = await start(unique, { snapshots })
  const results = Promise.all(['a', 'a', 'b'].map((item) => first.propose(item)))
  const closed = first.close()
  await expect(first.propose('late')).rejects.toMatchObject({ code: 'ERR_CLOSED' })
  await closed
  expect(await results).toEqual([1, 2, 3])
  const apply = vi.fn(unique.apply)
  expect(await (await start({ ...unique, version: 2, apply }, { snapshots })).read(all)).toEqual(['a', 'a', 'b'])
  expect(apply).not.toHaveBeenCalled()
})

test('a version whose apply takes no facts cannot start on older commands, unless an option accepts that', async () => {
  const emit = vi.spyOn(process, 'emitWarning').mockReturnValue()
  onTestFinished(() => emit.mockRestore())
  const first = await start(list)
  await first.propose('a')
  const apply = (state: string[], item: string) => (state.includes(item) ? 'known' : state.push(item))
  await expect(start({ ...list, version: 2, apply })).rejects.toMatchObject({ code: 'ERR_POLICY_OLDER_COMMANDS' })
  expect(await first.propose('a')).toBe(2)
  await start(list)
  await start({ ...unique, version: 2 })
  await start({ ...list, version: 3, apply }, { appliesToOlderCommands: true })
  expect(emit).not.toHaveBeenCalled()
  // This version governs already, so a refusal would only keep it from running.
  for (const _ of [1, 2]) expect(await (await start({ ...list, version: 3, apply })).read(all)).toEqual(['a'])
  expect(emit.mock.calls).toMatchObject([[expect.stringContaining('Version 3'), { code: 'answers-may-change' }]])
})

test('a state that keeps the facts of older commands has the hash of its snapshot', async () => {
  const keeper = {
    version: 1,
    initial: (): object[] => [],
    apply: (state: object[], _: string, facts: CommandFacts) => state.push(facts),
  }
  await (await start(keeper)).propose('a')
  const options = { snapshots, appliesToOlderCommands: true }
  await (await start({ ...keeper, version: 2, load: (data) => data as object[] }, options)).close()
  expect(await (await start({ ...keeper, version: 2 }, options)).propose('b')).toBe(2)
})

test('a namespace whose schema declares a subject runs no machine', async () => {
  Cipherlog.safeguardsOf(log).declarations = new Map([['audit', { machine: 'log', subject: () => 'ada', check() {} }]])
  await expect(start(list)).rejects.toMatchObject({ code: 'ERR_POLICY_NAMESPACE', details: { namespace: 'audit' } })
  expect((await log.log('audit', { partition }).read()).entries).toEqual([])
})

test.each([snapshots, undefined])(
  'each command keeps the version that governed it (snapshots: %s)',
  async (snapshots) => {
    const first = await start(unique, { snapshots })
    await first.propose('a')
    expect(await first.propose('a', { idempotencyKey: 'allowed' })).toBe(2)
    const second = await start({ ...unique, version: 2 }, { snapshots })
    expect(await second.propose('a', { idempotencyKey: 'refused' })).toBe('known')
    const third = await start({ ...unique, version: 7 }, { snapshots })
    const repeated = ['allowed', 'refused'].map((idempotencyKey) => third.propose('a', { idempotencyKey }))
    expect([await Promise.all(repeated), await third.read(all)]).toEqual([
      [2, 'known'],
      ['a', 'a'],
    ])
  },
)

test('a version that cannot start appends nothing, and the old one runs and starts', async () => {
  const old = await start(unique, { snapshots })
  await old.propose('a')
  const grants = [
    { namespaces: 'audit', operations: ['envelope', 'append'] },
    { namespaces: snapshots, operations: ['envelope', 'put'] },
  ]
  const withoutDelete = await connect({ identity: await world.operator.addClient({ grants }) })
  const records = async () => (await log.log('audit', { partition }).read()).entries.length
  const before = await records()
  for (const [changes, by, code] of [
    [{ load: () => [new URL('https://example.org')] }, log, 'ERR_MACHINE_STOPPED'],
    [{ save: () => [] }, log, 'ERR_MACHINE_STOPPED'],
    [{}, withoutDelete, 'ERR_POLICY_GRANT'],
  ] as const) {
    const faulty = { ...unique, ...changes, version: 2 } as typeof unique
    await expect(start(faulty, { snapshots, by })).rejects.toMatchObject({ code })
  }
  expect(await records()).toBe(before)
  expect([await old.propose('a'), await (await start(unique, { snapshots })).propose('a')]).toEqual([2, 3])
})

test('a version that has stopped the old one starts although its first snapshot fails, and stores it later', async () => {
  await (await start(unique, { snapshots })).propose('a')
  const old = await start(unique, { snapshots })
  let refuses = false
  const dial = interceptedDial(({ method }, send) =>
    refuses && method === 'confirm' ? Promise.reject(new PolicyError('ERR_POLICY_READ', 'Refused.')) : send(),
  )
  const { by, endMinute } = await hurried({ dial })
  void old.stopped.then(() => (refuses = true))
  const next = await start({ ...unique, version: 2 }, { snapshots, by })
  expect([await next.read(all), await snapshotNames()]).toEqual([['a'], ['1-0']])
  refuses = false
  endMinute()
  await expect.poll(() => snapshotNames()).toEqual(['2-1'])
})

test('only a new version can change the hash or the life of keys', async () => {
  const choosing = { ...list, keyLifeMs: 1000, hashVersion: 2 } as const
  const first = await start(choosing, { snapshots })
  await first.propose('a', { idempotencyKey: 'k' })
  await first.close()
  for (const options of [{}, { snapshots }]) {
    await expect(start({ ...choosing, keyLifeMs: undefined }, options)).rejects.toThrow('for 1000 ms')
    await expect(start({ ...choosing, hashVersion: 1 }, options)).rejects.toMatchObject({ code: 'ERR_DIVERGED' })
  }
  expect(
    await (
      await start({ ...list, version: 2 }, { appliesToOlderCommands: true })
    ).propose('a', { idempotencyKey: 'k' }),
  ).toBe(1)
})

test('a snapshot counts only if its writer was once granted to append commands', async () => {
  const inSnapshots = { namespaces: snapshots, operations: ['envelope', 'put', 'delete'] }
  const former = await world.operator.addClient({
    grants: [inSnapshots, { namespaces: 'audit', operations: ['envelope', 'append'] }],
  })
  const first = await start(list, { snapshots, by: await connect({ identity: former }) })
  await first.propose('mine')
  await first.close()
  await world.operator.submit({ type: 'setGrants', client: former.client, grants: [] })

  const { partition: place } = await snapshotFiles()
  const outsider = await connect({ identity: await world.operator.addClient({ grants: [inSnapshots] }) })
  const files = outsider.files(snapshots, { partition: place })
  const text = Buffer.from((await (await files.get('1-1'))!.stream().next()).value as Uint8Array).toString()
  for (const name of ['1-2', '9-0']) await files.put(name, Buffer.from(text.replace('mine', 'forged')))

  const apply = vi.fn(list.apply)
  const second = await start({ ...list, apply }, { snapshots })
  expect([await second.read(all), apply.mock.calls]).toEqual([['mine'], []])
  await second.propose('more')
  await second.close()
  expect(await (await start({ ...list, apply: () => 0 }, { snapshots })).read(all)).toEqual(['mine', 'more'])
})

test('an unreadable record among the snapshots stops no machine, and can be erased by its position', async () => {
  await (await start(list, { snapshots })).close()
  const files = await snapshotFiles()
  const unreadable = { namespace: snapshots, partition: `cipherlog/files/${files.partition}`, name: 'unknown' }
  await sendRaw(log, { ...unreadable, wraps: 'flipped' })
  const machine = await start(list, { snapshots })
  await machine.propose('a')
  await machine.close()

  const positions: string[] = []
  for await (const _file of files.list({ onProblem: ({ position }) => positions.push(position) }));
  expect(positions).toHaveLength(1)
  const { entries } = await log.read({ namespace: snapshots, until: positions[0], backwards: true, limit: 1 })
  const { position, head } = await entries[0]!.receipt()
  expect(position).toBe(positions[0])
  await log.lowLevel.eraseBlinded({ names: [{ namespace: snapshots, key: head!.key! }], subjects: [] })
  expect(await snapshotNames()).toEqual(['1-1'])
})

test('a replica that claims a restore deletes no snapshot', async () => {
  const first = await start(list, { snapshots })
  await first.propose('a')
  await first.close()
  const positionOfSnapshot = async () => (await (await snapshotFiles()).get('1-1'))!.position
  const stored = await positionOfSnapshot()
  let lies = 0
  const dial = interceptedDial(({ method }, send) => {
    if (method !== 'readLeaves' || lies++ > 0) return send()
    return (async function* () {
      yield await Promise.reject(new PolicyError('ERR_POLICY_RESTORED', 'A false claim.'))
    })()
  })
  await Promise.allSettled([start(list, { snapshots, by: await connect({ dial }) })])
  expect(lies).toBeGreaterThan(0)
  expect(await positionOfSnapshot()).toBe(stored)
})

test('replicate() refuses arguments that cannot work', async () => {
  for (const [machine, options, message] of [
    [{ version: 0 }, {}, 'whole number'],
    [{ apply: async () => 1 }, {}, 'cannot be async'],
    [{ initial: () => 0 }, {}, 'must be an object'],
    [{ save: all }, {}, 'load of the machine'],
    [{ skips: [] }, {}, 'did you mean skip'],
    [{ skip: [`${log.origin}#1.0`] }, {}, 'remove it from skip'],
    [{ hashVersion: 3 }, {}, 'must be 1 or 2'],
    [{ keyLifeMs: 0 }, {}, 'keyLifeMs'],
    [{}, { every: 0.5 }, 'whole number'],
    [{}, { snapshots: 'audit' }, 'audit'],
    [{}, { namespace: 'orders' }, 'orders'],
  ] as const) {
    await expect(start({ ...list, ...machine } as typeof list, options)).rejects.toThrow(message)
  }
})
