/**
 * Jump hash: Lamping and Veach, "A Fast, Minimal Memory, Consistent Hash Algorithm" (arXiv:1406.2294). It numbers the
 * nodes, so few keys move only if nodes are added and removed at the end.
 */
import type { Choice, ChosenNode } from './chooser.ts'
import { fnv1a64, splitMix64 } from './hash.ts'

/**
 * The bucket of a key, by the function that the paper prints.
 * @param key - 64 bits, unsigned
 * @param buckets - at least 1
 * @returns from 0 to `buckets - 1`
 */
export function jumpBucket(key: bigint, buckets: number): number {
  if (!Number.isSafeInteger(buckets) || buckets < 1)
    throw new RangeError(`${buckets} is not a valid number of buckets.`)
  let state = key
  let bucket = 0
  for (let next = 0; next < buckets;) {
    bucket = next
    state = BigInt.asUintN(64, state * 2862933555777941757n + 1n)
    next = Math.floor((bucket + 1) * (2 ** 31 / (Number(state >> 33n) + 1)))
  }
  return bucket
}

/** The most even choice, and it needs no memory per node. Give nodes their `since`, and remove the newest first. */
export const jumpHash: Choice = (nodes) => {
  const numbered = nodes.toSorted((a, b) => sinceOf(a) - sinceOf(b))
  return function* (key) {
    const hash = fnv1a64(key)
    const left = new Set(numbered)
    // SplitMix64 reaches every 64-bit number, so every node is eventually drawn.
    for (let i = 0; left.size > 0; i++) {
      const node = numbered[jumpBucket(splitMix64(hash, i), numbered.length)]!
      if (left.delete(node)) yield node
    }
  }
}

const sinceOf = ({ since = 0 }: ChosenNode): number => since
