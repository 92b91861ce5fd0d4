/**
 * Finds the trails and backups among the files of folders, for `cipherlog verify` and the page: a copy of one trail, or a node's
 * data or a backup with the trails of many logs.
 *
 * Invariant: only checkpoints and manifests are read, because a cluster's folder also holds keys.
 */
import { parseJson } from '@cipherlog/core'
import { splitOrigin } from '@cipherlog/format'
import { noteBytesMax } from '@cipherlog/merkle/verify'
import { bytesIn, identifyFile } from './identify.ts'
import { reportBytesMax } from './report-file.ts'

/** Files by path. Parts are joined by `/`; the first is the name of the folder that the user has given. */
export type FilesByPath = ReadonlyMap<string, Blob>

export interface FoundTrail {
  /** The folder that holds `checkpoint`, with `/` at the end; empty if its files were given. */
  readonly folder: string
  /** As its checkpoint claims; undefined if that cannot be read. */
  readonly origin: string | undefined
  /** By path in the trail. */
  readonly files: FilesByPath
}

/** The trails of an audit. */
export interface FoundTrails {
  readonly trail: FoundTrail
  /** Oldest first. */
  readonly olderGenerations: readonly FoundTrail[]
  readonly groups: readonly FoundTrail[]
  /** Folders with another copy of a trail that is named above. */
  readonly copies: readonly string[]
}

export interface FoundBackup {
  /** With `/` at the end; empty if its files were given. */
  readonly folder: string
  /** Why its trails cannot be audited as they are. It continues a sentence about the folder. */
  readonly obstacle: string | undefined
}

const trailFile = /^(|.*?\/)(?:checkpoint|checkpoint\.witnessed|policy-chain|tile\/.*)$/s
export const trustPolicyName = 'trust-policy.cbor'
export const backupManifestName = 'backup.json'

/** @param path - ends with a slash if it is a folder. */
export const isOfTrail = (path: string): boolean => trailFile.test(path)

/** Groups files into trails. Each trail has all files of its folder, as `cipherlog audit verify` sees them. */
export async function findTrails(files: FilesByPath): Promise<FoundTrails | undefined> {
  const folders = new Map<string, Map<string, Blob>>()
  for (const path of files.keys()) {
    const folder = trailFile.exec(path)?.[1]
    if (folder !== undefined && !folders.has(folder)) folders.set(folder, new Map())
  }
  for (const [path, file] of files) {
    const folder = folderOf(path, folders)
    if (folder !== undefined) folders.get(folder)!.set(path.slice(folder.length), file)
  }
  const trails = await Promise.all(
    [...folders].map(async ([folder, own]) => ({ folder, files: own, origin: await originIn(own.get('checkpoint')) })),
  )
  return inRoles(trails)
}

/** The innermost folder of a trail that holds the file. */
function folderOf(path: string, folders: ReadonlyMap<string, unknown>): string | undefined {
  for (let end = path.lastIndexOf('/'); end >= 0; end = end === 0 ? -1 : path.lastIndexOf('/', end - 1)) {
    const folder = path.slice(0, end + 1)
    if (folders.has(folder)) return folder
  }
  return folders.has('') ? '' : undefined
}

async function originIn(checkpoint: Blob | undefined): Promise<string | undefined> {
  if (checkpoint === undefined || checkpoint.size > noteBytesMax) return undefined
  const known = await identifyFile(checkpoint)
  return known?.is === 'checkpoint' ? known.seen[0]?.origin : undefined
}

/** An origin ends with cluster, group and generation. That claim only decides which trail is audited as which. */
function inRoles(trails: readonly FoundTrail[]): FoundTrails | undefined {
  const known = new Map<string, FoundTrail>()
  const copies: string[] = []
  for (const trail of trails.toSorted((a, b) => (a.folder < b.folder ? -1 : 1))) {
    if (trail.origin !== undefined && known.has(trail.origin)) copies.push(trail.folder)
    else known.set(trail.origin ?? trail.folder, trail)
  }
  const logs = [...known.values()].map((trail) => {
    const { group, generation } = splitOrigin(trail.origin ?? '')
    return { trail, isRoot: /^0+$/.test(group), generation }
  })
  const roots = logs.filter(({ isRoot }) => isRoot).sort((a, b) => a.generation - b.generation)
  // Without a checkpoint that can be read, the outermost folder is the best guess.
  const trail = roots.at(-1)?.trail ?? logs.toSorted((a, b) => a.trail.folder.length - b.trail.folder.length)[0]?.trail
  if (trail === undefined) return undefined
  return {
    trail,
    olderGenerations: roots.slice(0, -1).map((root) => root.trail),
    groups: logs
      .filter((log) => !log.isRoot && log.trail !== trail && log.trail.origin !== undefined)
      .map((log) => log.trail),
    copies,
  }
}

/** The folders with the manifest of a backup. An audit of one with an obstacle would report damage that is none. */
export async function findBackups(files: FilesByPath): Promise<FoundBackup[]> {
  const found: FoundBackup[] = []
  for (const [path, file] of files) {
    if (!`/${path}`.endsWith(`/${backupManifestName}`)) continue
    const bytes = file.size > reportBytesMax ? undefined : await bytesIn(file)
    found.push({ folder: path.slice(0, -backupManifestName.length), obstacle: obstacleIn(bytes) })
  }
  return found
}

/** Nothing signs a manifest, so it can only prevent an audit. Without a valid one, the trails speak for themselves. */
function obstacleIn(manifest: Uint8Array | undefined): string | undefined {
  const claims = parseJson(new TextDecoder().decode(manifest)) as Readonly<Record<string, unknown>> | null | undefined
  const { encryptedTo, followed, rescued } = claims ?? {}
  if (Array.isArray(encryptedTo) && encryptedTo.length > 0)
    return 'is an encrypted backup. Decrypt it with `cipherlog backup open`, or check it with `cipherlog backup test`.'
  if ((followed ?? rescued) === undefined) return undefined
  return `is a ${followed ? 'followed' : 'rescued'} backup, whose logs only a restore of the cluster can finish. Check it with \`cipherlog backup test\`.`
}
