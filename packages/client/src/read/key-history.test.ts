import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Cipherlog } from '../cipherlog.ts'
import type { Version } from './key-history.ts'
import { Keyring } from '../keys/keyring.ts'
import { dialManyValues } from '../fixtures/many-values.fixture.ts'
import { testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'

let world: TestWorld
let log: Cipherlog
/** Positions of the writes below, in order. */
const at: string[] = []
beforeAll(async () => {
  world = await testWorld()
  log = await world.connect({ dial: dialManyValues(world.testLog) })
  const orders = log.kv('orders')
  const write = async (writing: Promise<{ readonly position: string }>) => at.push((await writing).position)
  await write(orders.put('other', 0))
  await write(orders.put('order-42', 'first'))
  await write(orders.put('order-42', 'second'))
  await write(orders.put('other', 1))
  await write(orders.delete('order-42'))
  await write(orders.put('order-42', 'third', { expiresIn: 1000 }))
  world.testLog.clock.time += 1000
  await write(orders.put('other', 2))
})
afterAll(() => log.close())

async function versions(name: string, options = {}, from = log): Promise<Version[]> {
  const found: Version[] = []
  for await (const version of from.kv('orders').history(name, options)) found.push(version)
  return found
}

test('a history has all values and deletions of a name, the newest first', async () => {
  const found = await versions('order-42')
  expect(found.map(({ op, value, position }) => [op, value, position])).toEqual([
    ['put', 'third', at[5]],
    ['delete', undefined, at[4]],
    ['put', 'second', at[2]],
    ['put', 'first', at[1]],
  ])
  expect(found[0]).toMatchObject({ client: world.identity.client, problem: undefined })
  expect(found[0]!.expiresAt).toBe(found[0]!.logTime + 1000)
  expect(await versions('never')).toEqual([])
})

test('a history can end at a position or after a number of versions', async () => {
  const values = async (options: object) => (await versions('order-42', options)).map(({ value }) => value)
  expect(await values({ limit: 1 })).toEqual(['third'])
  expect(await values({ until: at[3], limit: 1 })).toEqual(['second'])
  expect(await values({ until: at[1] })).toEqual(['first'])
  expect(await values({ until: at[0] })).toEqual([])
  // All commands of a leaf.
  expect(await values({ until: at[2]!.replace(/\.\d+$/, '') })).toEqual(['second', 'first'])
  for (const options of [{ limit: 0 }, { until: 'yesterday' }])
    await expect(values(options)).rejects.toThrow(RangeError)
})

test('a value is read as of any position', async () => {
  const values = await Promise.all(at.map((position) => log.kv('orders').get('order-42', { at: position })))
  expect(values.map((read) => read?.value)).toEqual([
    undefined,
    'first',
    'second',
    'second',
    undefined,
    'third',
    // It has expired by then.
    undefined,
  ])
  expect(values[3]).toMatchObject({ position: at[2], client: world.identity.client })
})

test('a version that cannot be opened reports why, and does not hide other versions', async () => {
  const { cluster } = world.testLog.trustPolicy
  const keyring = new Keyring([...world.keyring.of('nameKey', cluster)])
  const stranger = await world.connect({ keyring, dial: dialManyValues(world.testLog) })
  const found = await versions('order-42', {}, stranger)
  expect(found.map(({ problem, value, position }) => [problem, value, position])).toEqual(
    [at[5], at[4], at[2], at[1]].map((position) => ['ERR_KEY_MISSING', undefined, position]),
  )
  await expect(stranger.kv('orders').get('order-42', { at: at[1]! })).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
  await stranger.close()
})

test('a replica that repeats a search forever is rejected', async () => {
  const client = await world.connect({
    dial: (...args) => {
      const connection = dialManyValues(world.testLog)(...args)
      return Object.assign(connection, {
        history: () =>
          Promise.resolve({ values: [], next: { generation: 0, leaf: 3, command: 0 }, appliedLeafCount: 1e6 }),
      })
    },
  })
  await expect(versions('order-42', {}, client)).rejects.toMatchObject({ code: 'ERR_VERIFY_ORDER' })
  await client.close()
})
