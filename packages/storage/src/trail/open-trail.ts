/** The trail in a directory, and its twin in memory. */
import { ArchivedDisk } from '../archive/archived-disk.ts'
import { openArchive } from '../archive/open-archive.ts'
import { createDirectory, createFileDisk } from '../disk/file-disk.ts'
import { opening } from '../errors.ts'
import { createMemoryDisk, type MemoryDisk } from '../disk/memory-disk.ts'
import { openTrail } from './file-trail.ts'
import type { TrailStore } from './trail-store.ts'

/** Opens the trail in `directory`, and creates it if it is missing; see {@link openTrail}. Old files can be in an archive. */
export async function openFileTrail(directory: string, treeSize: number): Promise<TrailStore> {
  await opening(`the trail in ${directory}`, () => createDirectory(directory))
  return openTrail(await archivedDisk(directory), treeSize)
}

/** The disk of the trail in `directory`, also for old files in an archive. */
export function archivedDisk(directory: string): Promise<ArchivedDisk> {
  return ArchivedDisk.open(createFileDisk(directory), openArchive)
}

/** Opens a trail on a disk in memory. Pass the same disk to a second trail to simulate a restart. */
export function openMemoryTrail(treeSize: number, disk: MemoryDisk = createMemoryDisk()): Promise<TrailStore> {
  return openTrail(disk, treeSize)
}
