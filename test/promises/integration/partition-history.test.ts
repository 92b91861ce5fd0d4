import { Cipherlog } from '@cipherlog/client'
import { expect, onTestFinished, test } from 'vitest'
import { timeOfErasure } from '../../../packages/client/src/watch/partition-history.ts'
import { interceptedDial } from '../../support/intercept.ts'
import { createWorld } from '../../support/world.ts'

test('the search for an earlier erasure takes fewer requests than the partition has records', async () => {
  const world = await createWorld({ nodes: 3 })
  onTestFinished(() => world.close())
  const kv = world.log.kv('orders', { partition: 'north' })
  for (let i = 0; i < 20; i++) await kv.put('a', i)
  let requests = 0
  const dial = interceptedDial(({ method }, send) => ((requests += Number(method === 'readLeaves')), send()))
  const log = await world.connect({ identity: world.identity, dial })
  expect(await timeOfErasure(Cipherlog.contextOf(log), kv, undefined)).toBeUndefined()
  expect(requests).toBeGreaterThanOrEqual(3)
  expect(requests).toBeLessThan(20)
})
