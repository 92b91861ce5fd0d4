/** Alert rules and dashboard ask for series that a node has. */
import { readFile } from 'node:fs/promises'
import { get } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { startTestCluster, type TestCluster } from '@cipherlog/testkit/cluster'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { dashboardFile, dashboardText } from '../../scripts/grafana-dashboard.ts'

const deploy = join(import.meta.dirname, '../../deploy')

let cluster: TestCluster
beforeAll(async () => {
  cluster = await startTestCluster({ nodes: 2 })
})
afterAll(() => cluster?.stop())

test.each(['prometheus-alerts.yaml', 'grafana-dashboard.json'])('every series in %s is in /metrics', async (name) => {
  const named = new Set((await readFile(join(deploy, name), 'utf8')).match(/\bcipherlog_\w+/g))
  expect(named.size).toBeGreaterThan(5)
  const url = new URL('/metrics', cluster.endpoints[0])
  const metrics = await new Promise<string>((resolve, reject) => {
    get(url, { rejectUnauthorized: false }, (response) => resolve(text(response))).on('error', reject)
  })
  // One that has no value yet is named by its help text.
  const there = new Set([...metrics.matchAll(/^# HELP (\w+)/gm)].map(([, series]) => series))
  const isThere = (series: string) => there.has(series) || there.has(series.replace(/_(bucket|sum|count)$/, ''))
  expect([...named].filter((series) => !isThere(series))).toEqual([])
})

test('the dashboard file matches the output of its script', async () => {
  expect(await readFile(dashboardFile, 'utf8'), 'run node scripts/grafana-dashboard.ts').toBe(dashboardText())
})
