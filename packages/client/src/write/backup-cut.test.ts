/** The copies of a backup fit together: each command in them has in them what its writer had read before. */
import { decode, errorCode } from '@cipherlog/core'
import { commandBundle, signedCommandBundle } from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import { Prng } from '@cipherlog/testkit'
import { seed } from '@cipherlog/testkit/seed'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { Cipherlog } from '../cipherlog.ts'
import type { Dial } from '../transport/connection.ts'
import { testGenesis, type TestLog } from '../fixtures/test-log.fixture.ts'
import { testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'

let world: TestWorld
let handles: Cipherlog[]
beforeEach(async () => {
  world = await testWorld(await testGenesis({ rulesVersion: 5 }))
  handles = [await world.connect(), await world.connect()]
  const { testLog, operator } = world
  await handles[0]!.kv('orders').put('first', 0)
  const { entries } = await handles[0]!.read({ namespace: 'orders', limit: 1 })
  await operator.enableGroups()
  await testLog.groups[0]!.split(routingKeyOf('orders'))
  await testLog.groups[0]!.record()
  await testLog.groups[2]!.split(routingKeyOf('orders', Uint8Array.of(entries[0]!.key![0]!, 0x80)))
  await testLog.groups[2]!.record()
})
afterEach(() => Promise.all(handles.map((handle) => handle.close())))

const serving = (): TestLog[] => world.testLog.groups.filter(({ ledger }) => ledger.range !== undefined)
const isBehind = ({ ledger }: TestLog): boolean =>
  ledger.registry.head.number < world.testLog.ledger.registry.head.number

/** Groups follow the root log when a bundle needs it, as their leaders do, and otherwise when the test says so. */
function followWhenNeeded(): void {
  world.testLog.intercept = async ({ group }, next) => {
    try {
      return await next()
    } catch (error) {
      if (errorCode(error) !== 'ERR_REGISTRY_AHEAD' || group === undefined || !isBehind(group)) throw error
      await group.follow()
      return next()
    }
  }
}

test(`a backup has no gap in the alternating writes of two programs (seed ${seed})`, async () => {
  followWhenNeeded()
  const random = new Prng(seed)
  const written: string[] = []
  /** Each program reads what was written last, and writes then. */
  let read = (log: Cipherlog): Promise<unknown> => log.kv('orders').get('first')
  const step = async (): Promise<void> => {
    const log = random.pick(handles)
    expect(await read(log)).toBeDefined()
    const name = `order ${random.between(0, 99)}`
    const isAppended = random.chance(0.3)
    const { position } = await (isAppended ? log.log('audit').append(name) : log.kv('orders').put(name, 'paid'))
    written.push(position)
    const namespace = isAppended ? 'audit' : 'orders'
    read =
      isAppended || random.chance(0.3)
        ? async (other) => (await other.read({ namespace, backwards: true, limit: 1 })).entries[0]
        : (other) => other.kv('orders').get(name)
  }
  for (let round = 0; round < 8; round++) {
    for (let n = random.between(0, 3); n > 0; n--) await step()
    await world.operator.submit({ type: 'backup' }, { inGroups: false })
    for (const group of random.shuffle(serving())) {
      for (let n = random.between(0, 3); n > 0; n--) await step()
      if (isBehind(group)) await group.follow()
    }
    const inCopy = written.map((position) => {
      const [origin, leaf] = position.split('#') as [string, string]
      const { backupPoint } = serving().find(({ ledger }) => ledger.origin === origin)!.ledger
      return Number.parseInt(leaf) < backupPoint!.size
    })
    // All up to some point, and nothing behind it.
    expect(inCopy).toEqual(inCopy.toSorted().toReversed())
  }
})

test('a replica that claims a future key event does not block writes', async () => {
  const { testLog } = world
  const dial: Dial = (endpoint, checkPeerKey, onSynced) => {
    onSynced?.(2 ** 40)
    return testLog.dial(endpoint, checkPeerKey, onSynced)
  }
  handles.push(await world.connect({ dial }))
  await handles[2]!.kv('orders').put('second', 1)
  const { registry } = decode(commandBundle, decode(signedCommandBundle, testLog.proposals(3).at(-1)!.signed)[0])
  expect(registry).toBe(testLog.ledger.registry.head.number)
})
