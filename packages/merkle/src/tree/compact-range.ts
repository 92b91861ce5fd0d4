/**
 * The compact range of a growing RFC 6962 tree: the roots of its perfect subtrees, largest first.
 *
 * An append costs O(log n) hashes and reports every new node of the tree once. Tiles are made of these nodes.
 *
 * Invariant: there is one peak for each 1 in the binary form of `size`, the most significant first.
 */
import { concatBytes, DecodeError, readU64, writeU64 } from '@cipherlog/core'
import { emptyRoot, hashBytes, nodeHash } from '../verify/hashing.ts'

/**
 * Called for each perfect subtree when its last leaf is appended. Level 0 is the leaf itself; `index` counts at that
 * level.
 */
export type VisitNode = (level: number, index: number, hash: Uint8Array) => void

const sizeBytes = 8

export class CompactRange {
  #size = 0
  #peaks: Uint8Array[] = []

  /** The range of a tree with these leaves. @throws as {@link append}. */
  static of(leafHashes: Iterable<Uint8Array>): CompactRange {
    const range = new CompactRange()
    for (const hash of leafHashes) range.append(hash)
    return range
  }

  /**
   * The range of a tree of `size` leaves.
   * @param peaks - roots of its perfect subtrees, largest first, 32 bytes each; copied.
   * @throws RangeError if their number is not the one that `size` demands.
   */
  static fromPeaks(size: number, peaks: readonly Uint8Array[]): CompactRange {
    if (!Number.isSafeInteger(size) || size < 0) throw new RangeError(`${size} is not a valid tree size`)
    if (peaks.length !== onesOf(size) || peaks.some((peak) => peak.length !== hashBytes)) {
      throw new RangeError(`a tree of ${size} leaves has ${onesOf(size)} peaks of ${hashBytes} bytes`)
    }
    const range = new CompactRange()
    range.#size = size
    range.#peaks = peaks.map((peak) => peak.slice())
    return range
  }

  /**
   * The range that {@link toBytes} wrote.
   * @throws {@link DecodeError} `ERR_DECODE_COMPACT_RANGE` if the length is not the one that the size demands;
   * `ERR_DECODE_LIMIT` if the size is above 2^53−1.
   */
  static fromBytes(bytes: Uint8Array): CompactRange {
    if (bytes.length < sizeBytes) throw malformed()
    const size = readU64(bytes, 0)
    if (bytes.length !== sizeBytes + hashBytes * onesOf(size)) throw malformed()
    const peaks: Uint8Array[] = []
    for (let at = sizeBytes; at < bytes.length; at += hashBytes) peaks.push(bytes.slice(at, at + hashBytes))
    return CompactRange.fromPeaks(size, peaks)
  }

  /** Number of leaves. */
  get size(): number {
    return this.#size
  }

  /** Roots of the perfect subtrees, largest first; copies. */
  get peaks(): Uint8Array[] {
    return this.#peaks.map((peak) => peak.slice())
  }

  /** Appends a leaf. If `visit` throws, the range stays as it was. @throws RangeError unless it is 32 bytes. */
  append(leafHash: Uint8Array, visit?: VisitNode): void {
    if (leafHash.length !== hashBytes) throw new RangeError(`a leaf hash is ${hashBytes} bytes, not ${leafHash.length}`)
    let hash: Uint8Array = leafHash.slice()
    let index = this.#size
    let peaks = this.#peaks.length
    visit?.(0, index, hash)
    for (let level = 1; index % 2 === 1; level++) {
      hash = nodeHash(this.#peaks[--peaks]!, hash)
      index = (index - 1) / 2
      visit?.(level, index, hash)
    }
    this.#peaks.length = peaks
    this.#peaks.push(hash)
    this.#size++
  }

  /** The root, 32 bytes: the peaks folded from the right (RFC 6962 §2.1), SHA-256 of nothing if there are none. */
  root(): Uint8Array {
    return fold(this.#peaks) ?? emptyRoot.slice()
  }

  /**
   * Root of the leaves since the last multiple of 256 as a tree of their own; undefined if there are none. It is the
   * fold of the peaks below level 8: because of the aligned start, these peaks are nodes of that tree too.
   */
  tailRoot(): Uint8Array | undefined {
    const below = onesOf(this.#size % 256)
    return fold(this.#peaks.slice(this.#peaks.length - below))
  }

  /** u64 size, big-endian, then the peaks. */
  toBytes(): Uint8Array {
    const size = new Uint8Array(sizeBytes)
    writeU64(size, 0, this.#size)
    return concatBytes(size, ...this.#peaks)
  }

  /** An independent copy. */
  clone(): CompactRange {
    return CompactRange.fromPeaks(this.#size, this.#peaks)
  }
}

/** Joins the last two peaks until one is left; undefined if there is none. Always a new array. */
function fold(peaks: readonly Uint8Array[]): Uint8Array | undefined {
  let root: Uint8Array | undefined = peaks.at(-1)?.slice()
  if (root === undefined) return undefined
  for (let i = peaks.length - 2; i >= 0; i--) root = nodeHash(peaks[i]!, root)
  return root
}

/** Number of ones in the binary form. Sizes may exceed 32 bits. */
function onesOf(size: number): number {
  let ones = 0
  for (let rest = size; rest > 0; rest = Math.floor(rest / 2)) ones += rest % 2
  return ones
}

function malformed(): DecodeError {
  return new DecodeError('ERR_DECODE_COMPACT_RANGE', 'The bytes are not a compact range; restore them from a snapshot.')
}
