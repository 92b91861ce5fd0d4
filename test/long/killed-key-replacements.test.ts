/** `clients replace --stolen` is killed all along its way, with groups and indexes, and is run again. The model judges the outcome. */
import { seed } from '@cipherlog/testkit/seed'
import { expect, test } from 'vitest'
import { finalChecks } from '../model/final-checks.ts'
import { effectsMax } from '../model/operations/thefts.ts'
import { report, runJob } from '../model/runner.ts'
import type { Scenario } from '../model/scenario.ts'

/** Most effects are reads, which change nothing. `CIPHERLOG_SEED` chooses the first point, so other nights try the others. */
const stride = 10
const first = 1 + (seed % stride)
const theftsPerRun = 6

test(`a replacement that is killed after any of the effects ${first}, ${first + stride}, … shuts the thief out`, async () => {
  const runs = Array.from({ length: Math.ceil(effectsMax / stride / theftsPerRun) }, (_, run): Scenario => ({
    nodes: 1,
    steps: [
      { op: 'put', by: 'admin', namespace: 'people', name: 'ada' },
      { op: 'split', at: 'people', group: 0 },
      ...Array.from({ length: theftsPerRun }, (_, i) => ({
        op: 'theft',
        killedAfter: first + (run * theftsPerRun + i) * stride,
      })),
    ],
  }))
  const without = Object.keys(finalChecks).filter((name) => name !== 'theft')
  const reports: string[] = []
  for await (const result of runJob({ runs, without })) reports.push(result.failures.length > 0 ? report(result) : '')
  expect(reports).toEqual(runs.map(() => ''))
}, 1_800_000)
