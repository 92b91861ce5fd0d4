/** A replica's disk: write-ahead log, state store, trail files, data directory, each also implemented in memory. */
export {
  checkOwner,
  groupFolders,
  lockDataDirectory,
  openDataDirectory,
  readIdentity,
  type DataDirectory,
  type DataIdentity,
} from './data-directory.ts'
export { createFileWal, createMemoryWal } from './wal/segmented-wal.ts'
export { createScrubber, type Scrubber } from './wal/scrubber.ts'
export type {
  Wal,
  WalAppend,
  WalContents,
  WalDamagePolicy,
  WalRecovery,
  WalEntry,
  WalGroupContents,
  WalIdentity,
  WalOptions,
  WalRepair,
  WalRetention,
} from './wal/wal.ts'
export { checkTrail } from './fsck/check-trail.ts'
export { fsck } from './fsck/fsck.ts'
export type { FsckReport } from './fsck/report.ts'
export { createLevelStateStore, joinLevelStates, stateDatabase } from './state-store/level-state-store.ts'
export { LevelTables } from './tables/level-tables.ts'
export { createScratch, ownScratchIn, withScratchTables } from './tables/scratch-tables.ts'
export { createMemoryStateStore } from './state-store/memory-state-store.ts'
export {
  type KeyRange,
  type StateMemory,
  type StateLocation,
  type StateReplacement,
  type StateStore,
} from './state-store/state-store.ts'
export { archiveMarkerPath, rebuildArchiveMarker } from './archive/archive-marker.ts'
export { trailMarkerChecks } from './fsck/trail-markers.ts'
export { isMissingInArchive } from './archive/archived-disk.ts'
export { openArchive, openMirror } from './archive/open-archive.ts'
export type { MirroredLog, MirroredLogs } from './archive/trail-mirror.ts'
export { archivedDisk } from './archive/open-archive.ts'
export { openEndedTrail, openFileTrail, openMemoryTrail } from './trail/open-trail.ts'
export { isIndexDamage, openIndexRecords, type IndexRecord, type IndexRecords } from './trail/index-records.ts'
export { PackTable, packTableBytes, readSlot } from './trail/pack.ts'
export { loggedChanges, unreadInAll, type LeafRange } from './trail/logged-erasures.ts'
export { limitTileCaches } from './trail/tiles.ts'
export { installFileTrail, installMemoryTrail } from './trail/trail-edge.ts'
export { beginFileTrail, findCheckpoint, beginTrail, openMendedTrail, type KnownTree } from './trail/fetch-trail.ts'
export { bodiesOfLeaf, bundleOfLeaf, verdictsOfLeaf, zeroedInLeaf } from './trail/check-leaf.ts'
export { diskSource } from './trail/fill/copies.ts'
export { withoutBodies } from './trail/erase-bodies.ts'
export { readTrailEdge, trailEdge } from './trail/trail-edge.ts'
export type {
  ErasedBodies,
  AskedBodies,
  BodyJudge,
  TrailScrubbing,
  TileHash,
  NoteCheck,
  TrailCopies,
  TrailFile,
  TrailRepair,
  TrailLeaf,
  TrailReader,
  TrailSource,
  TrailStore,
  TrailWriter,
} from './trail/trail-store.ts'
export { openFileSnapshots, openMemorySnapshots } from './snapshots/file-snapshots.ts'
export {
  snapshotsKept,
  type SnapshotDownload,
  type SnapshotStore,
  type StoredSnapshot,
} from './snapshots/snapshot-store.ts'
export { copyFolderWithHoles, syncFolder, writeFileWithHoles } from './disk/copy-files.ts'
export { blockBytes, filledBytes, isZero } from './disk/holes.ts'
export { createMemoryDisk, type MemoryDisk } from './disk/memory-disk.ts'
export { spaceOfDisk } from './disk/disk-space.ts'
export { createFileDisk } from './disk/file-disk.ts'
export { replaceFile, type Disk, type DiskFile } from './disk/disk.ts'
export {
  StateDamagedError,
  StorageClosedError,
  StorageFailedError,
  storageProblemOf,
  opening,
  TrailDamagedError,
  TrailShortError,
  WalPayloadDamagedError,
  WalRepairMismatchError,
} from './errors.ts'
export { openTilesPath } from './trail/fill/open-tiles.ts'
