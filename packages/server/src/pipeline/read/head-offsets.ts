/**
 * The offsets of the heads in a signed bundle, with which an excerpt is made without reading the bundle. Each subclass appends
 * the data that checks what the disk has returned.
 *
 * ```
 * commands u32 ‖ offset of each head and the end of the last, u32
 * ```
 */
import { decode, readU32, writeU32, type Slab } from '@cipherlog/core'
import { signedCommandBundle } from '@cipherlog/format'
import { headOffsets } from '@cipherlog/format/command-tree'

/** A signed bundle ends with its signature and the head of that byte string. */
const signatureBytes = 66
/** One more system call costs about as much as copying this many bytes. */
const callBytes = 16 * 1024

export type BytesAt = (start: number, end: number) => Uint8Array

/** The encoded offsets of a bundle, and its heads. */
export function splitHeads(signed: Uint8Array): { readonly table: Uint8Array; readonly heads: Uint8Array[] } {
  const [bundle] = decode(signedCommandBundle, signed)
  const offsets = headOffsets(bundle)
  const table = new Uint8Array(4 * (offsets.length + 1))
  writeU32(table, 0, offsets.length - 1)
  const start = signed.length - signatureBytes - bundle.length
  for (const [i, offset] of offsets.entries()) writeU32(table, 4 * (i + 1), start + offset)
  const heads = Array.from(offsets.subarray(1), (end, command) => bundle.subarray(offsets[command], end))
  return { table, heads }
}

export abstract class HeadOffsets {
  readonly bytes: Uint8Array
  readonly count: number
  readonly #runCommands: number

  /** @param runCommands - the number of heads that are checked together. */
  constructor(bytes: Uint8Array, runCommands: number) {
    this.bytes = bytes
    this.count = readU32(bytes, 0)
    this.#runCommands = runCommands
  }

  /** @returns undefined if the bytes that were read are not those of the bundle. */
  abstract excerpt(commands: readonly number[], bytesAt: BytesAt, slab?: Slab): Uint8Array | undefined

  /** The ranges of the signed bundle that an excerpt needs, neighbours joined. @param commands - ascending. */
  rangesOf(commands: readonly number[]): [start: number, end: number][] {
    const ranges: [number, number][] = []
    for (const command of commands) {
      const first = command - (command % this.#runCommands)
      const [start, end] = [this.offsetOf(first), this.offsetOf(first + this.#runCommands)]
      const last = ranges.at(-1)
      if (last !== undefined && start - last[1] <= callBytes) last[1] = end
      else ranges.push([start, end])
    }
    return ranges
  }

  lengthOf(command: number): number {
    return this.offsetOf(command + 1) - this.offsetOf(command)
  }

  protected offsetOf(command: number): number {
    return readU32(this.bytes, 4 * (Math.min(command, this.count) + 1))
  }
}
