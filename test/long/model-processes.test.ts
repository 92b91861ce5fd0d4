/** The model test with real processes, for one seed. `npm run test:model -- --real` plays more. */
import { expect, test } from 'vitest'
import { report, runJob } from '../model/runner.ts'

const seed = 2

test(`seed ${seed} of the model test passes with real processes`, async () => {
  for await (const result of runJob({ runs: [seed], real: true })) {
    expect(result.failures, report(result, true)).toEqual([])
  }
}, 900_000)
