/** The model test with real processes, for a few seeds. `npm run test:model -- --real` plays more. */
import { expect, test } from 'vitest'
import { report, runJob } from '../model/runner.ts'

test.each([1, 2])(
  'seed %i of the model test holds with real processes',
  async (seed) => {
    for await (const result of runJob({ runs: [seed], real: true })) {
      expect(result.failures, report(result, true)).toEqual([])
    }
  },
  900_000,
)
