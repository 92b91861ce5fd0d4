import { ProposalOutcomeUnknownError } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { eventually } from '@cipherlog/testkit/eventually'
import { beforeEach, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import type { ConsumeOptions } from '../../../../packages/client/src/watch/consume.ts'
import { testGenesis } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { testWorld, type TestWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'

const options = { namespace: 'audit', offsets: 'offsets' }

let world: TestWorld
let log: Cipherlog
beforeEach(async () => {
  world = await testWorld(await testGenesis({ rulesVersion: 5 }))
  await world.operator.createNamespace({
    name: 'offsets',
    machine: 'kv',
    suite: suites.hpkeXwing,
    keyset: world.keyset,
  })
  log = await world.connect()
})

const append = async (...values: unknown[]): Promise<void> => {
  for (const value of values) await log.log('audit').append(value as string)
}

/** Values up to and with `last`, after which the process ends: by a break, or by a crash that stores nothing. */
async function consumeTo(last: unknown, how: 'break' | 'crash' = 'break', more: Partial<ConsumeOptions> = {}) {
  const own = await world.connect()
  const seen: unknown[] = []
  for await (const { value } of own.consume('billing', { ...options, ...more })) {
    seen.push(value)
    if (value !== last) continue
    if (how === 'crash') own.replicas.close()
    break
  }
  await own.close()
  return seen
}

test('a consumer continues where it stopped, in another process', async () => {
  await append(1, 2, 3)
  // The last one was not done when the loop ended.
  expect(await consumeTo(2)).toEqual([1, 2])
  await append(4)
  expect(await consumeTo(4)).toEqual([2, 3, 4])
})

test('after a crash, entries are redelivered and none is skipped', async () => {
  await append(1, 2, 3)
  expect(await consumeTo(2, 'crash')).toEqual([1, 2])
  expect(await consumeTo(3)).toEqual([1, 2, 3])
})

test('a new consumer starts at the given position, and later ones start at the stored offset', async () => {
  await append(1, 2, 3)
  const [, second] = (await log.read({ namespace: 'audit' })).entries
  expect(await consumeTo(3, 'break', { after: second!.position })).toEqual([3])
  await append(4)
  expect(await consumeTo(4, 'break', { after: second!.position })).toEqual([3, 4])
})

test('a consumer whose signal aborts has stored its offset when the loop ends', async () => {
  await append(1, 2)
  const own = await world.connect()
  const stop = new AbortController()
  const seen: unknown[] = []
  for await (const { value } of own.consume('billing', { ...options, signal: stop.signal })) {
    seen.push(value)
    if (value === 2) setTimeout(() => stop.abort(), 20)
  }
  await own.close()
  await append(3)
  expect([seen, await consumeTo(3)]).toEqual([[1, 2], [3]])
})

test('consumers with different names are independent', async () => {
  await append(1, 2)
  expect(await consumeTo(2)).toEqual([1, 2])
  const other = log.consume('reports', options)
  expect((await other.next()).value).toMatchObject({ value: 1 })
  await other.return(undefined)
})

test('of two processes with the same consumer name, the later one continues and the earlier one fails', async () => {
  await append(1, 2)
  const first = (await world.connect()).consume('billing', options)
  expect((await first.next()).value).toMatchObject({ value: 1 })
  expect((await first.next()).value).toMatchObject({ value: 2 })
  const second = (await world.connect()).consume('billing', options)
  expect((await second.next()).value).toMatchObject({ value: 1 })
  await new Promise((resolve) => setTimeout(resolve, 1_050))
  await append(3)
  await expect(first.next()).rejects.toMatchObject({ code: 'ERR_CONSUMER_TAKEN' })
  expect((await second.next()).value).toMatchObject({ value: 2 })
  expect((await second.next()).value).toMatchObject({ value: 3 })
  await second.return(undefined)
  // The place is that of the second.
  expect(await consumeTo(3)).toEqual([3])
})

test('of many processes that start at once under one name, exactly one continues', async () => {
  await append(1)
  const all = await Promise.all(
    Array.from({ length: 4 }, async () => (await world.connect()).consume('billing', options)),
  )
  for (const { value } of await Promise.all(all.map((each) => each.next()))) expect(value).toMatchObject({ value: 1 })
  await new Promise((resolve) => setTimeout(resolve, 1_050))
  await append(2)
  const next = await Promise.allSettled(all.map((each) => each.next()))
  expect(next.filter(({ status }) => status === 'fulfilled')).toHaveLength(1)
  await Promise.all(all.map((each) => each.return(undefined)))
})

test('a consumer of all namespaces does not see consumer offsets', async () => {
  await append('a')
  await log.kv('orders').put('b', 1)
  const seen: string[] = []
  for await (const { namespace } of log.consume('all', { offsets: 'offsets' })) {
    seen.push(namespace)
    if (seen.length === 2) break
  }
  expect(seen).toEqual(['audit', 'orders'])
})

const storedAfter = async () => (await log.kv<{ after?: string }>('offsets').get('billing'))?.value.after

test('the start position is stored even if the process crashes before it reads anything', async () => {
  await append('too early')
  const since = (world.testLog.clock.time += 1_000)
  const own = await world.connect()
  world.testLog.intercept = (call, next) => {
    if (call.method === 'readLeaves') own.replicas.close()
    return next()
  }
  expect(await own.consume('billing', { ...options, since }).next()).toMatchObject({ done: true })
  await append('while it was down')
  world.testLog.clock.time += 1_000
  await append('last')
  expect(await consumeTo('last', 'break', { since: since + 1_000 })).toEqual(['while it was down', 'last'])
})

test('a start that is refused is not stored', async () => {
  await append(1)
  await expect(consumeTo(1, 'break', { after: 'elsewhere/0#4.0' })).rejects.toMatchObject({ code: 'ERR_POLICY_ORIGIN' })
  expect(await consumeTo(1)).toEqual([1])
})

test('an idle consumer stores its offset, and keeps the subject of the offset record', async () => {
  await log.kv('offsets').put('billing', {}, { subject: 'tenant' })
  const { subjectId } = (await log.kv('offsets').get('billing'))!
  await append(1)
  const own = await world.connect()
  const entries = own.consume('billing', options)
  await entries.next()
  const { position } = await log.log('audit').append(2)
  await entries.next()
  const waiting = entries.next()
  await eventually(async () => expect([position, position.replace(/\.0$/, '')]).toContain(await storedAfter()))
  expect(await log.kv('offsets').get('billing')).toMatchObject({ subjectId })
  await own.close()
  expect(await waiting).toMatchObject({ done: true })
})

test('closing the log stores the offset of finished entries, not of the entry in progress', async () => {
  await append(1, 2, 3)
  const own = await world.connect()
  for await (const { value } of own.consume('billing', options)) if (value === 3) await own.close()
  expect(await consumeTo(3)).toEqual([3])
})

test('an entry comes again if its handler ends while the log is still closing', async () => {
  await append(1, 2, 3)
  const own = await world.connect()
  let closed
  for await (const { value } of own.consume('billing', options)) if (value === 2) closed = own.close()
  await closed
  expect(await consumeTo(3)).toEqual([2, 3])
})

test("a consumer whose save got no answer does not mistake that save for another process's", async () => {
  await append(1)
  const own = await world.connect({ proposeMsMax: 1 })
  const entries = own.consume('billing', options)
  await entries.next()
  const { testLog } = world
  const first = await storedAfter()
  testLog.intercept = async ({ method }, next) => {
    const answer = await next()
    if (method === 'propose') throw new ProposalOutcomeUnknownError()
    return answer
  }
  const waiting = entries.next()
  await eventually(async () => expect(await storedAfter()).not.toBe(first))
  testLog.intercept = (_call, next) => next()
  await append(2)
  expect((await waiting).value).toMatchObject({ value: 2 })
  await own.close()
})

describe('beside a replica that keeps showing an earlier offset', () => {
  /** From now on, the replica that `own` prefers answers with the present offset. */
  async function freeze(own: Cipherlog): Promise<void> {
    const faulty = own.replicas.preferred
    let frozen: object | undefined
    world.testLog.intercept = async ({ method, endpoint }, answer) => {
      const honest = (await answer()) as { value: object }
      if (method !== 'value') return honest
      frozen ??= { ...honest.value, tlogProof: '' }
      return endpoint === faulty ? { ...honest, value: frozen } : honest
    }
    await log.kv('offsets').get('billing')
  }

  test('a consumer survives the knock of a standby', async () => {
    await append(1, 2)
    await using own = await world.connect()
    const entries = own.consume('billing', options)
    await entries.next()
    const { value } = (await log.kv<object>('offsets').get('billing'))!
    await freeze(own)
    await log.kv('offsets').put('billing', { ...value, knocked: true })
    await entries.next()
    await entries.return(undefined)
    expect(await consumeTo(2)).toEqual([2])
  })

  test.each([false, true])('another process takes over (standby: %s)', async (standby) => {
    await append(1, 2)
    await consumeTo(1)
    await using own = await world.connect()
    const { value } = (await log.kv<object>('offsets').get('billing'))!
    await freeze(own)
    await log.kv('offsets').put('billing', { ...value, ended: true })
    const entries = own.consume('billing', { ...options, standby, timeoutMs: 10_000 })
    expect((await entries.next()).value).toMatchObject({ value: 1 })
    await entries.return(undefined)
  })
})
