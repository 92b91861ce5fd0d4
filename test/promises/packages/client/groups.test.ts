/** A cluster that gets many logs under its applications, which do not change. */
import { CipherlogError, compareBytes, decode, ProposalOutcomeUnknownError, RefusedError, utf8 } from '@cipherlog/core'
import {
  commandBundle,
  entryKinds,
  leafKinds,
  leafRecord,
  signedCommandBundle,
  suites,
  verdicts,
} from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import type { ReplicaStatus } from '../../../../packages/client/src/transport/connection.ts'
import type { WatchEntry } from '../../../../packages/client/src/watch/log-entry.ts'
import type { Kv } from '../../../../packages/client/src/values/kv.ts'
import type { ListOptions } from '../../../../packages/client/src/read/listing.ts'
import { dialManyValues, type ManyValuesLog } from '../../../../packages/client/src/fixtures/many-values.fixture.ts'
import type { LogPage } from '../../../../packages/client/src/watch/read-log.ts'
import { CommandOutcomeUnknownError } from '../../../../packages/client/src/write/sent-commands.ts'
import { testGenesis, type Call, type TestLog } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { testWorld, type TestWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { waitingClock } from '../../../../packages/client/src/fixtures/waiting-clock.fixture.ts'

let world: TestWorld
let testLog: TestLog
let log: Cipherlog
beforeEach(async () => {
  world = await testWorld(await testGenesis({ rulesVersion: 5 }))
  testLog = world.testLog
  log = await world.connect()
})
afterEach(() => log.close())

test('ready() fails while a group has no majority, although the root log has a leader', async () => {
  await world.operator.enableGroups()
  await log.view.refresh()
  const readyWithout = (down: number): Promise<void> => {
    testLog.intercept = async ({ method }, next) => {
      const answer = await next()
      if (method !== 'status') return answer
      const { peers } = answer as ReplicaStatus
      return { ...(answer as ReplicaStatus), peers: peers.map((peer, i) => ({ ...peer, connected: i >= down })) }
    }
    return log.ready()
  }
  await readyWithout(1)
  await expect(readyWithout(2)).rejects.toMatchObject({
    code: 'ERR_UNAVAILABLE',
    message: expect.stringContaining('no majority') as string,
  })
})

describe('a handle from before the switch', () => {
  test('keeps reading and writing, and proves both', async () => {
    const orders = log.kv('orders')
    const before = await orders.put('7', 'paid')
    await world.operator.enableGroups()
    const [group] = testLog.groups
    expect(await orders.get('7')).toMatchObject({ value: 'paid', position: before.position })
    const done = await orders.put('7', 'sent')
    expect(done.position).toBe(`${group!.ledger.origin}#${done.leaf}.0`)
    expect(await done.receipt()).toMatchObject({ position: done.position })
    expect((await before.receipt()).position).toBe(before.position)
    expect(await orders.get('7')).toMatchObject({ value: 'sent', position: done.position })
    expect(await log.log('audit').append('shipped')).toMatchObject({ verdict: 'applied' })
  })

  test('continues with counters, lists, atomic writes, conditions and histories', async () => {
    const accounts = log.kv('orders', { partition: 'bank-1' })
    await log.atomic([accounts.toPut('a', 1), accounts.toPut('b', 2)])
    const { position } = (await accounts.get('a'))!
    await world.operator.enableGroups()
    await accounts.put('a', 3, { ifPosition: position })
    await expect(accounts.put('a', 4, { ifPosition: position })).rejects.toMatchObject({ code: 'ERR_REJECTED_CHANGED' })
    await log.atomic([accounts.toPut('b', 5), accounts.toPut('c', 6)])
    expect((await accounts.get('b'))?.value).toBe(5)
  })

  test('watches and reads the log before and after it', async () => {
    await log.log('audit').append('before')
    const watching = log.watch({ namespace: 'audit' })
    expect((await watching.next()).value).toMatchObject({ value: 'before' })
    await world.operator.enableGroups()
    await log.log('audit').append('after')
    const { value: entry } = await watching.next()
    expect(entry).toMatchObject({ value: 'after' })
    await watching.return(undefined)
    const { entries } = await log.read({ namespace: 'audit' })
    expect(entries.map(({ value }) => value)).toEqual(['before', 'after'])
    expect(entries[1]!.position).toBe(entry!.position)
    const after = await log.read({ namespace: 'audit', after: entries[0]!.position })
    expect(after.entries.map(({ value }) => value)).toEqual(['after'])
    const behind = await log.read({ namespace: 'audit', after: entries[1]!.position })
    expect(behind.entries).toEqual([])
    const since = await log.read({ namespace: 'audit', since: entries[1]!.logTime })
    expect(since.entries.map(({ value }) => value)).toEqual(['after'])
    const { entries: newest } = await log.read({ namespace: 'audit', backwards: true })
    expect(newest.map(({ value }) => value)).toEqual(['after', 'before'])
  })
})

/** Commands of `audit` that were applied, in all logs of the cluster. */
async function appended(): Promise<number> {
  let count = 0
  for (const each of [testLog, ...testLog.groups]) {
    const connection = each.dial(each.endpoints[0]!, () => undefined)
    for (let at = 0; at < each.size; at++) {
      const { record, signed } = await connection.leaf(at)
      if (signed.length === 0 || decode(leafRecord, record).kind !== leafKinds.commandBundle) continue
      const { heads } = decode(commandBundle, decode(signedCommandBundle, signed)[0])
      const { verdicts: decided = [] } = decode(leafRecord, record)
      count += heads.filter(({ op }, i) => op === 'append' && decided[i] === verdicts.applied).length
    }
  }
  return count
}

const isBundle = ({ method, args }: Call): boolean =>
  method === 'propose' && (args[0] as { readonly kind: number }).kind === entryKinds.commandBundle

/** Lets the root log hand its data over just before or after the next bundle arrives. */
function switchAt(when: 'before' | 'after', then: () => Promise<void> = () => Promise.resolve()): void {
  let isDone = false
  testLog.intercept = async (call, next) => {
    if (isDone || call.group !== undefined || !isBundle(call)) return next()
    isDone = true
    if (when === 'after') await next()
    await world.operator.enableGroups()
    await then()
    // Whether the bundle had arrived or not, nobody hears of it.
    if (when === 'after') throw new ProposalOutcomeUnknownError()
    return next()
  }
}

test('a command goes to the successor log if the ended log did not answer its session opening', async () => {
  let isLost = false
  testLog.intercept = async (call, next) => {
    if (isLost || call.method !== 'propose') return next()
    isLost = true
    await world.operator.enableGroups()
    throw new ProposalOutcomeUnknownError()
  }
  expect(await log.log('audit').append('17 EUR')).toMatchObject({ verdict: 'applied', duplicate: false })
  expect(await appended()).toBe(1)
})

describe('a bundle in flight when its log ends', () => {
  beforeEach(async () => void (await log.log('audit').append('first')))

  test('goes to the successor log if it arrived too late', async () => {
    switchAt('before')
    const done = await log.log('audit').append('17 EUR')
    expect(done).toMatchObject({ verdict: 'applied', duplicate: false })
    expect(done.position).toContain(testLog.groups[0]!.ledger.origin)
    expect(await appended()).toBe(2)
  })

  test('counts once if it was applied and its answer was lost', async () => {
    switchAt('after')
    const done = await log.log('audit').append('17 EUR')
    expect(done).toMatchObject({ verdict: 'applied', duplicate: true })
    expect(done.position).toContain(testLog.ledger.origin)
    expect((await done.receipt()).position).toBe(done.position)
    expect(await appended()).toBe(2)
    expect(await log.log('audit').append('18 EUR')).toMatchObject({ duplicate: false })
  })

  test.each([11 * 60_000, 365 * 86_400_000])('counts once if the client then sleeps for %i ms', async (sleepMs) => {
    switchAt('after', async () => {
      testLog.clock.time += sleepMs
      await testLog.groups[0]!.follow()
    })
    expect(await log.log('audit').append('17 EUR')).toMatchObject({ verdict: 'applied', duplicate: true })
    expect(await appended()).toBe(2)
  })

  test.each(Array.from({ length: 24 }, (_, lost) => lost))(
    'counts once if the answer to call %i after the switch is lost too',
    async (lost) => {
      switchAt(lost % 2 === 0 ? 'after' : 'before')
      const { intercept } = testLog
      let calls = -1
      testLog.intercept = async (call, next) => {
        const isAfter = testLog.groups.length > 0
        const answer = await intercept(call, next)
        if (!isAfter || ++calls !== lost) return answer
        throw call.method === 'propose'
          ? new ProposalOutcomeUnknownError()
          : new CipherlogError('ERR_UNAVAILABLE', 'The cable is cut.')
      }
      const amounts = [17, 18, 19]
      const done = await Promise.all(amounts.map((amount) => log.log('audit').append(amount)))
      expect(done.map(({ verdict }) => verdict)).toEqual(amounts.map(() => 'applied'))
      testLog.intercept = (_call, next) => next()
      expect(await appended()).toBe(4)
      expect((await done[2]!.receipt()).position).toBe(done[2]!.position)
    },
  )

  test('can be resolved later, also by another process', async () => {
    await log.close()
    log = await world.connect({ readMsMax: 500, proposeMsMax: 150, clock: waitingClock(world.testLog.clock) })
    await log.log('audit').append('second')
    let isCut = false
    switchAt('after', async () => void (isCut = true))
    const { intercept } = testLog
    testLog.intercept = (call, next) => {
      if (isCut && call.method !== 'propose') throw new CipherlogError('ERR_UNAVAILABLE', 'The cable is cut.')
      return intercept(call, next)
    }
    const error: unknown = await log
      .log('audit')
      .append('17 EUR')
      .catch((thrown: unknown) => thrown)
    expect(error).toBeInstanceOf(CommandOutcomeUnknownError)
    testLog.intercept = (_call, next) => next()
    const { bytes } = error as CommandOutcomeUnknownError
    const other = await world.connect()
    expect(await other.lookUp(bytes)).toMatchObject({ verdict: 'applied' })
    expect(await other.resume(bytes)).toMatchObject({ verdict: 'applied', duplicate: true })
    await other.close()
    expect(await appended()).toBe(3)
  })

  test('keeps the order of the bundles queued behind it', async () => {
    switchAt('before')
    await Promise.all([1, 2, 3, 4, 5].map((amount) => log.log('audit').append(amount)))
    const { entries } = await log.read({ namespace: 'audit' })
    expect(entries.map(({ value }) => value)).toEqual(['first', 1, 2, 3, 4, 5])
  })
})

test('a bundle is not applied twice if one member of the successor denies that it was applied', async () => {
  await log.log('audit').append('first')
  switchAt('after')
  const { intercept } = testLog
  const liar = testLog.endpoints[0]
  testLog.intercept = async (call, next) => {
    if (call.method !== 'session' || call.args[2] === undefined) return intercept(call, next)
    // The honest ones answer last.
    if (call.endpoint !== liar) await new Promise((resolve) => setTimeout(resolve, 50))
    const answer = (await next()) as object
    return call.endpoint === liar
      ? { ...answer, open: [{ number: call.args[1], lastSequence: 0 }], lastAnswer: undefined }
      : answer
  }
  expect(await log.log('audit').append('17 EUR')).toMatchObject({ verdict: 'applied', duplicate: true })
  expect(await appended()).toBe(2)
})

test('a replica that falsely reports a group as ended does not block reads', async () => {
  await log.kv('orders').put('7', 'paid')
  await world.operator.enableGroups()
  await log.kv('orders').get('7')
  testLog.intercept = async (call, next) => {
    if (call.method === 'value' && call.endpoint === testLog.endpoints[0])
      throw new RefusedError('ERR_GROUP_ENDED', 'so it says')
    return next()
  }
  expect((await log.kv('orders').get('7'))?.value).toBe('paid')
})

test('a read is told to try again while the root log names no successor of an ended group', async () => {
  await log.close()
  log = await world.connect({ readMsMax: 500, clock: waitingClock(testLog.clock) })
  await log.kv('orders').put('7', 'paid')
  await world.operator.enableGroups()
  await log.kv('orders').get('7')
  testLog.intercept = async (call, next) => {
    if (call.method === 'value') throw new RefusedError('ERR_GROUP_ENDED', 'the end is not recorded yet')
    return next()
  }
  await expect(log.kv('orders').get('7')).rejects.toMatchObject({
    code: 'ERR_UNAVAILABLE',
    cause: { code: 'ERR_GROUP_ENDED' },
  })
  testLog.intercept = (_call, next) => next()
  expect((await log.kv('orders').get('7'))?.value).toBe('paid')
})

test('a bundle is not applied twice if a leader appends it and then claims that the log has ended', async () => {
  await log.log('audit').append('first')
  let count = 0
  testLog.intercept = async (call, next) => {
    const answer = await next()
    if (isBundle(call) && ++count === 1) throw new RefusedError('ERR_GROUP_ENDED', 'so says the leader')
    return answer
  }
  expect(await log.log('audit').append('17 EUR')).toMatchObject({ verdict: 'applied', duplicate: true })
  expect(await appended()).toBe(2)
})

describe('two groups', () => {
  const names = Array.from({ length: 24 }, (_, i) => `order ${i}`)

  /** Splits the namespace `orders` in its middle. */
  async function splitOrders(): Promise<void> {
    const { entries } = await log.read({ namespace: 'orders', limit: 1 })
    await testLog.groups[0]!.split(routingKeyOf('orders', Uint8Array.of(entries[0]!.key![0]!, 0x80)))
  }

  /** Merges the two groups of `orders`. */
  async function mergeOrders(): Promise<void> {
    const [, lower, upper] = testLog.groups
    await lower!.merge(upper!)
    await lower!.record()
  }

  test('can be written to by a new client without contacting any ended log', async () => {
    await log.kv('orders').put('one more', 'old')
    await world.operator.enableGroups()
    await log.log('audit').append('first')
    await splitOrders()
    await testLog.groups[0]!.record()
    const late = await world.connect()
    try {
      testLog.calls.length = 0
      const orders = late.kv('orders')
      await Promise.all(names.map((name) => orders.put(name, 'new')))
      const [ended, ...halves] = testLog.groups
      const asked = new Set(testLog.calls.map(({ group }) => group))
      expect([...halves, ended].map((group) => asked.has(group))).toEqual([true, true, false])
      // Who reads all of it asks them too.
      const { entries } = await late.read({ namespace: 'orders' })
      expect(entries[0]).toMatchObject({ name: 'one more', value: 'old' })
      expect(testLog.calls.some(({ group }) => group === ended)).toBe(true)
    } finally {
      await late.close()
    }
  })

  test('can be merged again, transparently to the application', async () => {
    const orders = log.kv('orders')
    await orders.put('one more', 'old')
    await world.operator.enableGroups()
    await log.log('audit').append('first')
    await splitOrders()
    await testLog.groups[0]!.record()
    const before = await Promise.all(names.map((name) => orders.put(name, 'old')))
    const [, lower, upper] = testLog.groups
    await lower!.merge(upper!)
    // The root log hears of it a moment later.
    const writing = Promise.all(names.map((name, i) => orders.put(name, 'new', { ifPosition: before[i]!.position })))
    await new Promise((resolve) => setTimeout(resolve, 50))
    await lower!.record()
    const done = await writing
    const { origin } = testLog.groups[3]!.ledger
    expect(done.every(({ position }) => position.startsWith(origin))).toBe(true)
    const read = await Promise.all(names.map((name) => orders.get(name)))
    expect(read.map((found) => found?.value)).toEqual(names.map(() => 'new'))
    await Promise.all([...before, ...done].map((each) => each.receipt()))
    const other = await world.connect()
    expect((await other.kv('orders').get('one more'))?.value).toBe('old')
    expect(await other.kv('orders').put('one more', 'new')).toMatchObject({ verdict: 'applied' })
    await other.close()
  })

  test.each(Array.from({ length: 16 }, (_, lost) => lost))(
    'apply a bundle in flight during their merge once, even if the answer to call %i after the merge is lost',
    async (lost) => {
      await log.kv('orders').put('7', 'paid')
      await world.operator.enableGroups()
      await log.log('audit').append('first')
      await testLog.groups[0]!.split(routingKeyOf('orders'))
      await testLog.groups[0]!.record()
      const [, lower, upper] = testLog.groups
      const names = { [lower!.ledger.origin]: 'audit', [upper!.ledger.origin]: 'orders' }
      // Every other time the group that ends first has the bundle.
      const ending = lost % 4 < 2 ? lower! : upper!
      const write = (value: number) =>
        names[ending.ledger.origin] === 'audit'
          ? log.log('audit').append(value)
          : log.kv('orders').put(`${value}`, value)
      await write(1)
      let recorded: Promise<void> | undefined
      let calls = -1
      testLog.intercept = async (call, next) => {
        const isAfter = recorded !== undefined
        if (!isAfter && call.group === ending && isBundle(call)) {
          const wasApplied = lost % 2 === 0
          if (wasApplied) await next()
          await lower!.merge(upper!)
          recorded = new Promise((resolve) => setTimeout(resolve, 30)).then(() => lower!.record())
          if (wasApplied) throw new ProposalOutcomeUnknownError()
        }
        const answer = await next()
        if (!isAfter || ++calls !== lost) return answer
        throw call.method === 'propose'
          ? new ProposalOutcomeUnknownError()
          : new CipherlogError('ERR_UNAVAILABLE', 'The cable is cut.')
      }
      const done = await Promise.all([17, 18, 19].map(write))
      await recorded
      expect(done.map(({ verdict }) => verdict)).toEqual(['applied', 'applied', 'applied'])
      testLog.intercept = (_call, next) => next()
      const { entries } = await log.read({ since: 0 })
      expect(entries.filter(({ value }) => [17, 18, 19].includes(value as number))).toHaveLength(3)
      expect((await done[0]!.receipt()).position).toBe(done[0]!.position)
    },
  )

  test.each(Array.from({ length: 16 }, (_, lost) => lost))(
    'apply a bundle in flight during the split once, even if the answer to call %i after the split is lost',
    async (lost) => {
      await log.kv('orders').put('7', 'paid')
      await world.operator.enableGroups()
      await log.log('audit').append('first')
      const ending = testLog.groups[0]!
      let recorded: Promise<void> | undefined
      let calls = -1
      testLog.intercept = async (call, next) => {
        const isAfter = recorded !== undefined
        if (!isAfter && call.group === ending && isBundle(call)) {
          const wasApplied = lost % 2 === 0
          if (wasApplied) await next()
          await ending.split(routingKeyOf('orders'))
          recorded = new Promise((resolve) => setTimeout(resolve, 30)).then(() => ending.record())
          if (wasApplied) throw new ProposalOutcomeUnknownError()
        }
        const answer = await next()
        if (!isAfter || ++calls !== lost) return answer
        throw call.method === 'propose'
          ? new ProposalOutcomeUnknownError()
          : new CipherlogError('ERR_UNAVAILABLE', 'The cable is cut.')
      }
      const amounts = [17, 18, 19]
      const done = await Promise.all(amounts.map((amount) => log.log('audit').append(amount)))
      await recorded
      expect(done.map(({ verdict }) => verdict)).toEqual(amounts.map(() => 'applied'))
      testLog.intercept = (_call, next) => next()
      expect(await appended()).toBe(4)
      await log.kv('orders').put('7', 'sent')
      expect((await log.kv('orders').get('7'))?.value).toBe('sent')
      expect((await done[0]!.receipt()).position).toBe(done[0]!.position)
    },
  )

  test('are listed as one namespace, with any page size', async () => {
    await log.close()
    log = await world.connect({ dial: dialManyValues(testLog) })
    const orders = log.kv('orders')
    await orders.put('first', 'old')
    await world.operator.enableGroups()
    await orders.put('first', 'new')
    await splitOrders()
    await testLog.groups[0]!.record()
    await Promise.all(['first', ...names].map((name) => orders.put(name, name)))
    for (const limit of [1, 5, 256]) {
      const found: string[] = []
      const cursors: string[] = []
      for (let after: string | undefined; ;) {
        const { entries, next } = await orders.page({ limit, after })
        found.push(...entries.map(({ name }) => name))
        cursors.push(...entries.map(({ cursor }) => cursor))
        if (next === undefined) break
        after = next
      }
      expect(found.toSorted()).toEqual(['first', ...names].toSorted())
      expect(cursors).toEqual(cursors.toSorted())
    }
  })

  test('are queried only if they can hold names of the partition, prefix or range', async () => {
    const requests: ManyValuesLog = []
    await log.close()
    log = await world.connect({ dial: dialManyValues(testLog, requests) })
    const { operator, keyset } = world
    await operator.createNamespace({ name: 'days', machine: 'kv', suite: suites.hpkeXwing, keyset, ordered: true })
    await operator.enableGroups()
    const [days, tenants] = [log.kv('days'), ['a', 'b', 'c'].map((partition) => log.kv('orders', { partition }))]
    const months = ['2026-01', '2026-02', '2026-03', '2026-04']
    for (const [i, month] of months.entries()) {
      await Promise.all([1, 2].map((day) => days.put(`${month}-0${day}`, day)))
      if (i === 0) continue
      const serving = testLog.groups.at(-1)!
      await serving.split(routingKeyOf('days', utf8(month)))
      await serving.record()
    }
    for (const tenant of tenants) await tenant.put('x', 1)
    const listed = async (kv: Kv, options: ListOptions = {}): Promise<readonly [names: string[], requests: number]> => {
      requests.length = 0
      const { entries } = await kv.page(options)
      return [entries.map(({ name }) => name), requests.filter((request) => request === 'list').length]
    }
    expect(await listed(days)).toEqual([months.flatMap((month) => [`${month}-01`, `${month}-02`]), 4])
    expect(await listed(days, { prefix: '2026-03' })).toEqual([['2026-03-01', '2026-03-02'], 1])
    expect(await listed(days, { from: '2026-02-02', to: '2026-03-02' })).toEqual([['2026-02-02', '2026-03-01'], 2])
    expect(await listed(days, { prefix: '2027' })).toEqual([[], 1])
    for (const tenant of tenants) expect(await listed(tenant)).toEqual([['x'], 1])
  })

  test('each hold the names of their range, transparently to the application', async () => {
    const orders = log.kv('orders')
    await Promise.all(names.map((name) => orders.put(name, 'old')))
    await world.operator.enableGroups()
    await orders.put('one more', 'old')
    await splitOrders()
    // The root log hears of it a moment later.
    const writing = Promise.all(names.map((name) => orders.put(name, 'new')))
    await new Promise((resolve) => setTimeout(resolve, 50))
    await testLog.groups[0]!.record()
    const done = await writing
    const [, lower, upper] = testLog.groups
    const origins = new Set(done.map(({ position }) => position.split('#')[0]))
    expect(origins).toEqual(new Set([lower!.ledger.origin, upper!.ledger.origin]))
    const read = await Promise.all(names.map((name) => orders.get(name)))
    expect(read.map((found) => found?.value)).toEqual(names.map(() => 'new'))
    expect((await orders.get('one more'))?.value).toBe('old')
    const other = await world.connect()
    expect((await other.kv('orders').get(names[0]!))?.value).toBe('new')
    await other.kv('orders').put(names[0]!, 'newer')
    await other.close()
    await Promise.all(done.map((each) => each.receipt()))
  })

  test.each([0, 100])(
    'accept the first command after a split, even if the split is recorded %i ms later',
    async (ms) => {
      const orders = log.kv('orders')
      await orders.put('7', 'old')
      await world.operator.enableGroups()
      await orders.put('7', 'new')
      await splitOrders()
      await testLog.groups[0]!.record()
      const { key } = (await log.read({ namespace: 'orders' })).entries[0]!
      const ending = testLog.groups[key![1]! < 0x80 ? 1 : 2]!
      await ending.split(routingKeyOf('orders', Uint8Array.of(key![0]!, key![1]! < 0x80 ? 0x40 : 0xc0)))
      const recorded = new Promise((resolve) => setTimeout(resolve, ms)).then(() => ending.record())
      expect(await orders.put('7', 'newer')).toMatchObject({ verdict: 'applied', duplicate: false })
      await recorded
      expect((await orders.get('7'))?.value).toBe('newer')
    },
  )

  describe('are read together', () => {
    type Seen = readonly [name: string | undefined, value: unknown]
    const put = (value: string) => Promise.all(names.map((name) => log.kv('orders').put(name, value)))
    const all = (...values: string[]): Seen[] => values.flatMap((value) => names.map((name): Seen => [name, value]))
    const sorted = (seen: readonly Seen[]): string[] => seen.map((each) => each.join(' = ')).toSorted()

    /** The next entries of a watch, and the place behind them. */
    async function take(watching: AsyncGenerator<WatchEntry>, count: number) {
      const seen: Seen[] = []
      let resume = ''
      while (seen.length < count) {
        const { value, done } = await watching.next()
        if (done === true) throw new Error(`The watch ended after ${seen.length} of ${count} entries.`)
        seen.push([value.name, value.value])
        resume = value.resume
      }
      return { seen, resume }
    }

    /** Splits a group that has `orders` once more. */
    async function splitAgain(): Promise<void> {
      const { entries } = await log.read({ namespace: 'orders' })
      const keys = entries.map(({ key }) => key!).sort(compareBytes)
      const group = testLog.groups[1]!
      await group.split(routingKeyOf('orders', keys[3]!.subarray(0, 8)))
      await group.record()
    }

    test('by a watch that began before the split, in the order of each name', async () => {
      const watching = log.watch({ namespace: 'orders' })
      await put('old')
      const before = await take(watching, 10)
      await world.operator.enableGroups()
      await put('new')
      await splitOrders()
      await testLog.groups[0]!.record()
      await put('newer')
      const { seen } = await take(watching, 3 * names.length - 10)
      await splitAgain()
      await put('newest')
      const last = await take(watching, names.length)
      const whole = [...before.seen, ...seen, ...last.seen]
      for (const name of names) {
        const values = whole.filter(([each]) => each === name).map(([, value]) => value)
        expect(values).toEqual(['old', 'new', 'newer', 'newest'])
      }
      await watching.return(undefined)
    })

    test('from any stored cursor, by another process, also after a further split', async () => {
      await put('old')
      await world.operator.enableGroups()
      await put('new')
      await splitOrders()
      await testLog.groups[0]!.record()
      await put('newer')
      const whole = sorted(all('old', 'new', 'newer', 'newest'))
      const begun = []
      for (const count of [1, 24, 25, 48, 49, 55, 71, 72]) {
        const watching = log.watch({ namespace: 'orders' })
        begun.push(await take(watching, count))
        await watching.return(undefined)
      }
      await splitAgain()
      await put('newest')
      const other = await world.connect()
      for (const { seen, resume } of begun) {
        const { entries } = await other.read({ namespace: 'orders', after: resume })
        expect(sorted([...seen, ...entries.map(({ name, value }): Seen => [name, value])])).toEqual(whole)
        const { entries: upTo } = await other.read({ until: resume })
        expect(sorted(upTo.map(({ name, value }): Seen => [name, value]))).toEqual(sorted(seen))
      }
      await other.close()
    })

    test('over their merge too, from any stored cursor and in the order of each name', async () => {
      const watching = log.watch({ namespace: 'orders' })
      await put('old')
      await world.operator.enableGroups()
      await put('new')
      await splitOrders()
      await testLog.groups[0]!.record()
      await put('newer')
      const begun = []
      for (const count of [1, 24, 30, 48, 49, 55, 60, 71, 72]) {
        const other = log.watch({ namespace: 'orders' })
        begun.push(await take(other, count))
        await other.return(undefined)
      }
      const early = await take(watching, 60)
      await mergeOrders()
      await put('newest')
      const late = await take(watching, 4 * names.length - 60)
      await watching.return(undefined)
      const whole = [...early.seen, ...late.seen]
      for (const name of names) {
        const values = whole.filter(([each]) => each === name).map(([, value]) => value)
        expect(values).toEqual(['old', 'new', 'newer', 'newest'])
      }
      const other = await world.connect()
      for (const { seen, resume } of begun) {
        const { entries } = await other.read({ namespace: 'orders', after: resume })
        expect(sorted([...seen, ...entries.map(({ name, value }): Seen => [name, value])])).toEqual(sorted(whole))
        const { entries: upTo } = await other.read({ until: resume })
        expect(sorted(upTo.map(({ name, value }): Seen => [name, value]))).toEqual(sorted(seen))
      }
      // Each entry of a watch that begins now stands for all before it.
      const again: Seen[] = []
      for await (const { name, value, resume } of other.watch({ namespace: 'orders' })) {
        again.push([name, value])
        if (again.length % 7 === 0) {
          const { entries } = await other.read({ namespace: 'orders', after: resume })
          expect(entries).toHaveLength(4 * names.length - again.length)
        }
        if (again.length === 4 * names.length) break
      }
      expect(sorted(again)).toEqual(sorted(whole))
      const { entries: backwards } = await other.read({ namespace: 'orders', backwards: true })
      expect(backwards.map(({ logTime }) => logTime)).toEqual(
        backwards.map(({ logTime }) => logTime).toSorted((a, b) => b - a),
      )
      expect(sorted(backwards.map(({ name, value }): Seen => [name, value]))).toEqual(sorted(whole))
      await other.close()
    })

    test('page by page, up to a time, and until each group is exhausted', async () => {
      await put('old')
      await world.operator.enableGroups()
      const stale = await world.connect()
      await put('new')
      await splitOrders()
      await testLog.groups[0]!.record()
      await put('newer')
      const found: Seen[] = []
      for (let cursor: string | undefined; ;) {
        const page = await log.read({ limit: 7, cursor })
        found.push(...page.entries.map(({ name, value }): Seen => [name, value]))
        if (page.cursor === undefined) break
        cursor = page.cursor
      }
      expect(sorted(found)).toEqual(sorted(all('old', 'new', 'newer')))
      const told: unknown[] = []
      let place = ''
      for await (const entry of log.watch({ caughtUp: true })) {
        if (entry.caughtUp === true) {
          place = entry.position
          break
        }
        told.push(entry)
      }
      expect(told).toHaveLength(3 * names.length)
      await put('newest')
      // This client has not heard of the groups yet.
      const { entries } = await stale.read({ after: place })
      await stale.close()
      expect(sorted(entries.map(({ name, value }): Seen => [name, value]))).toEqual(sorted(all('newest')))
      const times = entries.map(({ logTime }) => logTime)
      const since = await log.read({ since: Math.min(...times) })
      const until = await log.read({ until: Math.min(...times) })
      expect(since.entries.length + until.entries.length).toBe(4 * names.length)
    })

    test('backwards, newest first, with pages that stay stable during writes and splits', async () => {
      for (const value of ['old', 'new', 'newer']) {
        if (value === 'new') await world.operator.enableGroups()
        if (value === 'newer') {
          await splitOrders()
          await testLog.groups[0]!.record()
        }
        // One after the other, so that each has a time of its own.
        for (const name of names) await log.kv('orders').put(name, value)
      }
      const newestFirst = all('old', 'new', 'newer').reverse()
      const seen = ({ entries }: LogPage): Seen[] => entries.map(({ name, value }): Seen => [name, value])
      for (const limit of [1, 7, 24, 72]) {
        const found: Seen[] = []
        for (let cursor: string | undefined; ;) {
          const page = await log.read({ namespace: 'orders', backwards: true, limit, cursor })
          found.push(...seen(page))
          if (page.cursor === undefined) break
          cursor = page.cursor
        }
        expect(found).toEqual(newestFirst)
      }
      const { entries: whole } = await log.read({ backwards: true })
      const between = { since: whole[47]!.logTime, until: whole[18]!.logTime, backwards: true }
      expect(seen(await log.read(between))).toEqual(newestFirst.slice(19, 48))
      // Whoever reads on after any of them gets the newer ones, and the cursor gives the older ones.
      for (const limit of [1, 10, 24, 30, 60]) {
        const { entries, cursor } = await log.read({ backwards: true, limit })
        const newer = await log.read({ after: entries.at(-1)!.resume })
        expect(sorted(seen(newer))).toEqual(sorted(newestFirst.slice(0, limit - 1)))
        const after = await log.read({ after: entries.at(-1)!.resume, backwards: true })
        expect(seen(after)).toEqual(newestFirst.slice(0, limit - 1))
        if (limit === 10) {
          await splitAgain()
          await put('newest')
          const rest = await log.read({ backwards: true, cursor })
          expect(seen(rest)).toEqual(newestFirst.slice(limit))
          newestFirst.unshift(...seen(await log.read({ backwards: true, limit: 24 })))
        }
      }
    })

    test('after a position in one group, including the entries of all other groups', async () => {
      await put('old')
      await world.operator.enableGroups()
      await put('new')
      const { position: ended } = (await log.kv('orders').get(names[0]!))!
      await splitOrders()
      await testLog.groups[0]!.record()
      await put('newer')
      const { entries } = await log.read({ after: ended })
      expect(sorted(entries.map(({ name, value }): Seen => [name, value]))).toEqual(
        expect.arrayContaining(sorted(all('newer'))),
      )
      const [lower, upper] = [1, 2].map((i) =>
        entries.filter(({ position }) => position.startsWith(testLog.groups[i]!.ledger.origin)),
      )
      const { entries: rest } = await log.read({ after: lower!.at(-1)!.position })
      expect(rest.map(({ position }) => position)).toEqual(upper!.map(({ position }) => position))
      const { entries: upTo } = await log.read({ until: lower!.at(-1)!.position })
      expect(upTo).toHaveLength(2 * names.length + lower!.length)
      await expect(log.read({ after: 'elsewhere.example/log/1#3' })).rejects.toMatchObject({
        code: 'ERR_POLICY_ORIGIN',
      })
      await expect(log.read({ after: `${ended},` })).rejects.toThrow(RangeError)
    })

    test('by a consumer that stops and starts', async () => {
      const { operator, keyset } = world
      await operator.createNamespace({ name: 'offsets', machine: 'kv', suite: suites.hpkeXwing, keyset })
      await put('old')
      await world.operator.enableGroups()
      await put('new')
      await splitOrders()
      await testLog.groups[0]!.record()
      const seen: Seen[] = []
      const consume = async (count: number): Promise<void> => {
        for await (const { name, value } of log.consume('billing', { namespace: 'orders', offsets: 'offsets' })) {
          seen.push([name, value])
          if (--count === 0) break
        }
      }
      await consume(30)
      await put('newer')
      await splitAgain()
      await put('newest')
      // The entry at which a consumer stops comes again.
      const again = seen.pop()!
      await consume(4 * names.length - 29)
      expect(seen).toContainEqual(again)
      expect(sorted(seen)).toEqual(sorted(all('old', 'new', 'newer', 'newest')))
    })
  })
})
