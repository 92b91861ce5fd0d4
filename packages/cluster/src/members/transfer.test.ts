import { expect, test, vi } from 'vitest'
import type { ClusterStatus } from './admin.ts'
import { transfer } from './transfer.ts'

test('transfer() does nothing if the target is already the leader', async () => {
  const status = () => Promise.resolve({ role: 'leader', peerId: 'a' } as ClusterStatus)
  const transferLeadership = vi.fn((to = 'b') => Promise.resolve(to))
  expect(await transfer({ status, transferLeadership }, 'a')).toEqual({ leaderId: 'a', before: true })
  expect(transferLeadership).not.toHaveBeenCalled()
  expect(await transfer({ status, transferLeadership }, undefined)).toEqual({ leaderId: 'b', before: false })
})
