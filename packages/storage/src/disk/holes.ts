/**
 * Writes new files without their blocks of zeros, which then take no space. Bodies that were erased or have expired are
 * zeros in their pack, so every copy of a pack is written this way.
 */
import { readU32 } from '@cipherlog/core'
import type { DiskFile } from './disk.ts'

/** File systems free space in blocks of at least this size. */
export const blockBytes = 4096
/** Bytes that are copied at once. */
const pieceBytesDefault = 1024 * 1024
const zeros = Buffer.alloc(blockBytes)

/** Reads a part of a file. */
export type Pieces = (start: number, length: number) => Promise<Uint8Array>

/** A whole file, from its start. */
export async function* inPieces(
  size: number,
  read: Pieces,
  pieceBytes = pieceBytesDefault,
): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < size; at += pieceBytes) yield await read(at, Math.min(pieceBytes, size - at))
}

/** @param block - at most {@link blockBytes}. */
export function isZero(block: Uint8Array): boolean {
  // Nearly every block that holds something shows it in its first bytes.
  if (block.length >= 4 && readU32(block, 0) !== 0) return false
  return zeros.subarray(0, block.length).equals(block)
}

/** The parts of `bytes` that lie in nonzero blocks. @param position - the offset of `bytes` in their file. */
export function* filledParts(
  bytes: Uint8Array,
  position: number,
): Generator<{ readonly bytes: Uint8Array; readonly position: number }> {
  const blockEnd = (at: number): number => at + blockBytes - ((position + at) % blockBytes)
  const isEmptyAt = (at: number): boolean => isZero(bytes.subarray(at, blockEnd(at)))
  for (let at = 0; at < bytes.length;) {
    const [begin, isEmpty] = [at, isEmptyAt(at)]
    do at = blockEnd(at)
    while (at < bytes.length && isEmptyAt(at) === isEmpty)
    if (!isEmpty) yield { bytes: bytes.subarray(begin, at), position: position + begin }
  }
}

/** The space that `bytes` take in a file with holes. */
export function filledBytes(bytes: Uint8Array): number {
  if (bytes.length < 2 * blockBytes) return bytes.length
  let sum = 0
  for (const part of filledParts(bytes, 0)) sum += part.bytes.length
  return sum
}

/** Replaces the whole content of a file. It is not synced. */
export async function writeWithHoles(
  file: Pick<DiskFile, 'write' | 'truncate'>,
  content: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
): Promise<void> {
  await file.truncate(0)
  let size = 0
  for await (const piece of content) {
    for (const { bytes, position } of filledParts(piece, size)) await file.write(bytes, position)
    size += piece.length
  }
  await file.truncate(size)
}
