/** The entry with which an auditor reads trails and keeps tables on disk. It loads none of a replica's stores. */
export { archiveMarkerPath } from './archive/archive-marker.ts'
export { isMissingInArchive } from './archive/archived-disk.ts'
export { archivedDisk } from './archive/open-archive.ts'
export type { Disk } from './disk/disk.ts'
export { LevelTables } from './tables/level-tables.ts'
export { withScratchTables } from './tables/scratch-tables.ts'
