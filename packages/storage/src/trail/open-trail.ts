/** The trail in a directory, and its twin in memory. */
import { archivedDisk } from '../archive/open-archive.ts'
import { createDirectory } from '../disk/file-disk.ts'
import type { Disk } from '../disk/disk.ts'
import { opening, TrailDamagedError, TrailShortError } from '../errors.ts'
import { contradictsCheckpoint } from '../fsck/check-trail.ts'
import { createMemoryDisk, type MemoryDisk } from '../disk/memory-disk.ts'
import { openTrail } from './file-trail.ts'
import { readPublished } from './published-notes.ts'
import type { TrailStore } from './trail-store.ts'

/** Opens the trail in `directory`, and creates it if it is missing; see {@link openTrail}. Old files can be in an archive. */
export async function openFileTrail(directory: string, treeSize: number): Promise<TrailStore> {
  await opening(`the trail in ${directory}`, () => createDirectory(directory))
  return openTrail(await archivedDisk(directory), treeSize)
}

/** Opens a trail on a disk in memory. Pass the same disk to a second trail to simulate a restart. */
export function openMemoryTrail(treeSize: number, disk: MemoryDisk = createMemoryDisk()): Promise<TrailStore> {
  return openTrail(disk, treeSize)
}

/** Opens the trail of a log that gets no more leaves here, at its checkpoint. Undefined if its end is missing or damaged. */
export async function openEndedTrail(disk: Disk): Promise<TrailStore | undefined> {
  try {
    const size = (await readPublished(disk))?.size
    // Opening deletes the leaves after that size, so it must not be a damaged one.
    if (size === undefined || (await contradictsCheckpoint(disk, size))) return undefined
    return await openTrail(disk, size)
  } catch (error) {
    if (error instanceof TrailShortError || error instanceof TrailDamagedError) return undefined
    throw error
  }
}
