import { openSigningRequest, Operator } from '@cipherlog/operator'
import { expect, test } from 'vitest'
import { testWorld } from '../fixtures/test-world.fixture.ts'

test('a signing request names the first checkpoint of its hour, which the log remembers for 30 days', async () => {
  const { testLog, identity, connect } = await testWorld()
  await using log = await connect()
  const seenInRequest = async () => {
    const request = await new Operator(log).draft((draft) =>
      draft.submit({ type: 'revokeClient', client: identity.client, reason: 'left' }),
    )
    return openSigningRequest(request).events[0]!.seen
  }
  const write = async () => (await log.kv('orders').put('a', 1)).receipt()
  await write()
  expect((await seenInRequest()).treeSize).toBe(2)
  for (const laterBatches of [0, 1, 2, 5, 11]) {
    testLog.clock.time += 3_600_000 - (testLog.clock.time % 3_600_000)
    await new Operator(log, { signers: [testLog.genesis.operator] }).setRetention('orders', 86_400_000)
    const { size: treeSize, rootHash } = log.view.current.checkpoint
    testLog.clock.time += 3_500_000
    for (let i = 0; i < laterBatches; i++) await write()
    expect(await seenInRequest()).toEqual({ treeSize, rootHash })
  }
})
