/** A group has handed its data over, and the root log does not name those who have them yet. Readers wait. */
import { routingKeyOf } from '@cipherlog/registry'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { Cipherlog } from '../cipherlog.ts'
import { dialManyValues } from '../fixtures/many-values.fixture.ts'
import { testGenesis } from '../fixtures/test-log.fixture.ts'
import { testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'
import { waitingClock } from '../fixtures/waiting-clock.fixture.ts'

let world: TestWorld
let log: Cipherlog
beforeEach(async () => {
  world = await testWorld(await testGenesis({ rulesVersion: 5 }))
  log = await world.connect({ dial: dialManyValues(world.testLog), clock: waitingClock(world.testLog.clock) })
  await world.operator.enableGroups()
  await log.log('audit').append('before')
})
afterEach(() => log.close())

/** Splits the group. The root log records it `ms` later. */
async function split(ms: number): Promise<void> {
  const [group] = world.testLog.groups
  await group!.split(routingKeyOf('orders'))
  log.replicas.clock.after(ms, () => void group!.record())
}

test('a watch continues in the next group', async () => {
  const watching = log.watch({ namespace: 'audit' })
  expect((await watching.next()).value).toMatchObject({ value: 'before' })
  const next = watching.next()
  await split(500)
  await log.log('audit').append('after')
  expect((await next).value).toMatchObject({ value: 'after' })
  await watching.return(undefined)
})

test.each([false, true])('a page has everything (backwards: %s)', async (backwards) => {
  await split(300)
  const { entries } = await log.read({ namespace: 'audit', backwards })
  expect(entries.map(({ value }) => value)).toEqual(['before'])
})

test('a value, a list and a history are read from the next group', async () => {
  const orders = log.kv('orders')
  await orders.put('7', 'paid')
  await split(300)
  const reads = [orders.get('7'), orders.list().next(), orders.history('7').next()]
  const paid = { value: 'paid' }
  expect(await Promise.all(reads)).toMatchObject([paid, { value: paid }, { value: paid }])
})

test('a read continues without a pause if another call has found the successor meanwhile', async () => {
  const { testLog } = world
  await using hasty = await world.connect({ readMsMax: 1, clock: waitingClock(testLog.clock) })
  await log.kv('orders').put('7', 'paid')
  await hasty.kv('orders').get('7')
  await testLog.groups[0]!.split(routingKeyOf('orders'))
  await testLog.groups[0]!.record()
  testLog.intercept = async ({ method }, next) => {
    if (method === 'value') await hasty.view.logs.renew()
    return next()
  }
  expect(await hasty.kv('orders').get('7')).toMatchObject({ value: 'paid' })
})

test('a write fails by its deadline if no other log takes over', async () => {
  const hasty = await world.connect({ proposeMsMax: 500, clock: waitingClock(world.testLog.clock) })
  await world.testLog.groups[0]!.split(routingKeyOf('orders'))
  await expect(hasty.log('audit').append('too late')).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
  await hasty.close()
})

test.each([true, false])('writes to one name keep their order (successor is open: %s)', async (isOpen) => {
  const { testLog } = world
  const orders = log.kv('orders')
  await orders.put('7', 0)
  await testLog.groups[0]!.split(routingKeyOf('orders'))
  await testLog.groups[0]!.record()
  const [sent, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
  testLog.intercept = async ({ method }, next) => {
    if (method !== 'propose') return next()
    testLog.intercept = (_call, pass) => pass()
    sent.resolve()
    await released.promise
    return next()
  }
  const first = orders.put('7', 1)
  await sent.promise
  await log.view.logs.renew()
  if (isOpen) await orders.get('7')
  const second = orders.put('7', 2)
  await orders.get('7')
  released.resolve()
  await Promise.all([first, second])
  expect((await orders.get('7'))?.value).toBe(2)
})

test('the successors are asked about an erasure, and each of their replicas counts', async () => {
  const { position } = await log.kv('orders').put('7', 'paid')
  const [group] = world.testLog.groups
  const members = group!.ledger.signers.sets.at(-1)!.set.members.length
  expect((await log.erasureStatus(position)).replicas).toHaveLength(members)
  await group!.split(routingKeyOf('orders'))
  await group!.record()
  // A handle that knows nothing of groups yet.
  const other = await world.connect()
  const { isDone, replicas } = await other.erasureStatus(position)
  expect([isDone, replicas.length]).toEqual([false, 2 * members])
  await other.close()
})
