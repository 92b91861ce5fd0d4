import { expect, onTestFinished, test } from 'vitest'
import { ConfirmingReplicas } from '../fixtures/confirming.fixture.ts'
import { testGenesis } from '../fixtures/test-log.fixture.ts'
import { testWorld } from '../fixtures/test-world.fixture.ts'

test('bytes that a transaction reads from its own write share no memory with any write', async () => {
  const world = await testWorld(await testGenesis({ rulesVersion: 5 }))
  const log = await world.connect({ dial: new ConfirmingReplicas(world.testLog).dial })
  onTestFinished(() => log.close())
  const kv = log.kv<{ photo: Uint8Array }>('orders')
  const value = { photo: new Uint8Array(100).fill(7) }
  await log.transaction(async (tx) => {
    tx.put(kv, 'a', value)
    tx.put(kv, 'b', value)
    const { photo } = (await tx.get(kv, 'a'))!.value
    // As when an application passes the bytes to a worker.
    structuredClone(photo, { transfer: [photo.buffer as ArrayBuffer] })
  })
  expect([(await kv.get('a'))?.value, (await kv.get('b'))?.value]).toEqual([value, value])
})
