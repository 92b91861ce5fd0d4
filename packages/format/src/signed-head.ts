/**
 * The files in which a replica records the newest trees that its keys have signed (docs/internals/design.md "Interim checkpoints").
 * A record is the size (u64, big-endian), the root, and the SHA-256 of both. Size 0 means that nothing was signed.
 *
 * `signed-head` is one record, that of the newest signed batch record, and is replaced as a whole. `signed-head.interim` has the newest
 * interim tree in two areas of 8 KiB, which are overwritten in turn. Each area has its record at the start of both of its 4 KiB blocks,
 * and the largest whole record counts. A missing file means that nothing interim was signed. Sizes increase within each file.
 */
import { equalBytes, readU64, writeU64 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'

const contentBytes = 40
const recordBytes = contentBytes + 32
const blockBytes = 4096

/** Two areas take turns, so that a torn write leaves the head before it. */
export const interimHeadFile = { name: 'signed-head.interim', areaBytes: 2 * blockBytes } as const

export interface SignedTree {
  readonly size: number
  readonly rootHash: Uint8Array
}

export function encodeSignedHead({ size, rootHash }: SignedTree): Uint8Array {
  const bytes = new Uint8Array(recordBytes)
  writeU64(bytes, 0, size)
  bytes.set(rootHash, 8)
  bytes.set(sha256(bytes.subarray(0, contentBytes)), contentBytes)
  return bytes
}

/** Undefined if the record is damaged. */
export function decodeSignedHead(bytes: Uint8Array): SignedTree | undefined {
  const content = bytes.subarray(0, contentBytes)
  if (bytes.length !== recordBytes || !equalBytes(sha256(content), bytes.subarray(contentBytes))) return undefined
  return { size: readU64(content, 0), rootHash: new Uint8Array(content.subarray(8)) }
}

/** The record is in both blocks of an area, so that one damaged block does not look like a torn write. */
export function encodeInterimArea(head: SignedTree): Uint8Array {
  const [bytes, record] = [new Uint8Array(interimHeadFile.areaBytes), encodeSignedHead(head)]
  bytes.set(record)
  bytes.set(record, blockBytes)
  return bytes
}

/** The largest head that has a whole record, and the number of its area. Undefined if the file is damaged. */
export function decodeInterimHead(file: Uint8Array): { readonly head: SignedTree; readonly area: number } | undefined {
  if (file.length !== 2 * interimHeadFile.areaBytes) return undefined
  let found: ReturnType<typeof decodeInterimHead>
  for (let at = 0; at < file.length; at += blockBytes) {
    const head = decodeSignedHead(file.subarray(at, at + recordBytes))
    if (head !== undefined && head.size > (found?.head.size ?? -1))
      found = { head, area: Math.floor(at / interimHeadFile.areaBytes) }
  }
  return found
}
