import { parsePosition, suites, type AppendSelection } from '@cipherlog/format'
import { Operator } from '@cipherlog/operator'
import { routingKeyOf } from '@cipherlog/registry'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { Cipherlog } from '../../cipherlog.ts'
import { testWorld, type TestWorld } from '../../fixtures/test-world.fixture.ts'
import type { Dial } from '../../transport/connection.ts'
import type { LogContext } from '../log-entry.ts'
import { firstCursorOf } from './first-cursor.ts'

let world: TestWorld
let log: Cipherlog
beforeEach(async () => {
  world = await testWorld()
  log = await world.connect({ readMsMax: 60_000 })
})
afterEach(() => log.close())

const create = (name: string, more: object = {}) =>
  world.operator.createNamespace({ name, machine: 'log', suite: suites.hpkeXwing, keyset: world.keyset, ...more })

/** @returns the position of a write that ends some batches of another namespace. */
async function writeOthers(): Promise<string> {
  for (let i = 0; i < 3; i++) await (await log.kv('orders').put('other', i)).receipt({ published: true })
  return (await log.kv('orders').get('other'))!.position
}

/** The cursor, and the values that a reader finds after it. */
async function start(handle: Cipherlog, namespace: string, skipsExpired = false, selection?: AppendSelection) {
  await handle.view.refresh()
  const context = { view: handle.view, replicas: handle.replicas, reader: { of: () => ({}) } } as unknown as LogContext
  const after = await firstCursorOf(context, { namespaces: [namespace], selection }, { skipsExpired })
  const { entries } = await log.read({ namespace, after })
  return { after, values: entries.map(({ value }) => value) }
}

function expectPast(cursor: string | undefined, position: string): void {
  const [reached, skipped] = [parsePosition(cursor!), parsePosition(position)]
  expect(reached.origin).toBe(skipped.origin)
  expect(reached.leaf).toBeGreaterThanOrEqual(skipped.leaf)
}

test('a follower skips the writes before its namespace, also after a restore', async () => {
  const earlier = await writeOthers()
  await create('visits')
  await log.log('visits').append('first')
  await writeOthers()
  const { after, values } = await start(log, 'visits')
  expectPast(after, earlier)
  expect(values).toEqual(['first'])

  await log.close()
  log = await (await world.testLog.restored()).connect({ keyring: world.keyring })
  expect(await start(log, 'visits')).toEqual({ after, values })
})

test('a follower begins in the group in which its namespace was created, although that group has been split', async () => {
  await world.operator.enableGroups()
  const earlier = await writeOthers()
  const creating = create('visits')
  await expect.poll(() => world.testLog.ledger.registry.namespace('visits')).toBeDefined()
  await world.testLog.groups[0]!.follow()
  await creating
  await log.log('visits').append('before the split')
  await world.testLog.groups[0]!.split(routingKeyOf('visits'))
  await world.testLog.groups[0]!.record()
  await log.log('visits').append('after it')
  const { after, values } = await start(log, 'visits')
  expectPast(after, earlier)
  expect(values).toEqual(['before the split', 'after it'])
})

test('expired records are skipped only on request', async () => {
  await create('visits', { retention: { keepMs: 3_600_000 } })
  await (await log.log('visits').append('expired')).receipt({ published: true })
  world.testLog.clock.time += 1_800_000
  await (await log.log('visits').append('kept')).receipt({ published: true })
  world.testLog.clock.time += 1_800_000
  await writeOthers()
  expect((await start(log, 'visits', true)).values).toEqual(['kept'])
  expect((await start(log, 'visits')).values).toHaveLength(2)
})

test('a replica that proves leaves of the log before a restore cannot make a follower skip records', async () => {
  for (let i = 0; i < 4; i++) await writeOthers()
  await log.close()
  const restored = await world.testLog.restored()
  log = await restored.connect({ keyring: world.keyring })
  const setup = new Operator(log, { signers: [world.testLog.genesis.operator] })
  await setup.createNamespace({ name: 'visits', machine: 'log', suite: suites.hpkeXwing, keyset: world.keyset })
  await log.log('visits').append('first')
  await writeOthers()
  const dial: Dial = (...args) => {
    const connection = restored.dial(...args)
    return {
      ...connection,
      readLeaves: (query, signal) => connection.readLeaves({ ...query, generation: 0 }, signal),
      receipt: (leaf, waitMs) => connection.receipt(leaf, waitMs, 0),
    }
  }
  await using misled = await restored.connect({ keyring: world.keyring, dial })
  expect((await start(misled, 'visits')).values).toEqual(['first'])
})

const startPartition = (handle = log) => start(handle, 'audit', false, { partition: new Uint8Array(0), tags: [] })

test('the follower of a partition skips all writes before its first record, through a split and a merge', async () => {
  await world.operator.enableGroups()
  const { groups } = world.testLog
  const inFirstGroup = await writeOthers()
  expectPast((await startPartition()).after, inFirstGroup)
  await groups[0]!.split(routingKeyOf('orders'))
  await groups[0]!.record()
  await log.log('audit').append('before the merge')
  const inRightGroup = await writeOthers()
  await groups[1]!.merge(groups[2]!)
  await groups[1]!.record()
  await log.log('audit').append('after it')
  const { after, values } = await startPartition()
  expectPast(after!.split(',')[1], inRightGroup)
  expect(values).toEqual(['before the merge', 'after it'])
})

test.each([0, 1, 2])('replica %i cannot hide the first record of a partition', async (faulty) => {
  const earlier = await writeOthers()
  const { leaf } = await log.log('audit').append('first')
  await writeOthers()
  const dial: Dial = (address, ...rest) => {
    const connection = world.testLog.dial(address, ...rest)
    if (address !== world.testLog.endpoints[faulty]) return connection
    return {
      ...connection,
      readLeaves: (query, signal) => connection.readLeaves({ ...query, fromLeaf: leaf + 1 }, signal),
    }
  }
  await using misled = await world.connect({ dial, readMsMax: 60_000 })
  const { after, values } = await startPartition(misled)
  expectPast(after, earlier)
  expect(values).toEqual(['first'])
})
