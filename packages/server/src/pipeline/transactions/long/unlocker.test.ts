/** Locks that last through a change of cosigners. */
import { useScheduler } from '@cipherlog/testkit/scheduled'
import { expect, test } from 'vitest'
import { lockDuring } from '../unlocker.fixture.ts'

useScheduler()

test('a leaf carries the policy chain if the cosigners have changed under a lock', async () => {
  const { leaf } = await lockDuring(({ cluster }) => [cluster.cosignerSet(cluster.replicas)])
  expect(leaf.policyChain).toBeDefined()
})
