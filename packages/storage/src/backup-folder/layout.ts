/** The names in a backup. Those of trails are the same in the data directory of a node. */
import { existsSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { toHex } from '@cipherlog/core'
import { group0, splitOrigin } from '@cipherlog/format'

export const backupFiles = {
  manifest: 'backup.json',
  genesis: 'genesis.cbor',
  envelopes: 'envelopes',
  bases: 'bases',
  /** In an encrypted backup. */
  digests: 'digests.txt',
} as const

/** The top-level names that hold what was copied from the cluster, or computed from it. */
export const dataPattern = /^(?:genesis\.cbor|trail(?:-\d+)?|groups|envelopes|bases|ceremonies|machines)$/
/** The subfolder with the content that a followed folder held before a restore. */
export const asidePattern = /^before-restore-(\d{1,15})$/
export const asideName = (time: number): string => `before-restore-${time}`
/** A complete backup in a folder of backups. */
export const seriesPattern = /^\d{4}-\d\d-\d\dT\d\d-\d\d-\d\dZ$/

export const rootTrailName = 'trail'
export const olderTrailName = (generation: number): string => `trail-${generation}`
/** @param group - its id in hex. */
export const groupTrailName = (group: string): string => `groups/${group}/trail`

export interface TrailFolder {
  /** Relative to the backup. */
  readonly name: string
  /** In hex. */
  readonly group: string
  /** Set for a root log that a restore has ended. */
  readonly generation?: number
}

/** @returns undefined if no trail has this name. */
export function parseTrailName(name: string): TrailFolder | undefined {
  const [isTrail, generation, group = toHex(group0)] =
    /^(?:trail(?:-(0|[1-9]\d{0,14}))?|groups\/([\da-f]{32})\/trail)$/.exec(name) ?? []
  if (isTrail === undefined) return undefined
  return { name, group, ...(generation === undefined ? {} : { generation: Number(generation) }) }
}

/** The trails in a backup or a data directory: the newest root log, the older ones from the oldest on, and then the groups. */
export async function trailsIn(folder: string): Promise<TrailFolder[]> {
  const older = (await readdir(folder)).flatMap((name) => (name === rootTrailName ? [] : (parseTrailName(name) ?? [])))
  const groups = existsSync(join(folder, 'groups')) ? await readdir(join(folder, 'groups')) : []
  return [
    parseTrailName(rootTrailName)!,
    ...older.sort((a, b) => a.generation! - b.generation!),
    ...groups.flatMap((group) => parseTrailName(groupTrailName(group)) ?? []),
  ]
}

const digits = (number: number, count: number): string => String(number).padStart(count, '0')

/** The files of wraps count from 0, except in a followed backup. */
export const envelopesName = (number: number): string => `${backupFiles.envelopes}/${digits(number, 6)}`

/** A followed backup names them by log, tile and part, so that the wraps of a leaf can be removed without a search. */
export const followedEnvelopesName = (log: number, tile: number, part: number): string =>
  `${backupFiles.envelopes}/${digits(log, 6)}${digits(tile, 12)}${digits(part, 6)}`

/** The files of wraps in a backup of any kind, in order. */
export async function envelopesIn(folder: string): Promise<string[]> {
  const path = join(folder, backupFiles.envelopes)
  const names = existsSync(path) ? await readdir(path) : []
  return names.flatMap((name) => (/^\d+$/.test(name) ? `${backupFiles.envelopes}/${name}` : [])).sort()
}

/** The base of the log with this origin. */
export function baseName(origin: string, treeSize: number): string {
  const { group, generation } = splitOrigin(origin)
  return `${backupFiles.bases}/${group}-${generation}-${treeSize}`
}

export const isBackup = (folder: string): boolean =>
  existsSync(join(folder, backupFiles.genesis)) || existsSync(join(folder, backupFiles.manifest))

/** The trails of the generations before a restore, oldest first. */
export async function olderTrailsIn(folder: string): Promise<{ generation: number; path: string }[]> {
  return (await trailsIn(folder)).flatMap(({ name, generation }) =>
    generation === undefined ? [] : { generation, path: join(folder, name) },
  )
}
