/** A name key that is replaced in a cluster with many logs: names under the two keys stand in different ones. */
import { routingKeyOf } from '@cipherlog/registry'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { type Cipherlog } from '../cipherlog.ts'
import { dialManyValues } from '../fixtures/many-values.fixture.ts'
import { testGenesis, type TestLog } from '../fixtures/test-log.fixture.ts'
import { testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'

let world: TestWorld
let [ada, ben]: Cipherlog[] = []
/** The groups with the names under the first key, and under the second one. */
let [lower, upper]: TestLog[] = []
beforeEach(async () => {
  world = await testWorld(await testGenesis({ rulesVersion: 3 }))
  const { testLog, operator } = world
  await operator.enableGroups()
  await testLog.groups[0]!.split(routingKeyOf('orders', Uint8Array.of(2)))
  await testLog.groups[0]!.record()
  ;[, lower, upper] = testLog.groups
  const connect = () => world.connect({ dial: dialManyValues(testLog) })
  ;[ada, ben] = [await connect(), await connect()]
})
afterEach(() => Promise.all([ada!.close(), ben!.close()]))

const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))

test('nothing is written under the new key until no group takes writes under the earlier one', async () => {
  const [a, b] = [ada!.kv('orders'), ben!.kv('orders')]
  await a.put('x', 'old')
  const replaced = world.operator.replaceNameKey()
  await pause(100)
  await upper!.follow()
  await ben!.view.refresh()
  let isWritten = false
  const written = b.put('x', 'by one who knows the new key').then((done) => ((isWritten = true), done))
  await pause(200)
  await a.put('x', 'by one who does not')
  expect(isWritten).toBe(false)
  await lower!.follow()
  await Promise.all([replaced, written])
  expect((await a.get('x'))?.value).toBe('by one who knows the new key')
  await a.put('x', 'last')
  expect((await b.get('x'))?.value).toBe('last')
})

test('conditions, jobs that run again, lists and histories hold across the groups', async () => {
  const [a, b] = [ada!.kv('orders'), ben!.kv('orders')]
  const { position } = await a.put('seat', 'free')
  const job = await a.put('job', 1, { idempotencyKey: 'job' })
  await a.put('gone', 1)
  const replaced = world.operator.replaceNameKey()
  await pause(100)
  for (const group of [lower!, upper!]) await group.follow()
  await replaced

  const taken = { code: 'ERR_REJECTED_CHANGED' }
  await expect(b.put('seat', 'new', { ifAbsent: true })).rejects.toMatchObject(taken)
  await b.put('seat', 'taken', { ifPosition: position })
  await expect(a.put('seat', 'taken too', { ifPosition: position })).rejects.toMatchObject(taken)
  await b.delete('gone')
  expect(await a.put('job', 1, { idempotencyKey: 'job' })).toMatchObject({ duplicate: true, position: job.position })

  const listed: string[] = []
  for await (const { name, value } of a.list()) listed.push(`${name}=${String(value)}`)
  expect(listed.sort()).toEqual(['job=1', 'seat=taken'])
  const past: unknown[] = []
  for await (const { op, value } of b.history('seat')) past.push(op, value)
  expect(past).toEqual(['put', 'taken', 'put', 'free'])
  expect((await a.get('seat', { at: position }))?.value).toBe('free')
  expect((await a.get('seat', { at: job.position }))?.value).toBe('free')
})
