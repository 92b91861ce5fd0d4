/** Opens exponential ElGamal: M = c2 − sk·c1 = m·G, from which a search finds m. */
import { babyjubjub } from '@noble/curves/misc.js'
import { CipherlogError } from '@cipherlog/core'
import { decodeElgamalCiphertext } from '../evaluate/elgamal/index.ts'
import { elgamalSecretScalar, secretMultiple } from './elgamal.ts'

const { Point } = babyjubjub

/** Largest range that is searched. */
const rangeMax = 2n ** 64n

/**
 * Finds the sum in a ciphertext, from `from` to `max`. A range of 2^40 takes at most half a second of processor time. One
 * of 2^54, which four million of the largest amounts could fill, takes 2 s on average. In a larger one the time grows
 * with the range (docs/reference/performance.md "Opening a sum").
 * @param input.secretKey - 32 bytes.
 * @param input.ciphertext - 128 bytes: a cell that was verified against a cosigned checkpoint, never one that a server
 *   merely returned.
 * @param input.from - lower bound of the sum, also below 0; default 0.
 * @param input.max - upper bound, at most `from` + 2^64.
 * @param input.near - where the sum probably is. If the range is above 2^54, a sum near it is found in 4 s nevertheless.
 *   Default `from`.
 * @param input.onProgress - called regularly with the chance that the sum would have been found by now, 0 to 1. An error
 *   that it throws ends the search.
 * @throws {@link CipherlogError} `ERR_OPEN_OUT_OF_RANGE` if no amount of the range fits, after 24 times the average time if
 *   the range is above 2^40; {@link DecodeError} on a malformed ciphertext; RangeError on bad bounds or a malformed key.
 */
export async function openElgamal(input: {
  readonly secretKey: Uint8Array
  readonly ciphertext: Uint8Array
  readonly from?: bigint
  readonly max: bigint
  readonly near?: bigint
  readonly onProgress?: (fraction: number) => void
}): Promise<bigint> {
  const { from = 0n, max, near = from } = input
  if (max < from || max - from > rangeMax) throw new RangeError('max must be at least from, and at most 2^64 above it')
  if (near < from || near > max) throw new RangeError('near must be between from and max')
  const sk = elgamalSecretScalar(input.secretKey)
  const { c1, c2 } = decodeElgamalCiphertext(input.ciphertext, { allowIdentity: true })
  const message = Point.fromAffine(c2).subtract(secretMultiple(Point.fromAffine(c1), sk))

  // A web page that opens no sum should not load the search.
  const { findSum } = await import('./find-sum.ts')
  const amount = await findSum(message, { from, max, near }, input.onProgress)
  if (amount !== undefined) return amount
  throw new CipherlogError(
    'ERR_OPEN_OUT_OF_RANGE',
    'No amount between the given bounds fits; raise the maximum, or check that this is the key of the slice.',
  )
}
