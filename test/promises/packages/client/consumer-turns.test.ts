/** Consumers and their standbys on virtual time. */
import { setImmediate } from 'node:timers/promises'
import { CipherlogError, sleep, type TimedClock } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { beforeEach, expect, onTestFinished, test } from 'vitest'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import { testWorld, type TestWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import type { ConsumeOptions } from '../../../../packages/client/src/watch/consume.ts'
import type { StoredOffset } from '../../../../packages/client/src/watch/consumer-offset.ts'

let world: TestWorld
let log: Cipherlog
let nowMs: number
let timers: Set<{ readonly isDue: () => boolean; readonly run: () => void }>
/** The values whose handlers have begun, in all processes. */
let begun: unknown[]

beforeEach(async () => {
  // Virtual time would pass during these.
  await Promise.all([
    import('../../../../packages/client/src/watch/consumer-turns.ts'),
    import('../../../../packages/client/src/watch/proven/proven-reading.ts'),
  ])
  ;[world, nowMs, timers, begun] = [await testWorld(), 0, new Set(), []]
  await world.operator.createNamespace({
    name: 'offsets',
    machine: 'kv',
    suite: suites.hpkeXwing,
    keyset: world.keyset,
  })
  log = await world.connect({ readMsMax: 60_000, proposeMsMax: 60_000 })
  await log.kv('orders').put('first', 'order')
})

function clockOf(isBlocked = () => false): TimedClock {
  return {
    now: () => world.testLog.clock.now(),
    monotonic: () => nowMs,
    after(ms, run) {
      const dueAt = nowMs + ms
      const timer = { isDue: () => nowMs >= dueAt && !isBlocked(), run }
      timers.add(timer)
      return () => void timers.delete(timer)
    },
  }
}

async function pass(seconds: number): Promise<void> {
  for (const end = nowMs + 1000 * seconds; nowMs < end; nowMs += 250) {
    for (let turn = 0; turn < 4; turn++) {
      for (const timer of Array.from(timers)) if (timer.isDue() && timers.delete(timer)) timer.run()
      await setImmediate()
    }
  }
}

/** A process with one consumer. The handler of `blocks N` stops its timers for N seconds, and that of `awaits N` does not. */
async function start(options: ConsumeOptions = {}) {
  let isBlocked = false
  const own = await world.connect({ clock: clockOf(() => isBlocked), readMsMax: 3000, proposeMsMax: 3000 })
  const stop = new AbortController()
  const all = { namespace: 'audit', offsets: 'offsets', standby: true, signal: stop.signal, ...options }
  const process = { outcome: 'running' as unknown, stop: () => stop.abort(), die: () => own.replicas.close() }
  onTestFinished(process.die)
  void (async () => {
    for await (const { value } of own.consume<string>('worker', all)) {
      begun.push(value)
      const [how, seconds = 0] = value!.split(' ')
      isBlocked = how === 'blocks'
      await sleep(clockOf(), 1000 * Number(seconds))
      isBlocked = false
    }
  })().then(
    () => (process.outcome = 'ended'),
    (error: unknown) => (process.outcome = error),
  )
  await pass(3)
  return process
}

async function append(...values: string[]): Promise<void> {
  for (const value of values) await log.log('audit').append(value)
}
const offsets = () => log.kv<StoredOffset>('offsets')
const stored = async () => (await offsets().get('worker'))!

test.each([
  ['audit', 'orders', false],
  ['audit', undefined, true],
  [undefined, 'audit', false],
])('the offset of %s refuses a consumer of %s, and keeps its owner', async (first, namespace, standby) => {
  await start({ namespace: first })
  const { position } = await stored()
  expect((await start({ namespace, standby })).outcome).toMatchObject({ code: 'ERR_CONSUMER_NAMESPACE' })
  expect(await stored()).toMatchObject({ position })
})

test('an offset of 0.4.0 adopts the namespace of its caller, unless that is misspelt', async () => {
  const { position } = await log.log('audit').append('done')
  await append('owed')
  await offsets().put('worker', { after: position, process: 'older' })
  expect((await start({ namespace: 'adit', standby: false })).outcome).toMatchObject({ code: 'ERR_POLICY_NAMESPACE' })
  await start({ standby: false })
  expect([begun, (await stored()).value.namespace]).toEqual([['owed'], 'audit'])
})

test.each([{}, { namespace: undefined }, { proven: true }])(
  'idle processes write nothing, and a standby replaces a dead owner once an entry waits: %o',
  async (options) => {
    const owner = await start(options)
    await start(options)
    await pass(5)
    const { size } = world.testLog
    await pass(40)
    owner.die()
    await pass(30)
    expect(world.testLog.size).toBe(size)
    begun = []
    await append('late')
    await pass(11)
    expect(begun).toEqual(['late'])
  },
)

test('an idle owner answers the knock of a standby of 0.4.0, and stores its namespace again', async () => {
  await start()
  const { after, process } = (await stored()).value
  await offsets().put('worker', { after, process, knocked: true })
  await pass(3)
  expect((await stored()).value).toEqual({ after, process, namespace: 'audit' })
})

test('each process begins a blocking job at most once, and later jobs are not repeated', async () => {
  for (let i = 0; i < 4; i++) await start()
  await append('blocks 35', 'blocks 30', 'last')
  await pass(110)
  expect(begun.slice(-3)).toEqual(['blocks 35', 'blocks 30', 'last'])
  expect(begun.length).toBeLessThanOrEqual(6)
})

test('a process that has lost its name during the last entry replaces its dead successor', async () => {
  await start()
  const successor = await start()
  await append('blocks 15')
  await pass(18)
  successor.die()
  await pass(35)
  expect(begun).toHaveLength(3)
})

test('with takeoverMs, a blocking job runs once', async () => {
  for (let i = 0; i < 2; i++) await start({ takeoverMs: 30_000 })
  await append('blocks 25', 'last')
  await pass(30)
  expect(begun).toEqual(['blocks 25', 'last'])
  expect(() => log.consume('worker', { offsets: 'offsets', takeoverMs: 30_000 })).toThrow('standby: true')
  for (const takeoverMs of [5999, NaN])
    expect(() => log.consume('worker', { offsets: 'offsets', standby: true, takeoverMs })).toThrow(RangeError)
})

test.each(['more entries', 'the end of its range'])(
  'a busy consumer waits through an outage before %s',
  async (next) => {
    const { position } = await log.log('audit').append('awaits 5')
    await append('last')
    const hasMore = next === 'more entries'
    const busy = await start({ standby: false, until: hasMore ? undefined : position })
    world.testLog.intercept = ({ method }, answer) =>
      method === 'propose' ? Promise.reject(new CipherlogError('ERR_UNAVAILABLE', 'No leader.')) : answer()
    await pass(30)
    world.testLog.intercept = (_call, answer) => answer()
    await pass(15)
    expect([busy.outcome, begun]).toEqual(hasMore ? ['running', ['awaits 5', 'last']] : ['ended', ['awaits 5']])
  },
)

test.each([
  [undefined, 'awaits 30'],
  [true, 'last'],
])(
  'a stopped consumer keeps its name until its handler ends; with finishOnAbort %s, the standby gets `%s`',
  async (finishOnAbort, next) => {
    await append('first', 'awaits 30', 'last')
    const owner = await start({ finishOnAbort })
    await start()
    owner.stop()
    await pass(20)
    expect(begun).toEqual(['first', 'awaits 30'])
    await pass(8)
    expect([owner.outcome, begun]).toEqual(['ended', ['first', 'awaits 30', next]])
  },
)
