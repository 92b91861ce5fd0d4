/**
 * The file `trail-from` holds the first leaf of a trail: a decimal number and a line feed. It is stored beside the
 * trail's files and is never served. It is missing if the trail begins with leaf 0.
 *
 * Invariant: the number is a multiple of 256. The files of every leaf from it on are durable before it is written.
 */
import { utf8, utf8ToString } from '@cipherlog/core'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import { type Disk, replaceFile } from '../disk/disk.ts'
import { TrailDamagedError } from '../errors.ts'

export const trailFromPath = 'trail-from'

export async function readTrailFrom(disk: Disk): Promise<number> {
  const bytes = await disk.readFile(trailFromPath)
  if (bytes === undefined) return 0
  const text = utf8ToString(bytes)
  const from = Number(text)
  if (!/^[1-9]\d{0,15}\n$/.test(text) || !Number.isSafeInteger(from) || from % tileWidthMax !== 0) {
    throw new TrailDamagedError(trailFromPath, 'does not hold a valid leaf number')
  }
  return from
}

export async function writeTrailFrom(disk: Disk, from: number): Promise<void> {
  if (from > 0) {
    await replaceFile(disk, trailFromPath, utf8(`${from}\n`))
    return
  }
  await disk.remove(trailFromPath)
  await disk.syncDirectory('')
}
