/**
 * The logs in a node's mirror (docs/operating/audit.md "Mirror the trail to a bucket"). Its index holds the checkpoints
 * of one moment, so the root log and the groups fit together although the node keeps writing.
 *
 * The index is trusted no more than the files: the audit verifies each checkpoint, and reports each group that is missing.
 */
import { CipherlogError, utf8ToString } from '@cipherlog/core'
import type { TrailSource } from '../trail-source.ts'
import { fetchWhole } from './fetch-file.ts'
import { httpTrail, type HttpTrailOptions, type MirroredNotes } from './http-trail.ts'

const indexBytesMax = 33_554_432
/** The end of an origin, in the first line of a checkpoint: cluster, group and generation. */
const folderPattern = /^[^\n]*\/([0-9a-f]{16}\/([0-9a-f]{32})\/(\d{1,15}))\n/

export interface MirroredTrail {
  /** The id of its group, in hex. */
  readonly id: string
  readonly generation: number
  readonly source: TrailSource
}

export interface MirroredTrails {
  readonly trail: TrailSource
  readonly olderGenerations: readonly MirroredTrail[]
  readonly groups: readonly MirroredTrail[]
}

/** A log in the index. */
interface ListedLog extends MirroredNotes {
  readonly id: string
  readonly generation: number
  /** Its folder below the mirror. */
  readonly folder: string
}

export interface MirrorIndex {
  readonly root: ListedLog
  readonly older: readonly ListedLog[]
  readonly groups: readonly ListedLog[]
  /** A `GetGroupsResponse` in base64. */
  readonly directory: string | undefined
}

/** As {@link mirrorIndex}, with a source for each log. */
export async function mirroredTrails(url: string, options: HttpTrailOptions): Promise<MirroredTrails | undefined> {
  const index = await mirrorIndex(url, options)
  const open = ({ id, generation, folder, ...notes }: ListedLog): MirroredTrail => ({
    id,
    generation,
    source: httpTrail(`${url.replace(/\/$/, '')}/${folder}`, options, notes),
  })
  return (
    index && { trail: open(index.root).source, olderGenerations: index.older.map(open), groups: index.groups.map(open) }
  )
}

/**
 * @param url - the folder that holds `logs.json`.
 * @returns undefined if the URL is not that of a mirror.
 * @throws CipherlogError `ERR_AUDIT_SOURCE` if the index is malformed.
 */
export async function mirrorIndex(url: string, options: HttpTrailOptions): Promise<MirrorIndex | undefined> {
  const base = url.endsWith('/') ? url : `${url}/`
  const { status, bytes } = await fetchWhole(base, 'logs.json', indexBytesMax, options)
  // A static host may answer every request with a page of its own.
  if (status !== 200 || bytes[0] !== '{'.charCodeAt(0)) return undefined
  const malformed = (cause?: unknown): CipherlogError =>
    new CipherlogError('ERR_AUDIT_SOURCE', `${base}logs.json is damaged, or needs a newer version of Cipherlog.`, {
      cause,
    })
  const open = (listed: unknown): ListedLog => {
    const { checkpoint, witnessed } = (listed ?? {}) as Partial<Record<keyof MirroredNotes, unknown>>
    if (typeof checkpoint !== 'string' || (witnessed !== undefined && typeof witnessed !== 'string')) throw malformed()
    const [, folder, id, generation] = folderPattern.exec(checkpoint) ?? []
    if (id === undefined) throw malformed()
    return { id, generation: Number(generation), folder: folder!, checkpoint, witnessed }
  }
  let index: Readonly<Record<string, unknown>>
  try {
    index = JSON.parse(utf8ToString(bytes)) as typeof index
  } catch (cause) {
    throw malformed(cause)
  }
  const { version, root, older, groups, directory } = index
  if (version !== 1 || !Array.isArray(older) || !Array.isArray(groups)) throw malformed()
  return {
    root: open(root),
    older: older.map(open),
    groups: groups.map(open),
    directory: typeof directory === 'string' ? directory : undefined,
  }
}
