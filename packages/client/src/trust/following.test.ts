import { systemRandom, toHex } from '@cipherlog/core'
import { generateSigningKey } from '@cipherlog/crypto/signature'
import { roles } from '@cipherlog/format'
import { possessionOf, routingKeyOf } from '@cipherlog/registry'
import { beforeEach, expect, test, vi } from 'vitest'
import { testGenesis, type TestLog } from '../fixtures/test-log.fixture.ts'
import { everything, testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'
import { waitingClock } from '../fixtures/waiting-clock.fixture.ts'
import { groupsSynced, type FollowingGroup } from './following.ts'

let world: TestWorld
beforeEach(async () => {
  world = await testWorld(await testGenesis({ rulesVersion: 5 }))
})

const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))
const idOf = ({ ledger }: TestLog): string => toHex(ledger.group)

/** Revokes a client. @returns `groups`, to which it adds what is said of each group. */
async function revoke(groups: FollowingGroup[] = []): Promise<FollowingGroup[]> {
  const onGroup = (group: FollowingGroup): void => void groups.push(group)
  const event = await world.operator.submit(
    { type: 'revokeClient', client: world.identity.client, reason: 'left' },
    { onGroup },
  )
  expect(event.openGroups).toBeUndefined()
  return groups
}

test('a revocation completes when all groups have synced it, and reports each group as it does', async () => {
  const { testLog, operator } = world
  await operator.enableGroups()
  await testLog.groups[0]!.split(routingKeyOf('orders'))
  await testLog.groups[0]!.record()
  const [, lower, upper] = testLog.groups
  const told: FollowingGroup[] = []
  const { number } = testLog.ledger.registry.head
  const revoking = revoke(told)
  await expect.poll(() => testLog.ledger.registry.head.number).toBe(number + 1)
  await upper!.follow()
  await expect.poll(() => told).toHaveLength(1)
  await lower!.follow()
  expect(await revoking).toEqual([
    { group: idOf(upper!), follows: true },
    { group: idOf(lower!), follows: true },
  ])
})

test('a group that does not sync in time is reported last', async () => {
  const { testLog, operator, identity } = world
  await operator.enableGroups()
  await testLog.groups[0]!.split(routingKeyOf('orders'))
  await testLog.groups[0]!.record()
  const [, lower, upper] = testLog.groups
  const event = await operator.submit(
    { type: 'revokeClient', client: identity.client, reason: 'left' },
    { published: false },
  )
  await upper!.follow()
  const log = await world.connect({ clock: waitingClock(testLog.clock) })
  const told: FollowingGroup[] = []
  for await (const group of groupsSynced(log, event, { timeoutMs: 400 })) told.push(group)
  await log.close()
  expect(told).toEqual([
    { group: idOf(upper!), follows: true },
    { group: idOf(lower!), follows: false },
  ])
})

test('if a group ended before it synced, its successors are asked', async () => {
  const { testLog, operator } = world
  await operator.enableGroups()
  const [ending] = testLog.groups
  await ending!.split(routingKeyOf('orders'))
  const revoking = revoke()
  await pause(100)
  await ending!.record()
  const [, ...halves] = testLog.groups
  for (const half of halves) await half.follow()
  const groups = await revoking
  expect(groups.map(({ group }) => group).toSorted()).toEqual(halves.map(idOf).toSorted())
})

test('a cluster with one log has no groups to wait for', async () => expect(await revoke()).toEqual([]))

test('a new client can write to a group that learns of it a moment later', async () => {
  const { testLog, operator, keyring } = world
  await operator.enableGroups()
  const group = testLog.groups[0]!
  const { secretKey, publicKey } = generateSigningKey(systemRandom)
  const client = systemRandom.bytes(16)
  const possession = possessionOf(secretKey, roles.client, testLog.trustPolicy.cluster)
  await operator.submit({ type: 'addClient', client, publicKey, possession, grants: [everything] }, { inGroups: false })
  const log = await testLog.connect({ keyring, identity: { client, secretKey } })
  const plan = vi.spyOn(group.ledger, 'plan')
  const put = log.kv('orders').put('a', 1)
  await expect.poll(() => plan.mock.results[0]?.value).toMatchObject({ error: { code: 'ERR_CLIENT_UNKNOWN' } })
  await group.follow()
  expect(await put).toMatchObject({ verdict: 'applied' })
})
