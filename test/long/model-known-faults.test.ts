/** The model test on virtual time, with the scenario of each fault that it has found. */
import { expect, test } from 'vitest'
import { knownFaults } from '../model/known-faults.ts'
import { report, runJob } from '../model/runner.ts'

test('no scenario of a known fault fails', async () => {
  const reports: string[] = []
  for await (const result of runJob({ runs: Object.values(knownFaults) })) {
    if (result.failures.length > 0) reports.push(report(result))
  }
  expect(reports.join('\n\n')).toBe('')
}, 900_000)
