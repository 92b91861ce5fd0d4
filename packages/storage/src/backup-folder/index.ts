/** The folder of a backup, of every kind (docs/reference/formats/backup-folder.md): its names, its manifest and its durable writes. */
export {
  asideName,
  asidePattern,
  backupFiles,
  baseName,
  dataPattern,
  envelopesIn,
  envelopesName,
  followedEnvelopesName,
  groupTrailName,
  isBackup,
  olderTrailName,
  olderTrailsIn,
  parseTrailName,
  rootTrailName,
  seriesPattern,
  trailsIn,
  type TrailFolder,
} from './layout.ts'
export { readManifest, type Manifest, type ManifestLog } from './manifest.ts'
export { asidesIn, backupsIn, dataDirectoryIn, diskOfTrail, foldersWithTrails, nodesIn } from './source-folders.ts'
export { BackupFolder, EnvelopeFiles } from './writer.ts'
