/**
 * The logs in a node's mirror (docs/operating/mirror.md). Its index holds the checkpoints of one moment, so the root log and the
 * groups fit together although the node keeps writing.
 *
 * The index is trusted no more than the files: the audit verifies each checkpoint, and reports each group that is missing.
 */
import { CipherlogError, utf8ToString } from '@cipherlog/core'
import type { TrailSource } from '../trail-source.ts'
import { fetchRange, httpTrail, type HttpTrailOptions, type MirroredNotes } from './http-trail.ts'

const indexBytesMax = 16_777_216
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

/**
 * @param url - the folder that holds `logs.json`.
 * @returns undefined if the URL is not that of a mirror.
 * @throws CipherlogError `ERR_AUDIT_SOURCE` if the index is malformed.
 */
export async function mirroredTrails(url: string, options: HttpTrailOptions): Promise<MirroredTrails | undefined> {
  const base = url.endsWith('/') ? url : `${url}/`
  const { status, bytes } = await fetchRange(base, 'logs.json', { start: 0, length: indexBytesMax }, options)
  // A static host may answer every request with a page of its own.
  if ((status !== 200 && status !== 206) || bytes[0] !== '{'.charCodeAt(0)) return undefined
  const malformed = (cause?: unknown): CipherlogError =>
    new CipherlogError('ERR_AUDIT_SOURCE', `${base}logs.json is damaged, or needs a newer version of Cipherlog.`, {
      cause,
    })
  const open = (listed: unknown): MirroredTrail => {
    const { checkpoint, witnessed } = (listed ?? {}) as Partial<Record<keyof MirroredNotes, unknown>>
    if (typeof checkpoint !== 'string' || (witnessed !== undefined && typeof witnessed !== 'string')) throw malformed()
    const [, folder, id, generation] = folderPattern.exec(checkpoint) ?? []
    if (id === undefined) throw malformed()
    return { id, generation: Number(generation), source: httpTrail(base + folder!, options, { checkpoint, witnessed }) }
  }
  let index: Readonly<Record<string, unknown>>
  try {
    index = JSON.parse(utf8ToString(bytes)) as typeof index
  } catch (cause) {
    throw malformed(cause)
  }
  const { version, root, older, groups } = index
  if (version !== 1 || !Array.isArray(older) || !Array.isArray(groups)) throw malformed()
  return { trail: open(root).source, olderGenerations: older.map(open), groups: groups.map(open) }
}
