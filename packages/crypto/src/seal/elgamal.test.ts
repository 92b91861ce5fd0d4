import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { babyjubjub } from '@noble/curves/misc.js'
import { bigintToBytes, errorCode, type Random, systemRandom } from '@cipherlog/core'
import { byForm } from '@cipherlog/testkit/long-form'
import * as fc from 'fast-check'
import { seed } from '@cipherlog/testkit/seed'
import { describe, expect, test } from 'vitest'
import {
  addElgamal,
  babyJubjubOrder,
  checkElgamalPublicKey,
  decodeElgamalCiphertext,
  elgamalIdentity,
  encodeElgamalCiphertext,
  verifyElgamalPop,
} from '../evaluate/elgamal/index.ts'
import { source as babySteps } from './find-sum-program.ts'
import { elgamalPop, encryptElgamal, generateElgamalKey, openElgamal } from './index.ts'
import { source as pointSums } from '../zk/point-sums-program.ts'
import { source as walks } from './sum-walks-program.ts'

const random = systemRandom
const { secretKey, publicKey } = generateElgamalKey(random)
const encrypt = (amount: bigint) => encryptElgamal({ publicKey, amount, random }).ciphertext
const codeOf = (opening: Promise<unknown>) => opening.then(() => undefined, errorCode)

describe('generateElgamalKey()', () => {
  test('gives a canonical scalar and its checked public key', () => {
    expect(secretKey).toHaveLength(32)
    const scalar = BigInt('0x' + Buffer.from(secretKey).toString('hex'))
    expect(scalar < babyJubjubOrder).toBe(true)
    expect(checkElgamalPublicKey(publicKey)).toEqual(babyjubjub.Point.BASE.multiply(scalar).toAffine())
  })

  test('draws again on 0 and L instead of reducing, so scalars are uniform', () => {
    const outputs = [0n, babyJubjubOrder, 5n].map((value) => bigintToBytes(value, 32))
    const scripted: Random = { bytes: () => outputs.shift()! }
    expect(generateElgamalKey(scripted).secretKey).toEqual(bigintToBytes(5n, 32))
    expect(outputs).toHaveLength(0)
  })
})

describe('encryptElgamal()', () => {
  test('returns an r with c1 = r·G and 1 ≤ r < 2^250', () => {
    const { ciphertext, randomness } = encryptElgamal({ publicKey, amount: 7n, random })
    const c1 = babyjubjub.Point.BASE.multiply(randomness).toAffine()
    expect(ciphertext.subarray(0, 32)).toEqual(bigintToBytes(c1.x, 32))
    expect(randomness >= 1n && randomness < 2n ** 250n).toBe(true)
  })

  test('refuses amounts outside 0 to 2^32 − 1 and a bad public key', () => {
    for (const amount of [-1n, 2n ** 32n])
      expect(() => encryptElgamal({ publicKey, amount, random })).toThrow(RangeError)
    expect(() => encryptElgamal({ publicKey: new Uint8Array(64), amount: 1n, random })).toThrow('not on Baby Jubjub')
  })
})

