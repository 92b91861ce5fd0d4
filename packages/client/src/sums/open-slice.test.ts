import { babyjubjub } from '@noble/curves/misc.js'
import { errorCode, systemRandom } from '@cipherlog/core'
import { decodeElgamalCiphertext, encodeElgamalCiphertext } from '@cipherlog/crypto/evaluate/elgamal'
import { encryptElgamal, generateElgamalKey } from '@cipherlog/crypto/seal'
import { byForm } from '@cipherlog/testkit/long-form'
import { expect, test } from 'vitest'
import { openSlice } from './open-slice.ts'

const { Point } = babyjubjub
const { secretKey, publicKey } = generateElgamalKey(systemRandom)

/** A slice with this sum, of so many contributions. */
function sliceOf(sum: bigint, count: number, bound = 0) {
  const zero = encryptElgamal({ publicKey, amount: 0n, random: systemRandom }).ciphertext
  const { c1, c2 } = decodeElgamalCiphertext(zero, { allowIdentity: false })
  const size = Point.BASE.multiplyUnsafe(sum < 0n ? -sum : sum)
  const point = Point.fromAffine(c2).add(sum < 0n ? size.negate() : size)
  const chain = new Uint8Array(32)
  return { keyEpoch: 1, count, bound, chain, sum: encodeElgamalCiphertext({ c1, c2: point.toAffine() }) }
}

/** A large sum takes seconds of processor time. */
const patient = { timeout: 300_000 }

type Case = [string, bigint, number, number, bigint]
const far: Case = ['one far from the last sum', -7_000_000_000_001n, 2 ** 21, 2 ** 20, 1_000n]

test.each<Case>([
  ['the largest that one contribution can have', 2n ** 32n - 1n, 1, 0, 0n],
  ['the least that three can have', -3n * 2n ** 31n, 3, 3, 0n],
  ['one near the last sum', 9_007_199_254_740_993n, 2 ** 22, 0, 9_007_199_254_000_000n],
  ['an older one, a little below the last sum', 5_000_000_000_000n, 2 ** 12, 0, 5_000_000_100_000n],
  ...byForm([], [far]),
])('openSlice() opens %s', patient, async (_which, sum, count, bound, near) => {
  expect(await openSlice(sliceOf(sum, count, bound), { secretKey, bits: 32, near })).toBe(sum)
})

test.each([
  ['above', 2n ** 32n, 1, 0],
  ['below', -(2n ** 31n) - 1n, 5, 1],
])('openSlice() refuses a sum %s what its contributions could have', async (_where, sum, count, bound) => {
  const opening = openSlice(sliceOf(sum, count, bound), { secretKey, bits: 32, near: 0n })
  expect(await opening.catch(errorCode)).toBe('ERR_OPEN_OUT_OF_RANGE')
})
