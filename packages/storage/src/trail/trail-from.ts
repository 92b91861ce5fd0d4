/**
 * The gap in a trail that began with a snapshot. The file `trail-from` holds the first leaf after the gap, and `trail-held` the
 * number of leaves before it, each as a decimal number and a line feed. A file is missing if its number is 0. Both are stored
 * beside the trail's files and are never served.
 *
 * Invariant: both numbers are multiples of 256. The files of the leaves outside the gap are durable before they are written.
 */
import { utf8 } from '@cipherlog/core'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import { type Disk, replaceFile } from '../disk/disk.ts'
import { TrailDamagedError } from '../errors.ts'
import { readPublished } from './published-notes.ts'

export const trailFromPath = 'trail-from'
export const trailHeldPath = 'trail-held'

/** Undefined if the file is damaged. */
async function readNumber(disk: Pick<Disk, 'readFile'>, path: string): Promise<number | undefined> {
  const bytes = await disk.readFile(path)
  return bytes === undefined ? 0 : leafNumberIn(bytes)
}

export function leafNumberIn(bytes: Uint8Array): number | undefined {
  const text = Buffer.from(bytes).toString()
  const leaf = Number(text)
  return /^[1-9]\d{0,15}\n$/.test(text) && Number.isSafeInteger(leaf) && leaf % tileWidthMax === 0 ? leaf : undefined
}

async function writeNumber(disk: Disk, path: string, leaf: number): Promise<void> {
  if (leaf > 0) return replaceFile(disk, path, utf8(`${leaf}\n`))
  await disk.remove(path)
  await disk.syncDirectory('')
}

export async function readTrailFrom(disk: Pick<Disk, 'readFile'>): Promise<number> {
  const from = await readNumber(disk, trailFromPath)
  if (from === undefined) throw new TrailDamagedError(trailFromPath, 'does not hold a valid leaf number')
  return from
}

export const writeTrailFrom = (disk: Disk, from: number): Promise<void> => writeNumber(disk, trailFromPath, from)

/** A damaged file counts as missing: the backfill then reads the older files again. */
export async function readTrailHeld(disk: Pick<Disk, 'readFile'>): Promise<number> {
  return (await readNumber(disk, trailHeldPath)) ?? 0
}

/** Infinity if the trail has no gap. */
export async function readLeavesBeforeGap(disk: Pick<Disk, 'readFile'>): Promise<number> {
  return (await readNumber(disk, trailFromPath)) === 0 ? Infinity : readTrailHeld(disk)
}

export const writeTrailHeld = (disk: Disk, held: number): Promise<void> => writeNumber(disk, trailHeldPath, held)

/** Records which leaves a trail has, before a snapshot or a longer trail gives it a gap. Its published leaves are durable. */
export async function holdPublished(disk: Disk): Promise<void> {
  // A trail that has a gap already keeps the leaves before that one.
  if ((await readNumber(disk, trailFromPath)) !== 0) return
  const size = (await readPublished(disk))?.size ?? 0
  if (size >= tileWidthMax) await writeTrailHeld(disk, size - (size % tileWidthMax))
}
