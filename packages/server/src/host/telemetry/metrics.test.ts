import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { createMetrics } from './metrics.ts'

describe('createMetrics()', () => {
  it('prints every series with its labels in the Prometheus text format', async () => {
    const metrics = createMetrics()
    metrics.hasLeader.set(1)
    metrics.proposalsRejected.inc({ verdict: 'proof' })
    metrics.walAppendDuration.observe(0.0003)
    const text = await metrics.registry.metrics()
    expect(text).toContain('cipherlog_has_leader 1\n')
    expect(text).toContain('cipherlog_proposals_rejected_total{verdict="proof"} 1\n')
    expect(text).toContain('cipherlog_wal_append_duration_seconds_bucket{le="0.0004"} 1\n')
    expect(text).not.toContain('process_cpu')
  })

  it('creates a series for each refusal and rejection reason before it first occurs', async () => {
    const text = await createMetrics().registry.metrics()
    expect(text).toContain('cipherlog_proposals_rejected_total{verdict="proof"} 0\n')
    const sources = join(import.meta.dirname, '../../../..')
    const files = ['server/src/pipeline/propose', 'server/src/host', 'machine/src'].flatMap((folder) =>
      readdirSync(join(sources, folder), { recursive: true, encoding: 'utf8' }).map((name) =>
        join(sources, folder, name),
      ),
    )
    const code = files.filter((name) => /(?<!\.test|fixture)\.ts$/.test(name)).map((name) => readFileSync(name, 'utf8'))
    const codes = new Set(Array.from(code.join('').matchAll(/RefusedError\(\s*'(ERR_\w+)'/g), ([, found]) => found!))
    // Operators' proposals, and those that nodes make themselves.
    const others = /^ERR_(GROUP_(CHECKPOINT|ORDER|WORD)|QUARANTINE_\w+|REGISTRY_CIRCUIT|RULES_UNSUPPORTED)$/
    const missing = [...codes].filter(
      (found) => !others.test(found) && !text.includes(`refused_total{code="${found}"} 0`),
    )
    expect(codes.size).toBeGreaterThan(15)
    expect(missing).toEqual([])
  })

  it('keeps the metrics of several nodes in one process separate', async () => {
    const [a, b] = [createMetrics(), createMetrics()]
    a.treeSize.set(7)
    expect(await b.registry.getSingleMetricAsString('cipherlog_tree_size')).toContain('cipherlog_tree_size 0')
  })
})
