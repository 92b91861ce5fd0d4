/**
 * Identifies dropped files: a trail folder, a node's data or a backup with the trails of many logs, receipts, disclosures,
 * exports, a trust policy, or a saved checkpoint, report or state of a monitor.
 *
 * Files are identified by their content. In a folder, only files with the names of trails and trust policies are read,
 * because a cluster's folder also holds keys.
 */
import { keptCheckpointsIn, type EarlierCheckpoint } from '@cipherlog/client/verify/earlier'
import { reportBytesMax } from '@cipherlog/client/verify/report-file'
import { decode } from '@cipherlog/core'
import { groupReceipt, receipt, splitOrigin } from '@cipherlog/format'
import { beginsAsDisclosure, disclosureBytesMax } from '@cipherlog/format/disclosure'
import { noteBytesMax } from '@cipherlog/merkle/verify'
import { decodeTrustPolicy, receiptBytesMax, trustPolicyBytesMax } from '@cipherlog/registry'
import { unlessInvalid } from '../shell/unless-invalid.ts'

/** Files by path. Parts are joined by `/`; the first is the name of the folder that was dropped. */
export type DroppedFiles = ReadonlyMap<string, Blob>

export interface FoundTrail {
  /** The dropped folder that holds `checkpoint`, with `/` at the end; empty if its files were dropped. */
  readonly folder: string
  /** As its checkpoint claims; undefined if that cannot be read. */
  readonly origin: string | undefined
  /** By path in the trail. */
  readonly files: DroppedFiles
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

export type KnownFile =
  | { readonly is: 'receipt'; readonly bytes: Uint8Array }
  | { readonly is: 'disclosure'; readonly bytes: Uint8Array }
  | { readonly is: 'export'; readonly isSelfContained: boolean }
  | { readonly is: 'policy'; readonly bytes: Uint8Array }
  | { readonly is: 'checkpoint'; readonly seen: readonly EarlierCheckpoint[] }
  /** Perhaps the bundle that a receipt is about. */
  | { readonly is: 'other'; readonly bytes: Uint8Array }
  /** The file was deleted meanwhile, or is a folder that was given as a file. */
  | { readonly is: 'unreadable' }

const trailFile = /^(|.*?\/)(?:checkpoint|checkpoint\.witnessed|policy-chain|tile\/.*)$/s
export const trustPolicyName = 'trust-policy.cbor'

/** @param path - ends with a slash if it is a folder. */
export const isOfTrail = (path: string): boolean => trailFile.test(path)

/** Groups dropped files into trails. Each trail has all files of its folder, as `cipherlog audit verify` sees them. */
export async function findTrails(files: DroppedFiles): Promise<FoundTrails | undefined> {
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
  const note = await bytesIn(checkpoint)
  return note && seenIn(note)?.[0]?.origin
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

/** Identifies a single file. Undefined if it is too large to be of any known kind. */
export async function identifyFile(file: Blob): Promise<KnownFile | undefined> {
  // An export has any size. The decoder drops a byte order mark, so that the check can name that damage.
  const start = new TextDecoder().decode(await bytesIn(file.slice(0, 32)))
  if (start.startsWith('{"cipherlogExport":'))
    return { is: 'export', isSelfContained: start.startsWith('{"cipherlogExport":3,') }
  if (file.size > Math.max(disclosureBytesMax, receiptBytesMax, reportBytesMax)) return undefined
  const bytes = await bytesIn(file)
  if (bytes === undefined) return { is: 'unreadable' }
  if (bytes.length <= trustPolicyBytesMax && isValid(() => decodeTrustPolicy(bytes))) return { is: 'policy', bytes }
  // A damaged disclosure counts too, so that its check names the damage.
  if (beginsAsDisclosure(bytes)) return { is: 'disclosure', bytes }
  if (bytes.length <= receiptBytesMax) {
    const isReceipt = [receipt, groupReceipt].some((codec) => isValid(() => decode(codec as typeof receipt, bytes)))
    if (isReceipt) return { is: 'receipt', bytes }
  }
  const seen = seenIn(bytes)
  return seen === undefined ? { is: 'other', bytes } : { is: 'checkpoint', seen }
}

const seenIn = (file: Uint8Array): EarlierCheckpoint[] | undefined => unlessInvalid(() => keptCheckpointsIn(file))

const isValid = (check: () => unknown): boolean => unlessInvalid(() => (check(), true)) === true

/** Undefined if the browser cannot read it. */
export async function bytesIn(file: Blob): Promise<Uint8Array | undefined> {
  try {
    return new Uint8Array(await file.arrayBuffer())
  } catch (error) {
    if (error instanceof DOMException) return undefined
    throw error
  }
}
