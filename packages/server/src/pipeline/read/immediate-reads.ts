/**
 * The reads of one answer that the kernel's cache serves without a wait. Their memory belongs to that answer alone, so it
 * ends with the answer, whose size is bounded.
 */
import { Slab } from '@cipherlog/core'
import type { TrailReader } from '@cipherlog/storage'

/** Longer ranges are read in the ordinary way, and cached. */
const rangeBytesMax = 4096
const [slabBytesPerValue, slabBytesMax] = [1024, 32 * 1024]
/** After so many system calls, timers and sockets get a turn. */
const readsInRowMax = 256

export class ImmediateReads {
  readonly slab: Slab
  #inRow = 0

  constructor(values: number) {
    this.slab = new Slab(Math.min(values * slabBytesPerValue, slabBytesMax))
  }

  /** Undefined if the caller has to wait for these bytes. */
  range(trail: TrailReader, kind: 'bundle' | 'body', leaf: number, start: number, end: number): Uint8Array | undefined {
    if (end === start || end - start > rangeBytesMax) return undefined
    const into = this.slab.take(end - start)
    if (trail.fillAtOnce?.(kind, leaf, start, into) !== true) return undefined
    this.#inRow++
    return into
  }

  /** Whether the caller must now yield to the event loop. */
  endsTurn(): boolean {
    if (this.#inRow < readsInRowMax) return false
    this.#inRow = 0
    return true
  }
}
