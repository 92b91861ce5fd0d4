/** The recognition of files and folders, which `cipherlog verify` and the page share. */
export { bytesIn, identifyFile, pairBundles, strayBundle, type Damage, type KnownFile } from './identify.ts'
export { knownFrom, type Known } from './known.ts'
export { backupManifestName, findBackups, findTrails, isOfTrail, trustPolicyName } from './trail-roles.ts'
export type { FilesByPath, FoundBackup, FoundTrail, FoundTrails } from './trail-roles.ts'
