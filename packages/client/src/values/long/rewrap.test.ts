/** A rewrap in a cluster with groups. */
import { routingKeyOf } from '@cipherlog/registry'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { Cipherlog } from '../../cipherlog.ts'
import type { Keyring } from '../../keys/keyring.ts'
import { testGenesis } from '../../fixtures/test-log.fixture.ts'
import { testWorld, type TestWorld } from '../../fixtures/test-world.fixture.ts'

let world: TestWorld
const open: Cipherlog[] = []
beforeEach(async () => {
  world = await testWorld(await testGenesis({ rulesVersion: 5 }))
})
afterEach(async () => {
  for (const log of open.splice(0)) await log.close()
})

async function connect(keyring: Keyring): Promise<Cipherlog> {
  const log = await world.connect({ keyring })
  open.push(log)
  return log
}

test('the only reader of a keyset rewraps it at once, in all groups, and later calls find nothing to do', async () => {
  const { keyset, keyring, operator, testLog } = world
  const log = await connect(keyring)
  await log.kv('orders').put('old', 1)
  await operator.enableGroups()
  await log.log('audit').append('first')
  await testLog.groups[0]!.split(routingKeyOf('orders'))
  await testLog.groups[0]!.record()
  await operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 })
  await Promise.all(testLog.groups.slice(1).map((group) => group.follow()))
  await log.kv('orders').put('new', 2)
  // Both groups have the old envelope.
  expect(await log.envelopesUnder(keyset)).toEqual(new Map([[1, 2], [2, 1]])) // prettier-ignore
  const progress: number[] = []
  const all = { keyEpoch: 2, done: 3, unconfirmed: 0, lacking: 0, faulty: [] }
  expect(await log.rewrap(keyset, { onProgress: ({ done }) => progress.push(done) })).toEqual(all)
  expect(progress.at(-1)).toBe(3)
  expect(await log.envelopesUnder(keyset)).toEqual(new Map([[2, 3]]))
  const { size } = testLog.groups.at(-1)!
  expect(await log.rewrap(keyset)).toEqual(all)
  expect(testLog.groups.at(-1)!.size).toBe(size)
  const reader = await connect(keyring)
  expect(await reader.kv('orders').get('old')).toMatchObject({ value: 1 })
})
