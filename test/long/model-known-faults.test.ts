/** The model test on virtual time, with the scenario of each fault that it has found. */
import { expect, test } from 'vitest'
import { faultsOfTrust, knownFaults } from '../model/known-faults.ts'
import { faultsOfRecovery } from '../model/recovery/known-faults.ts'
import { report, runJob } from '../model/runner.ts'
import type { Scenario } from '../model/scenario.ts'

const runMsMax = 900_000

async function expectAllHold(...runs: Scenario[]): Promise<void> {
  const reports: string[] = []
  for await (const result of runJob({ runs })) if (result.failures.length > 0) reports.push(report(result))
  expect(reports.join('\n\n')).toBe('')
}

test('no scenario of a known fault fails', () => expectAllHold(...Object.values(knownFaults)), runMsMax)

test('a writer learns no field through an index', () => expectAllHold(faultsOfTrust.definitions), runMsMax)

test('the wraps of one replica hide no record', () => expectAllHold(faultsOfTrust.wraps), runMsMax)

test('a client opens nothing new after it has lost its grant', () => expectAllHold(faultsOfTrust.grants), runMsMax)

for (const [claim, history] of Object.entries(faultsOfRecovery)) test(claim, () => expectAllHold(history), runMsMax)
