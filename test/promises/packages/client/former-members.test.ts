/**
 * Nodes that have left a group keep their keys, and could sign for it for ever. Clients believe the members in the newest
 * directory alone (docs/reference/protocol.md "Many logs").
 */
import { CipherlogError } from '@cipherlog/core'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import type { Connection } from '../../../../packages/client/src/transport/connection.ts'
import { shortLimits, testGenesis, type TestLog } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { testWorld, type TestWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'

type Directory = Awaited<ReturnType<NonNullable<Connection['groups']>>>

/** The node that leaves the group. */
const former = 1
let world: TestWorld
let testLog: TestLog
let group: TestLog
let log: Cipherlog
beforeEach(async () => {
  world = await testWorld(await testGenesis({ rulesVersion: 5 }))
  testLog = world.testLog
  await world.operator.enableGroups({ membersMin: 1 })
  group = testLog.groups[0]!
  log = await world.connect(shortLimits)
})
afterEach(() => log.close())

const directoryNow = (): Promise<Directory> => testLog.dial(testLog.endpoints[former]!, () => undefined).groups()

/**
 * The client reaches that node alone, which answers for the group and signs its checkpoints with one that stays.
 * @param directory - what it says of the members.
 */
function reachOnly(directory?: Directory): void {
  testLog.leader = former
  group.clocksAhead = ['down']
  testLog.intercept = (call, next) => {
    if (call.endpoint !== testLog.endpoints[former]) throw new CipherlogError('ERR_UNAVAILABLE', 'The cable is cut.')
    return call.method === 'groups' && directory !== undefined ? Promise.resolve(directory) : next()
  }
}

test('a current member is trusted', async () => {
  reachOnly()
  expect(await log.kv('orders').put('7', 'paid')).toMatchObject({ verdict: 'applied' })
  expect((await log.kv('orders').get('7'))?.value).toBe('paid')
})

test.each<[string, (then: Directory, now: Directory) => Directory, RegExp]>([
  // The replica that was asked last decides between the two.
  ['the directory of then', (then) => then, /^ERR_(REPLICA_BEHIND|UNAVAILABLE)$/],
  [
    'the entry of then in the present directory',
    ({ entries }, now) => ({ ...now, entries }),
    /^ERR_(VERIFY_GROUP|UNAVAILABLE)$/,
  ],
  ['the present directory', (_, now) => now, /^ERR_UNAVAILABLE$/],
])('a former member is not trusted with %s', async (_, choose, code) => {
  const then = await directoryNow()
  await group.leave(testLog.genesis.keys[former]!.peerId)
  reachOnly(choose(then, await directoryNow()))
  await log.view.refresh()
  const refused = { code: expect.stringMatching(code) as string }
  await expect(log.kv('orders').put('7', 'paid')).rejects.toMatchObject(refused)
  await expect(log.kv('orders').get('7')).rejects.toMatchObject(refused)
})
