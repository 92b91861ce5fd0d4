import { set, sync, type MergingSet } from '@cipherlog/merging'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { Cipherlog } from '../cipherlog.ts'
import { testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'

let world: TestWorld
let log: Cipherlog
let other: Cipherlog
beforeEach(async () => {
  world = await testWorld()
  ;[log, other] = [await world.connect(), await world.connect()]
})
afterEach(() => Promise.all([log.close(), other.close()]))

const plusOne = (n = 0) => n + 1

test('update() keeps the subject and the expiry that another handle gave, also after the name key was replaced', async () => {
  await other.kv('orders').put('visits', 1, { subject: 'grace', expiresIn: '2h' })
  const { subjectId, expiresAt } = (await other.kv('orders').get('visits'))!
  await world.operator.replaceNameKey()
  await log.kv<number>('orders').update('visits', plusOne)
  expect(await other.kv('orders').get('visits')).toMatchObject({ value: 2, subjectId, expiresAt })
  await other.eraseSubject('grace')
  expect(await log.kv('orders').get('visits')).toBeUndefined()
})

test('update() takes another subject or expiry, and null removes them', async () => {
  const orders = log.kv<number>('orders')
  await orders.put('of alan', 0, { subject: 'alan' })
  await orders.put('n', 1, { subject: 'grace', expiresAt: 1_800_000_000_000 })
  const { subjectId } = (await orders.get('of alan'))!
  await orders.update('n', plusOne, { subject: 'alan' })
  expect(await orders.get('n')).toMatchObject({ subjectId, expiresAt: 1_800_000_000_000 })
  await orders.update('n', plusOne, { expiresAt: 1_900_000_000_000 })
  expect(await orders.get('n')).toMatchObject({ subjectId, expiresAt: 1_900_000_000_000 })
  await orders.update('n', plusOne, { subject: null, expiresAt: null })
  const read = (await orders.get('n'))!
  expect([read.value, read.subjectId, read.expiresAt]).toEqual([4, undefined, undefined])
})

test('sync() takes a subject, and keeps it', async () => {
  const lists = log.kv<MergingSet>('orders')
  await sync(lists, 'list', set, set.add(set.empty, 'phone', 'tea'), { subject: 'grace' })
  await sync(other.kv<MergingSet>('orders'), 'list', set, set.add(set.empty, 'laptop', 'jam'))
  await log.eraseSubject('grace')
  expect(await lists.get('list')).toBeUndefined()
})

test('a subjectId gives its subject to atomic writes and appends, and is refused in another cluster', async () => {
  const accounts = log.kv('orders', { partition: 'bank' })
  await accounts.put('a', 1, { subject: 'grace' })
  const { subjectId } = (await accounts.get('a'))!
  await log.atomic([accounts.toPut('b', 2, { subjectId })])
  await log.log('audit').append('paid', { subjectId })
  expect((await other.read({ namespace: 'audit' })).entries).toMatchObject([{ subjectId }])
  await log.eraseSubject('grace')
  expect(await accounts.get('b')).toBeUndefined()

  const elsewhere = await (await testWorld()).connect()
  await expect(elsewhere.kv('orders').put('a', 1, { subjectId })).rejects.toThrow(/another cluster/)
  await expect(accounts.put('a', 1, { subjectId: 'grace' })).rejects.toThrow(RangeError)
  await expect(accounts.put('a', 1, { subjectId, subject: 'grace' })).rejects.toThrow(TypeError)
  await elsewhere.close()
})

test('concurrent updates of a name put one command each on the log, also if one of them throws', async () => {
  const changes = Array.from({ length: 25 }, (_, i) => (i === 3 ? () => Promise.reject(new Error('no')) : plusOne))
  await Promise.allSettled(changes.map((change) => log.kv<number>('orders').update('n', change)))
  expect((await log.kv('orders').get('n'))!.value).toBe(24)
  expect((await log.read({ namespace: 'orders' })).entries).toHaveLength(24)
})

test('a nested update of the same name does not deadlock', async () => {
  const orders = log.kv<number>('orders')
  await orders.update('n', async (n) => {
    if (n === undefined) await orders.update('n', () => 10)
    return plusOne(n)
  })
  expect((await orders.get('n'))!.value).toBe(11)
})

test('an update does not bring back a value whose subject is erased while it is being changed', async () => {
  const orders = log.kv<string>('orders')
  await orders.put('mail', 'grace@example.test', { subject: 'grace' })
  await orders.update('mail', async (mail) => {
    if (mail !== undefined) await other.eraseSubject('grace')
    return mail?.toUpperCase()
  })
  expect(await orders.get('mail')).toBeUndefined()
})
