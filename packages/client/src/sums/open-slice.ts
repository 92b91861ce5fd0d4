/**
 * Opens one slice of a counter by search. The search begins around the last opened sum, and the contributions bound it:
 * each is proven to be in a range.
 */
import { CipherlogError } from '@cipherlog/core'
import { openElgamal } from '@cipherlog/crypto/seal'
import type { StoredSlice } from '@cipherlog/format'

/** Ranges that are searched in turn. Small sums are found in milliseconds, any other up to 2^54 in a few seconds. */
const searchBits = [24n, 36n, 64n]

export interface SliceSearch {
  readonly secretKey: Uint8Array
  /** Range of the circuit: an added amount is below 2^bits. */
  readonly bits: number
  /** The sum when it was opened last. */
  readonly near: bigint
  /** Called with the chance that the sum would have been found by now in the present range, 0 to 1. */
  readonly onProgress?: ((fraction: number) => void) | undefined
}

/** @throws CipherlogError `ERR_OPEN_OUT_OF_RANGE` if no sum that the contributions could have fits. */
export async function openSlice(
  { keyEpoch, count, bound, sum }: Omit<StoredSlice, 'chain'>,
  search: SliceSearch,
): Promise<bigint> {
  const { secretKey, near, onProgress } = search
  const [least, most] = boundsOf({ count, adjustments: bound, bits: search.bits })
  const start = smaller(larger(near, least), most)
  for (const bits of searchBits) {
    const width = 2n ** bits
    // Also below the last sum: this slice may be an older one, read at the same time.
    const from = larger(least, start - width / 2n)
    const max = smaller(most, from + width - 1n)
    try {
      const range = { from, max, near: start }
      return await openElgamal({ secretKey, ciphertext: sum, ...range, ...(onProgress && { onProgress }) })
    } catch (error) {
      if (!(error instanceof CipherlogError) || error.code !== 'ERR_OPEN_OUT_OF_RANGE') throw error
      if (from === least && max === most) break
    }
  }
  throw new CipherlogError(
    'ERR_OPEN_OUT_OF_RANGE',
    `The slice of epoch ${keyEpoch} decrypts to a sum outside the range of its contributions; the keyring has the wrong key for it.`,
    { details: { keyEpoch, count } },
  )
}

/** The least and the largest sum of `count` contributions, some of which may be negative. */
function boundsOf(of: { count: number; adjustments: number; bits: number }): [least: bigint, most: bigint] {
  const [count, adjustments, half] = [BigInt(of.count), BigInt(of.adjustments), 2n ** BigInt(of.bits - 1)]
  return [-adjustments * half, (count - adjustments) * (2n * half - 1n) + adjustments * (half - 1n)]
}

const larger = (a: bigint, b: bigint): bigint => (a > b ? a : b)
const smaller = (a: bigint, b: bigint): bigint => (a < b ? a : b)

/** The range that a circuit proves. */
export function rangeBits(circuit: string | undefined): 16 | 32 {
  if (circuit === 'range-16' || circuit === 'sealed-amount-16') return 16
  if (circuit === 'range-32' || circuit === 'sealed-amount-32') return 32
  throw new CipherlogError(
    'ERR_CIRCUIT_UNKNOWN',
    `This software cannot prove ${circuit}; install a version that knows the circuit.`,
  )
}
