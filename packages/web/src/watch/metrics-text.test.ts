import { expect, test } from 'vitest'
import { countOf, histograms, labelOf, parseMetrics, quantile, since } from './metrics-text.ts'

const text = `# HELP cipherlog_stage_duration_seconds Time that commands spend before a stage.
# TYPE cipherlog_stage_duration_seconds histogram
cipherlog_stage_duration_seconds_bucket{le="0.001",stage="applied"} 2
cipherlog_stage_duration_seconds_bucket{le="0.002",stage="applied"} 10
cipherlog_stage_duration_seconds_bucket{le="+Inf",stage="applied"} 10
cipherlog_stage_duration_seconds_sum{stage="applied"} 0.014
cipherlog_other 5
cipherlog_tree_size 12
`

test('reads the wanted series with their labels', () => {
  const samples = parseMetrics(text, new Set(['cipherlog_tree_size', 'cipherlog_stage_duration_seconds_bucket']))
  expect([...samples.keys()].toSorted()).toEqual(['cipherlog_stage_duration_seconds_bucket', 'cipherlog_tree_size'])
  expect(samples.get('cipherlog_tree_size')!.get('')).toBe(12)
  const applied = histograms(samples, 'cipherlog_stage_duration_seconds', 'stage').get('applied')!
  expect([...applied]).toEqual([
    [0.001, 2],
    [0.002, 10],
    [Infinity, 10],
  ])
})

test('labelOf() ignores a label whose name only ends with the requested name', () => {
  expect(labelOf('subcode="a",code="b"', 'code')).toBe('b')
  expect(labelOf('subcode="a"', 'code')).toBeUndefined()
})

test('a quantile is interpolated within its bucket, and not beyond the last bound', () => {
  const buckets = new Map([
    [1, 2],
    [2, 10],
    [Infinity, 20],
  ])
  expect(quantile(buckets, 0.05)).toBe(0.5)
  expect(quantile(buckets, 0.3)).toBe(1.5)
  expect(quantile(buckets, 0.9)).toBe(2)
  expect(quantile(new Map([[Infinity, 0]]), 0.5)).toBeUndefined()
})

test('the counters of a restarted node count from 0', () => {
  const [old, young] = [new Map([[1, 50]]), new Map([[1, 3]])]
  expect(countOf(since(old, young))).toBe(3)
  expect(countOf(since(young, old))).toBe(47)
})
