/** The folder of a backup, of every kind (docs/reference/formats/backup-folder.md): its names, its manifest and its durable writes. */
export * from './layout.ts'
export { readManifest, type FollowedPart, type Manifest, type ManifestLog } from './manifest.ts'
export { BackupFolder, EnvelopeFiles, type Content } from './writer.ts'
