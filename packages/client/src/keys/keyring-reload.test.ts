/** A running program whose keyring file another process changes. */
import { suites } from '@cipherlog/format'
import { expect, test } from 'vitest'
import { Keyring } from './keyring.ts'
import { allOf, dialManyValues } from '../fixtures/many-values.fixture.ts'
import { testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'

/** A copy of the world's keyring that loads changes as a file does: the first load after a change is slow, and the only one. */
function connectToFile({ keyring: stored, connect, testLog }: TestWorld, without?: string) {
  const bytesNow = () => new Keyring(stored.entries.filter(({ type }) => type !== without)).toBytes()
  let known = stored.entries.length
  const load = async () => {
    if (known === stored.entries.length) return undefined
    known = stored.entries.length
    await new Promise((resolve) => setTimeout(resolve, 20))
    return bytesNow()
  }
  return connect({ keyring: Keyring.fromBytes(bytesNow(), undefined, load), dial: dialManyValues(testLog) })
}

test('a running handle opens values under a key version created after it connected, in concurrent reads of every kind', async () => {
  const world = await testWorld()
  const running = await connectToFile(world)
  await world.operator.rotateKey({ keyset: world.keyset, readers: [world.keyring], graceMs: 0 })
  const writer = await world.connect()
  for (const name of ['a', 'b']) await writer.kv('orders').put(name, name, { subject: name })
  const orders = running.kv('orders')
  const [a, b, list, history, page] = await Promise.all([
    ...([orders.get('a'), orders.get('b'), allOf(orders.list()), allOf(orders.history('a'))] as const),
    running.read({ namespace: 'orders' }),
  ])
  expect([a, b, ...history, ...page.entries].map((read) => read?.value)).toEqual(['a', 'b', 'a', 'a', 'b'])
  expect(list).toHaveLength(2)
})

test('a running handle opens and lists sums under a key version created after it connected', async () => {
  const world = await testWorld()
  const suite = suites.bfv4096
  const { keyset } = await world.operator.createKeyset({ suite, readers: [world.keyring] })
  const vector = { length: 2, maxAbs: 10, maxCount: 10 }
  await world.operator.createNamespace({ name: 'votes', machine: 'vector', suite, keyset, vector })
  const running = await connectToFile(world)
  await world.operator.rotateKey({ keyset, readers: [world.keyring], graceMs: 0 })
  await (await world.connect()).vector('votes').add([3, 4], { cell: 'north' })
  expect(await allOf(running.vector('votes').list({ values: true }))).toMatchObject([{ name: 'north', values: [3, 4] }])
})

test('a name key that only the file has is found', async () => {
  const world = await testWorld()
  const running = await connectToFile(world, 'reader')
  await world.operator.replaceNameKey()
  await running.kv('orders').put('a', 1)
  expect((await (await world.connect()).kv('orders').get('a'))?.value).toBe(1)
})

test('a revoked client that lacks the newest name key is told that it is revoked', async () => {
  const world = await testWorld()
  const keyring = new Keyring(world.keyring.entries.filter(({ type }) => type !== 'reader'))
  await world.operator.submit({ type: 'revokeClient', client: world.identity.client, reason: 'left' })
  await world.operator.replaceNameKey()
  const log = await world.connect({ keyring })
  const revoked = { code: 'ERR_POLICY_REVOKED' }
  await expect(log.kv('orders').put('a', 1)).rejects.toMatchObject(revoked)
  await expect(log.log('audit').append(1, { subject: 'a' })).rejects.toMatchObject(revoked)
})
