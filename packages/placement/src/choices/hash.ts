/**
 * The hash behind every choice: FNV-1a (64 bits, over UTF-8), then the steps of SplitMix64. Any language can repeat it, so
 * programs in several languages choose the same nodes. It does not defend against keys that are chosen to collide on one
 * node.
 */
import { utf8 } from '@cipherlog/core'

const uint64 = (value: bigint): bigint => BigInt.asUintN(64, value)

/** FNV-1a with its published offset and prime for 64 bits. */
export function fnv1a64(text: string): bigint {
  let hash = 0xcbf29ce484222325n
  for (const byte of utf8(text)) hash = uint64((hash ^ BigInt(byte)) * 0x100000001b3n)
  return hash
}

/** Number `index` (from 0) of the sequence that SplitMix64 gives for `seed`. */
export function splitMix64(seed: bigint, index = 0): bigint {
  let z = uint64(seed + BigInt(index + 1) * 0x9e3779b97f4a7c15n)
  z = uint64((z ^ (z >> 30n)) * 0xbf58476d1ce4e5b9n)
  z = uint64((z ^ (z >> 27n)) * 0x94d049bb133111ebn)
  return z ^ (z >> 31n)
}
