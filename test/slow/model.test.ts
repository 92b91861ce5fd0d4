/** The model test on virtual time: the scenarios of known faults, and some seeds. `npm run test:model` plays more. */
import { expect, test } from 'vitest'
import { knownFaults } from '../model/known-faults.ts'
import { report, runJob } from '../model/runner.ts'
import { type Scenario } from '../model/scenario.ts'

const runMsMax = 900_000

async function expectAllHold(runs: readonly (number | Scenario)[]): Promise<void> {
  const reports: string[] = []
  for await (const result of runJob({ runs })) if (result.failures.length > 0) reports.push(report(result))
  expect(reports.join('\n\n')).toBe('')
}

test('no scenario of a known fault fails', () => expectAllHold(Object.values(knownFaults)), runMsMax)

test('the first 10 seeds hold', () => expectAllHold(Array.from({ length: 10 }, (_, i) => i + 1)), runMsMax)
