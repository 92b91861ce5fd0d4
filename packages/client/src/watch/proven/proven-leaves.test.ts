import { systemClock } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { testWorld } from '../../fixtures/test-world.fixture.ts'

test('a read with an end passes 300 unwanted leaves with few proofs', async () => {
  const { testLog, connect } = await testWorld()
  // While time stands still, the reader proves nothing for the sake of its progress.
  await using log = await connect({
    clock: { now: () => testLog.clock.now(), monotonic: () => 0, after: systemClock.after },
  })
  for (let i = 0; i < 300; i++) await log.kv('orders').put('other', i)
  const { position } = await log.log('audit').append('wanted')
  const until = (testLog.clock.time += 1000)
  await (await log.log('audit').append('too late')).receipt({ published: true })
  testLog.calls.length = 0
  const entries = await Array.fromAsync(log.watch({ namespace: 'audit', until }))
  expect(entries.filter(({ op }) => op === 'append').map((entry) => entry.position)).toEqual([position])
  const proofs = testLog.calls.filter(({ method }) => method === 'receipt').length
  expect(proofs).toBeGreaterThan(0)
  expect(proofs).toBeLessThan(20)
})