describe('openElgamal()', () => {
  test.each([0n, 1n, 1023n, 1024n, 65_535n, 65_536n, 1_000_000n])('opens %i', async (amount) => {
    expect(await openElgamal({ secretKey, ciphertext: encrypt(amount), max: 1_000_000n })).toBe(amount)
  })

  test('a sum opens to the sum of its amounts, and the fresh cell to 0', async () => {
    let cell = elgamalIdentity
    expect(await openElgamal({ secretKey, ciphertext: cell, max: 10n })).toBe(0n)
    for (const amount of [1999n, 0n, 77n, 4_000_000_000n]) cell = addElgamal(cell, encrypt(amount))
    expect(await openElgamal({ secretKey, ciphertext: cell, from: 3_999_999_999n, max: 4_100_000_000n })).toBe(
      4_000_002_076n,
    )
  })

  test('searches upward from a lower bound, both bounds included', async () => {
    const ciphertext = encrypt(50_000n)
    expect(await openElgamal({ secretKey, ciphertext, from: 50_000n, max: 50_000n })).toBe(50_000n)
    expect(await codeOf(openElgamal({ secretKey, ciphertext, from: 50_001n, max: 60_000n }))).toBe(
      'ERR_OPEN_OUT_OF_RANGE',
    )
    expect(await codeOf(openElgamal({ secretKey, ciphertext, max: 49_999n }))).toBe('ERR_OPEN_OUT_OF_RANGE')
  })

  /** The encryption of any sum, as many contributions could make it. */
  const encryptSum = (sum: bigint) => {
    const negated = babyjubjub.Point.BASE.multiplyUnsafe(sum < 0n ? -sum : sum)
    const { c1, c2 } = decodeElgamalCiphertext(encrypt(0n), { allowIdentity: false })
    const point = babyjubjub.Point.fromAffine(c2).add(sum < 0n ? negated.negate() : negated)
    return encodeElgamalCiphertext({ c1, c2: point.toAffine() })
  }

  // The table has 8,194 points for this range, steps are 16,389 apart, and a window has 4,097 steps.
  test.each([
    0n,
    1n,
    8193n,
    8194n,
    8195n,
    16_388n,
    16_389n,
    2048n * 16_389n,
    2048n * 16_389n + 8194n,
    4097n * 16_389n - 1n,
    4097n * 16_389n,
    4097n * 16_389n + 8194n,
    2n ** 27n - 1n,
  ])('finds a sum %i above its lower bound, wherever it lies in a window', async (above) => {
    for (const from of [0n, -1_000_000_007n]) {
      const ciphertext = encryptSum(from + above)
      expect(await openElgamal({ secretKey, ciphertext, from, max: from + 2n ** 27n - 1n })).toBe(from + above)
    }
  })

  test('finds large and negative sums in ranges of all sizes', async () => {
    const sums = await fc.sample(fc.bigInt({ min: -(2n ** 37n), max: 2n ** 37n }), { seed, numRuns: byForm(2, 10) })
    for (const sum of sums) {
      const opened = openElgamal({ secretKey, ciphertext: encryptSum(sum), from: -(2n ** 37n), max: 2n ** 37n })
      expect(await opened, `CIPHERLOG_SEED=${seed}`).toBe(sum)
    }
    const [from, sum] = [10n ** 15n, 10n ** 15n + 987_654_321_012n]
    expect(await openElgamal({ secretKey, ciphertext: encryptSum(sum), from, max: from + 2n ** 40n })).toBe(sum)
  })

  test('concurrent searches do not affect each other', async () => {
    const sums = [3n, 70_000_000_000n, 12_345n, -5n]
    const open = (sum: bigint) =>
      openElgamal({ secretKey, ciphertext: encryptSum(sum), from: -10n, max: sum < 2n ** 32n ? 20_000n : 2n ** 37n })
    expect(await Promise.all(sums.map(open))).toEqual(sums)
  })

  test.each([
    ['find-sum', babySteps, []],
    ['sum-walks', walks, ['jubjub-field.h']],
    ['point-sums', pointSums, ['jubjub-field.h']],
  ])('the program %s was built from the current source', (name, source, headers) => {
    const read = (file: string) => readFileSync(new URL(`../../native/${file}`, import.meta.url))
    const file = Buffer.concat([`${name}.c`, ...headers].map(read))
    // On failure: npm run native.
    expect(source).toBe(createHash('sha256').update(file).digest('hex'))
  })

  test('a wrong key does not open a sum', async () => {
    const stranger = generateElgamalKey(random)
    const opening = openElgamal({ secretKey: stranger.secretKey, ciphertext: encrypt(5n), max: 5000n })
    expect(await codeOf(opening)).toBe('ERR_OPEN_OUT_OF_RANGE')
  })

  test('reports progress up to 1 and yields to the event loop', async () => {
    const fractions: number[] = []
    let turns = 0
    const timer = setInterval(() => turns++, 1)
    await codeOf(
      openElgamal({
        secretKey,
        ciphertext: encrypt(2n ** 31n),
        max: 2n ** 31n - 1n,
        onProgress: (f) => fractions.push(f),
      }),
    )
    clearInterval(timer)
    expect(fractions.at(-1)).toBe(1)
    expect(turns).toBeGreaterThan(0)
  })

  test('rejects invalid bounds and keys', async () => {
    const ciphertext = encrypt(1n)
    await expect(openElgamal({ secretKey, ciphertext, from: 5n, max: 4n })).rejects.toThrow(RangeError)
    await expect(openElgamal({ secretKey, ciphertext, max: 2n ** 64n + 1n })).rejects.toThrow(RangeError)
    await expect(openElgamal({ secretKey, ciphertext, max: 4n, near: 5n })).rejects.toThrow(RangeError)
    await expect(openElgamal({ secretKey: new Uint8Array(32), ciphertext, max: 4n })).rejects.toThrow(RangeError)
    expect(await codeOf(openElgamal({ secretKey, ciphertext: new Uint8Array(128), max: 4n }))).toBe('ERR_ELGAMAL_CURVE')
  })
})

test('elgamalPop() passes verifyElgamalPop() only for its own key version', () => {
  const version = { cluster: new Uint8Array(32).fill(1), keyset: new Uint8Array(16).fill(2), keyEpoch: 1 }
  const pop = elgamalPop({ secretKey, ...version, random })
  expect(pop).toHaveLength(96)
  expect(verifyElgamalPop({ ...version, publicKey }, pop)).toBe(true)
  expect(verifyElgamalPop({ ...version, keyEpoch: 2, publicKey }, pop)).toBe(false)
  const stranger = generateElgamalKey(random)
  expect(verifyElgamalPop({ ...version, publicKey: stranger.publicKey }, pop)).toBe(false)
})
