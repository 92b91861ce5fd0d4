import { silentLogger } from '@cipherlog/core'
import { expect, it } from 'vitest'
import { createMetrics } from './metrics.ts'
import { leadershipObserver } from './observers.ts'

it('counts a returning leader as etcd does, and counts changes to a different leader separately', async () => {
  const metrics = createMetrics()
  const observe = leadershipObserver(metrics, silentLogger as never)
  const seen: (string | undefined)[] = [undefined, 'a', 'a', undefined, 'a', 'b', undefined, undefined, 'a']
  seen.forEach((leaderId, term) => observe({ role: 'follower', leaderId, term }))
  const text = await metrics.registry.metrics()
  expect(text).toContain('cipherlog_leaders_seen_total 4\n')
  expect(text).toContain('cipherlog_leader_changes_seen_total 3\n')
  expect(text).toContain('cipherlog_has_leader 1\n')
})
