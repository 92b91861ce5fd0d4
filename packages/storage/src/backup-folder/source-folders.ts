/**
 * Finds the folders with trails below a path that an operator has named. A restore and `storage.seed` both use these functions, so
 * that the nodes can read whatever a restore has accepted.
 */
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { errorCode } from '@cipherlog/core'
import { isThere } from '@cipherlog/core/files'
import type { Disk } from '../disk/disk.ts'
import { createFileDisk } from '../disk/file-disk.ts'
import { archivedDisk } from '../archive/open-archive.ts'
import { asidePattern, rootTrailName, seriesPattern } from './layout.ts'

/** The complete backups in a folder of backups, the newest first. */
export const backupsIn = (folder: string): Promise<string[]> => newestFirst(folder, seriesPattern)

/** The backups that a follower has set aside at restores, the newest first. */
export const asidesIn = (folder: string): Promise<string[]> => newestFirst(folder, asidePattern)

/** The folders of nodes with data in a folder of nodes. */
export async function nodesIn(folder: string): Promise<string[]> {
  const found: string[] = []
  for (const node of (await newestFirst(folder, /^[1-9]\d?$/)).reverse())
    if ((await dataDirectoryIn(node)) !== undefined) found.push(node)
  return found
}

/** @param folder - the folder of a node, or its data directory. A damaged one may lack either of the names that mark it. */
export async function dataDirectoryIn(folder: string): Promise<string | undefined> {
  for (const data of [join(folder, 'data'), folder])
    if ((await isThere(join(data, 'identity.json'))) || (await isThere(join(data, 'wal')))) return data
  return undefined
}

/** All backups and data directories at a path that have a trail. */
export async function foldersWithTrails(path: string): Promise<string[]> {
  const found: string[] = []
  for (const each of [path, ...(await asidesIn(path)), ...(await backupsIn(path)), ...(await nodesIn(path))]) {
    const folder = (await dataDirectoryIn(each)) ?? each
    if ((await isThere(join(folder, rootTrailName))) || (await isThere(join(folder, 'groups')))) found.push(folder)
  }
  return found
}

/** The files of a trail, with those in its node's archive. If the marker of the archive is damaged, the local files remain. */
export function diskOfTrail(trail: string, onDamage?: (error: Error) => void): Promise<Disk> {
  return archivedDisk(trail).catch((error: unknown) => {
    if (errorCode(error) === undefined) throw error
    onDamage?.(error as Error)
    return createFileDisk(trail)
  })
}

async function newestFirst(folder: string, pattern: RegExp): Promise<string[]> {
  const names = (await readdir(folder)).filter((name) => pattern.test(name)).sort()
  return names.reverse().map((name) => join(folder, name))
}
