/**
 * Serves the remains of lost bodies as zeros. A backup can name missing bodies and keep the rest, but it refuses damaged ones. The
 * disk keeps the remains, because the damage may be a fault of reading.
 */
import { bundleOfLeaf, verdictsOfLeaf } from '../check-leaf.ts'
import { rangesOf, withZeros, type BodyRange } from '../erase-bodies.ts'
import { packSlots, packTableBytes, readSlot } from '../pack.ts'
import type { ErasedBodies, TrailFile, TrailReader } from '../trail-store.ts'

/** @param read - reads the pack that has these bodies. */
export async function hidingLost(
  trail: Pick<TrailReader, 'readEntry' | 'readSigned'>,
  read: TrailFile['read'],
  lost: readonly ErasedBodies[],
): Promise<TrailFile['read']> {
  const table = await read(0, packTableBytes)
  const ranges: BodyRange[] = []
  for (const { leaf, commands } of lost) {
    const { offset, length: written } = readSlot(table, leaf % packSlots)
    // A trail that is being rebuilt may not have the leaf yet.
    if (written === 0) continue
    const entry = await trail.readEntry(leaf)
    const { heads } = bundleOfLeaf({ entry, signed: await trail.readSigned(leaf) })!
    for (const { start, length } of rangesOf(heads, verdictsOfLeaf(entry), commands))
      ranges.push({ start: offset + start, length })
  }
  return async (from, bytes) => {
    const inside = ranges.filter(({ start, length }) => start < from + bytes && start + length > from)
    return withZeros(
      await read(from, bytes),
      inside.map(({ start, length }) => ({
        start: Math.max(0, start - from),
        length: length - Math.max(0, from - start),
      })),
    )
  }
}
