/** Compares the walks with baby steps. */
import * as fc from 'fast-check'
import { seed } from '@cipherlog/testkit/seed'
import { beforeAll, describe, expect, test } from 'vitest'
import { findByBabySteps } from '../find-sum.ts'
import { timesG } from '../montgomery-form.ts'
import { SumWalks, type SumRange } from '../sum-walks.ts'

const patient = { timeout: 300_000 }

let walks: SumWalks
beforeAll(async () => {
  walks = await SumWalks.create()
})

const find = (sum: bigint, range: SumRange) =>
  walks.find(timesG(sum), range, (near) => findByBabySteps(timesG(sum), near))

describe('SumWalks', patient, () => {
  test('finds the same sums as the baby-step search, in a range that both can cover', async () => {
    const range = { from: -(2n ** 37n), max: 2n ** 37n }
    const [sum = 0n] = await fc.sample(fc.bigInt({ min: range.from, max: range.max }), { seed, numRuns: 1 })
    expect(await find(sum, range), `CIPHERLOG_SEED=${seed}`).toBe(await findByBabySteps(timesG(sum), range))
  })
})
