import type { WatchedLeaf } from '@cipherlog/api'
import { CipherlogError } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { beforeAll, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../cipherlog.ts'
import type { WatchEntry } from './log-entry.ts'
import type { LogPage, ReadOptions } from './read-log.ts'
import { testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'
import { waitingClock } from '../fixtures/waiting-clock.fixture.ts'
import type { WatchOptions } from './watch.ts'

let world: TestWorld
let log: Cipherlog
/** Log times before each value of `audit`; an hour lies between two. */
const times: number[] = []
const hour = 3_600_000
const namespace = 'audit'

/** 1 to 12 in `audit`, two in a bundle, with other commands between them. */
beforeAll(async () => {
  world = await testWorld()
  log = await world.connect({ registryMaxAgeMs: 1e12 })
  for (let i = 1; i < 13; i += 2) {
    world.testLog.clock.time += hour
    times.push(world.testLog.clock.time)
    await Promise.all([log.log('audit').append(i), log.log('audit').append(i + 1)])
    await log.kv('orders').put(`order-${i}`, 'x')
  }
})

const valuesOf = ({ entries }: LogPage): unknown[] => entries.map(({ value }) => value)
const numbers = (from: number, to: number): number[] =>
  Array.from({ length: Math.abs(to - from) + 1 }, (_, i) => from + (to < from ? -i : i))

/** All pages in turn. */
async function pages(options: ReadOptions): Promise<unknown[][]> {
  const found: unknown[][] = []
  let cursor: string | undefined
  do {
    const page = await log.read({ ...options, cursor })
    found.push(valuesOf(page))
    cursor = page.cursor
  } while (cursor !== undefined)
  return found
}

async function watched(options: WatchOptions): Promise<unknown[]> {
  const values: unknown[] = []
  for await (const { value } of log.watch(options)) values.push(value)
  return values
}

const positionOf = async (value: number): Promise<string> =>
  (await log.read({ namespace })).entries.find((entry) => entry.value === value)!.position

describe('read()', () => {
  test('returns pages forwards, each command once, even if a page ends inside a bundle', async () => {
    expect(await pages({ namespace, limit: 5 })).toEqual([numbers(1, 5), numbers(6, 10), [11, 12]])
    expect(await pages({ namespace, limit: 12 })).toEqual([numbers(1, 12)])
  })

  test('gives the same pages backwards', async () => {
    expect(await pages({ namespace, limit: 5, backwards: true })).toEqual([numbers(12, 8), numbers(7, 3), [2, 1]])
    expect(await pages({ namespace, limit: 12, backwards: true })).toEqual([numbers(12, 1)])
  })

  test('has the commands of all namespaces if none is named', async () => {
    const { entries } = await log.read({ backwards: true, limit: 3 })
    expect(entries.map((entry) => [entry.namespace, entry.name, entry.value])).toEqual([
      ['orders', 'order-11', 'x'],
      ['audit', '', 12],
      ['audit', '', 11],
    ])
  })

  test('begins and ends at positions, both ways', async () => {
    const [third, eighth] = [await positionOf(3), await positionOf(8)]
    const range = { namespace, after: third, until: eighth, limit: 2 }
    expect((await pages(range)).flat()).toEqual(numbers(4, 8))
    expect((await pages({ ...range, backwards: true })).flat()).toEqual(numbers(8, 4))
    const wholeLeaf = third.slice(0, third.lastIndexOf('.'))
    expect(valuesOf(await log.read({ namespace, until: wholeLeaf }))).toEqual(numbers(1, 4))
    expect(valuesOf(await log.read({ namespace, after: wholeLeaf, backwards: true }))).toEqual(numbers(12, 5))
  })

  test('begins and ends at given times, and excludes the end time', async () => {
    const range = { namespace, since: new Date(times[1]!), until: times[3]! }
    expect(valuesOf(await log.read(range))).toEqual(numbers(3, 6))
    expect(valuesOf(await log.read({ ...range, backwards: true }))).toEqual(numbers(6, 3))
    expect(valuesOf(await log.read({ ...range, limit: 3, backwards: true }))).toEqual([6, 5, 4])
    expect(await pages({ ...range, limit: 3 })).toEqual([[3, 4, 5], [6]])
    expect(await pages({ ...range, limit: 3, backwards: true })).toEqual([[6, 5, 4], [3]])
  })

  test.each([false, true])(
    'accepts times before the first and after the last entry (backwards: %s)',
    async (backwards) => {
      const read = async (range: ReadOptions) =>
        valuesOf(await log.read({ namespace, backwards, ...range })).sort((a, b) => Number(a) - Number(b))
      const [before, after] = [times[0]! - 1, times.at(-1)! + hour]
      expect(await read({ since: 0, until: after })).toEqual(numbers(1, 12))
      expect(await read({ since: after })).toEqual([])
      expect(await read({ until: before })).toEqual([])
      expect(await read({ since: before })).toEqual(numbers(1, 12))
    },
  )

  test('finds a time by reading few leaves, and verifies their records', async () => {
    const { testLog } = world
    testLog.calls.length = 0
    await log.read({ namespace, since: times[3]!, limit: 1 })
    const probes = testLog.calls.filter(({ method }) => method === 'receipt').length
    expect(probes).toBeGreaterThan(0)
    expect(probes).toBeLessThanOrEqual(Math.ceil(Math.log2(testLog.size)) + 1)
  })

  test('includes a command that was just written', async () => {
    const other = await world.connect()
    const { position } = await other.log('audit').append(13)
    expect((await log.read({ namespace, backwards: true, limit: 1 })).entries[0]).toMatchObject({ position, value: 13 })
    expect((await log.read({ namespace, after: await positionOf(12) })).entries).toMatchObject([{ value: 13 }])
    await other.close()
  })

  test.each<[ReadOptions, string]>([
    [{ limit: 0 }, 'RangeError'],
    [{ limit: 1.5 }, 'RangeError'],
    [{ limit: 10_001 }, 'RangeError'],
    [{ since: Number.NaN }, 'RangeError'],
    [{ since: new Date('no date') }, 'RangeError'],
    [{ until: 'yesterday' }, 'RangeError'],
    [{ since: 1, from: 1 }, 'TypeError'],
    [{ from: 1, after: 'x#1' }, 'TypeError'],
    [{ cursor: 'next' }, 'RangeError'],
    [{ namespace: 'audits' }, 'PolicyError'],
  ])('refuses %j in both directions', async (options, name) => {
    for (const backwards of [false, true]) {
      await expect(log.read({ ...options, backwards })).rejects.toMatchObject({ name })
    }
  })

  test.each([false, true])('continues with another replica (backwards: %s)', async (backwards) => {
    const { testLog } = world
    const until = await positionOf(12)
    let given = 0
    let lost: string | undefined
    testLog.intercept = ({ endpoint, method }, next) => {
      if (method !== 'watched' || endpoint !== (lost ??= endpoint) || ++given < 4) return next()
      return Promise.reject(new CipherlogError('ERR_UNAVAILABLE', 'gone'))
    }
    const values = valuesOf(await log.read({ namespace, backwards, until }))
    testLog.intercept = (_call, next) => next()
    expect(given).toBeGreaterThanOrEqual(4)
    expect(values).toEqual(backwards ? numbers(12, 1) : numbers(1, 12))
  })

  test.each([false, true])('ends with an error if nobody answers (backwards: %s)', async (backwards) => {
    const { testLog } = world
    await using hasty = await world.connect({
      registryMaxAgeMs: 1e12,
      readMsMax: 500,
      clock: waitingClock(testLog.clock),
    })
    testLog.intercept = () => Promise.reject(new CipherlogError('ERR_UNAVAILABLE', 'gone'))
    const read = hasty.read({ backwards }).catch((error: unknown) => error)
    const error = await read
    testLog.intercept = (_call, next) => next()
    expect(error).toMatchObject({ code: 'ERR_UNAVAILABLE' })
  })

  test('rejects a replica that repeats leaves', async () => {
    const { testLog } = world
    let last: WatchedLeaf | undefined
    testLog.intercept = async ({ method }, next) => {
      const answer = await next()
      if (method !== 'watched') return answer
      return (last ??= answer as WatchedLeaf)
    }
    for (const backwards of [false, true]) {
      last = undefined
      await expect(log.read({ backwards })).rejects.toMatchObject({ code: 'ERR_VERIFY_ORDER' })
    }
    testLog.intercept = (_call, next) => next()
  })
})

describe('watch()', () => {
  test('ends at a position or a time in the past by itself', async () => {
    expect(await watched({ namespace, until: await positionOf(5) })).toEqual(numbers(1, 5))
    expect(await watched({ namespace, since: times[2]!, until: times[4]! })).toEqual(numbers(5, 8))
    expect(await watched({ namespace, after: await positionOf(9), until: await positionOf(9) })).toEqual([])
  })

  test('ends at a future time, once a leaf of any namespace reaches that time', async () => {
    const { clock } = world.testLog
    const until = clock.time + hour
    const watching = watched({ namespace, since: clock.time + 1, until })
    await log.log('audit').append('in time')
    clock.time = until
    await log.kv('orders').put('order-99', 'x')
    expect(await watching).toEqual(['in time'])
  })

  test('reports once that it has caught up, and at which position', async () => {
    const after = (await log.log('audit').append('last')).position
    const seen: unknown[] = []
    let position = ''
    for await (const entry of log.watch({ namespace, caughtUp: true, since: times[5]! })) {
      if (entry.caughtUp) {
        seen.push('caught up')
        position = entry.position
        await log.kv('orders').put('order-0', 'of no interest')
        await log.log('audit').append('new')
      } else {
        seen.push(entry.value)
      }
      if (entry.caughtUp === undefined && entry.value === 'new') break
    }
    expect(seen.slice(-3)).toEqual(['last', 'caught up', 'new'])
    expect(seen.filter((each) => each === 'caught up')).toHaveLength(1)
    // The place goes on from there, without repeats or gaps.
    const next = async (from: string) => (await log.read({ namespace, after: from })).entries.map(({ value }) => value)
    expect(await next(position)).toEqual(['new'])
    expect(await next(after)).toEqual(['new'])
  })

  test('is caught up at once in an empty namespace, and on a log without new commands', async () => {
    const { operator, keyset } = world
    await operator.createNamespace({ name: 'empty', machine: 'log', suite: suites.hpkeXwing, keyset })
    const first = async (options: WatchOptions): Promise<unknown> => {
      const entries = log.watch({ ...options, caughtUp: true })
      const { value } = (await entries.next()) as { value: WatchEntry }
      await entries.return(undefined)
      return value
    }
    const { entries } = await log.read({ backwards: true, limit: 1 })
    expect(await first({ after: entries[0]!.position })).toMatchObject({ caughtUp: true })
    expect(await first({ namespace: 'empty' })).toMatchObject({ caughtUp: true })
  })
})
