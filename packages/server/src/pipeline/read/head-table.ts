/**
 * The offsets of the heads in a signed bundle, followed by a u32 checksum of each head, for excerpts without hashes. The checksums
 * only find damage to the disk, because the client verifies each head.
 */
import { concatBytes, readU32, writeU32, type Slab } from '@cipherlog/core'
import { writeExcerpt } from '@cipherlog/format/command-tree'
import { HeadOffsets, splitHeads, type BytesAt } from './head-offsets.ts'

export class HeadTable extends HeadOffsets {
  constructor(bytes: Uint8Array) {
    super(bytes, 1)
  }

  static of(signed: Uint8Array): HeadTable {
    const { table, heads } = splitHeads(signed)
    const checksums = new Uint8Array(4 * heads.length)
    for (const [command, head] of heads.entries()) writeU32(checksums, 4 * command, checksumOf(head))
    return new HeadTable(concatBytes(table, checksums))
  }

  excerpt(commands: readonly number[], bytesAt: BytesAt, slab?: Slab): Uint8Array | undefined {
    let isIntact = true
    const headOf = (command: number): Uint8Array => {
      const head = bytesAt(this.offsetOf(command), this.offsetOf(command + 1))
      isIntact &&= checksumOf(head) === readU32(this.bytes, 4 * (this.count + 2 + command))
      return head
    }
    const excerpt = writeExcerpt(this.count, commands, headOf, undefined, slab)
    return isIntact ? excerpt : undefined
  }
}

/** FNV-1a. For a head, this loop costs less than a call of native code. */
function checksumOf(bytes: Uint8Array): number {
  let hash = 0x811c9dc5 | 0
  for (let i = 0; i < bytes.length; i++) hash = Math.imul(hash ^ bytes[i]!, 0x01000193)
  return hash >>> 0
}
