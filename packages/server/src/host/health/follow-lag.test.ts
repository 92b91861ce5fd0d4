import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Registry } from 'prom-client'
import { expect, onTestFinished, test } from 'vitest'
import { FollowLag } from './follow-lag.ts'

test('the lag grows when the reports stop, also over a restart, and becomes a finding', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-lag-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const lag = await FollowLag.open(join(folder, 'followed'))
  expect([lag.problems(1e9), lag.isCurrent(1e9)]).toEqual([[], false])
  await lag.record(2_000, 1e9)
  await lag.record(900_000, 1e9)
  expect([lag.problems(1e9), lag.lagMs(1e9)]).toEqual([[], 2_000])
  const restarted = await FollowLag.open(join(folder, 'followed'))
  const registry = new Registry()
  restarted.observe(registry, () => 1e9 + 400_000)
  expect(await registry.metrics()).toContain('cipherlog_backup_lag_seconds 402')
  expect(restarted.problems(1e9 + 400_000)).toMatchObject([{ code: 'backup-behind' }])
})
