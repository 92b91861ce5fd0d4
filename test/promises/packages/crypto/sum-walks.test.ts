import { byForm } from '@cipherlog/testkit/long-form'
import { beforeAll, describe, expect, test } from 'vitest'
import { findByBabySteps } from '../../../../packages/crypto/src/seal/find-sum.ts'
import { timesG } from '../../../../packages/crypto/src/seal/montgomery-form.ts'
import * as table from '../../../../packages/crypto/src/seal/sum-table.ts'
import { reach, SumWalks, type SumRange } from '../../../../packages/crypto/src/seal/sum-walks.ts'

const patient = { timeout: 300_000 }

let walks: SumWalks
beforeAll(async () => {
  walks = await SumWalks.create()
})

const find = (sum: bigint, range: SumRange) =>
  walks.find(timesG(sum), range, (near) => findByBabySteps(timesG(sum), near))

/** Some walks take ten seconds. */

describe('SumWalks', patient, () => {
  test('an error in onProgress ends only its own search', async () => {
    const stopped = walks.find(
      timesG(5n),
      { from: 0n, max: reach },
      () => Promise.resolve(undefined),
      () => {
        throw new Error('enough')
      },
    )
    await expect(stopped).rejects.toThrow('enough')
  })

  const sums: readonly (readonly [sum: bigint, range: SumRange])[] = [
    [0n, { from: -reach, max: reach }],
    [reach + 1n, { from: 0n, max: 2n * reach }],
  ]
  const longSums: typeof sums = [
    [-reach, { from: -reach, max: reach }],
    [2n * reach, { from: 0n, max: 2n * reach }],
    // Many times the reach: the sum is near the place that is named.
    [2n ** 62n + 12_345n, { from: -(2n ** 63n), max: 2n ** 63n, near: 2n ** 62n }],
  ]
  test.each(byForm(sums, [...sums, ...longSums]))('finds %i', async (sum, range) => {
    expect(await find(sum, range)).toBe(sum)
  })

  test('gives up on a point whose sum is outside the range', async () => {
    // As if the table were better, so that it does not take half a minute.
    const impatient = await SumWalks.create({ entries: table.entries, covered: 100 * table.covered })
    const fractions: number[] = []
    const [stranger, range] = [timesG(-(2n ** 200n)), { from: 0n, max: 2n * reach }]
    const findNear = (near: SumRange) => findByBabySteps(stranger, near)
    expect(await impatient.find(stranger, range, findNear, (fraction) => fractions.push(fraction))).toBeUndefined()
    expect(fractions.at(-1)).toBeCloseTo(1)
  })
})
