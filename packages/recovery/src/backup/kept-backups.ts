/**
 * A folder with several backups. Each is complete in itself and has the time of its beginning as its name, in UTC. `latest` is a link
 * to the newest one.
 *
 * Invariant: a folder with such a name is complete. Backups are written, and removed, under other names.
 */
import { existsSync } from 'node:fs'
import { lstat, mkdtemp, readdir, realpath, rm, symlink } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { UsageError } from '@cipherlog/common/exit-codes'
import { createFolder, renameDurably, requireAbsent } from '@cipherlog/common/files'
import { errorCode } from '@cipherlog/core'
import { syncDirectory, unlessMissing } from '@cipherlog/core/files'
import { withLock } from '@cipherlog/core/lock'
import { rename } from '@cipherlog/core/rename'
import {
  asidePattern,
  asidesIn,
  backupFiles,
  backupsIn,
  isBackup,
  readManifest,
  rootTrailName,
  seriesPattern,
  type Manifest,
} from '@cipherlog/storage/backup-folder'
import { canBeSearched, mayHoldAny, type ListedBackup } from './losses/older-bodies.ts'

const unfinished = '.unfinished-'
const removed = '.removed-'

/** Resolves a path to a backup: the path itself, or the newest backup in it. */
export async function backupAt(path: string): Promise<string> {
  const manifest = await manifestUnlessDamaged(path)
  const instead = manifest?.followed?.instead
  if (instead !== undefined) return join(path, basename(instead))
  if (manifest !== undefined || !existsSync(path) || existsSync(join(path, backupFiles.genesis))) return path
  // A follower writes the genesis when its new copy is complete.
  return (await backupsIn(path))[0] ?? (await asidesIn(path))[0] ?? path
}

/** For a source of a restore, which names the damage once. @throws CipherlogError `ERR_BACKUP_FOLDER` for a later version. */
export const manifestUnlessDamaged = (backup: string): Promise<Manifest | undefined> => readManifest(backup, () => {})

/** For a backup that is only consulted, and whose damage must not stop the work on another. */
export async function readableManifest(backup: string): Promise<Manifest | undefined> {
  try {
    return await readManifest(backup)
  } catch (error) {
    if (errorCode(error) === 'ERR_BACKUP_FOLDER') return undefined
    throw error
  }
}

/**
 * Resolves a path to the backups that a restore to a time needs. Later ones may lack what retention or a rewrap has removed since.
 * @returns the first one that has all writes up to that time, and then the one before it.
 */
export async function backupsAround(path: string, time: number): Promise<string[]> {
  const all = existsSync(path) && !isBackup(path) ? await backupsIn(path) : []
  if (all.length === 0) return [await backupAt(path)]
  const manifests = await Promise.all(all.map(readableManifest))
  const rootOf = (at: number) => manifests[at]?.logs.find(({ folder }) => folder === rootTrailName)?.origin
  let after = Math.max(
    0,
    manifests.findLastIndex((manifest) => (manifest?.time ?? 0) >= time),
  )
  // A backup from after a restore does not reach back to this time.
  while (after > 0 && manifests[after]?.mayLag === true && rootOf(after - 1) === rootOf(after)) after--
  return all.slice(after, rootOf(after + 1) === rootOf(after) ? after + 2 : after + 1)
}

/** The older backups of the same series, the newest first. */
export async function olderThan(backup: string): Promise<string[]> {
  const path = existsSync(backup) ? await realpath(backup) : backup
  return seriesPattern.test(basename(path)) ? (await backupsIn(dirname(path))).filter((other) => other < path) : []
}

/** The newer backups beside this one, the newest first. */
export async function newerThan(backup: string): Promise<string[]> {
  const [parent, name] = [dirname(backup), basename(backup)]
  if (asidePattern.test(name)) {
    const later = (await asidesIn(parent)).filter((other) => basename(other) > name)
    return [parent, ...later].filter((each) => existsSync(join(each, rootTrailName)))
  }
  const beside = seriesPattern.test(basename(backup)) ? await backupsIn(dirname(backup)) : []
  return beside.filter((other) => other > backup)
}

/** Makes a single backup: it appears complete or not at all. One command at a time does this for a folder. */
export async function makeBackup<T>(
  folder: string,
  make: (to: string, earlier: readonly string[]) => Promise<T>,
): Promise<T> {
  const attempt = `${folder}.unfinished`
  return withLock(`${attempt}.lock`, async (requireHeld) => {
    await requireAbsent(folder)
    await rm(attempt, { recursive: true, force: true })
    const made = await make(attempt, [])
    requireHeld()
    await renameDurably(attempt, folder)
    return made
  })
}

/**
 * Adds a backup, and then removes the oldest ones. Nothing is removed unless the new one is complete. One command at a time does this.
 * @param keep - number of backups that stay. Those that no quorum has confirmed do not count, and replace only each other.
 * @param make - writes a backup into a new folder. It gets earlier ones with what is left of failed attempts, and the complete ones.
 * @param lacksFiles - whether the new one lacks a file that an older one may have.
 * @returns the path of the new one, those that were removed, and those that stay beyond `keep`.
 */
export async function addBackupTo<T>(
  folder: string,
  keep: number,
  make: (to: string, earlier: readonly string[], complete: readonly string[]) => Promise<T>,
  lacksFiles: (made: T) => boolean = () => false,
): Promise<{
  readonly made: T
  readonly path: string
  readonly removed: readonly string[]
  readonly spared: readonly Spared[]
}> {
  if (isBackup(folder))
    throw new UsageError(`${folder} holds a single backup, and --keep needs a folder for several; name another folder.`)
  await createFolder(folder, 0o700)
  return withLock(join(folder, '.lock'), async (requireHeld) => {
    await requireNoFolderAtLink(folder)
    const leftovers = (await readdir(folder)).filter((name) => name.startsWith(unfinished))
    const complete = await backupsIn(folder)
    const earlier = [...leftovers.map((name) => join(folder, name)), ...complete]
    // The last name counts as the newest backup, also after a clock that was ahead was set right.
    const path = join(folder, nameOf(Math.max(Date.now(), ...complete.slice(0, 1).map((each) => timeOf(each) + 1000))))
    const attempt = await mkdtemp(join(folder, unfinished))
    const made = await make(attempt, earlier, complete).catch(async (error: unknown) => {
      // An attempt can be a whole copy, so runs that keep failing would fill the disk. The newest one is kept for the next run.
      for (const name of leftovers) await rm(join(folder, name), { recursive: true })
      throw error
    })
    requireHeld()
    await rename(attempt, path)
    await replaceLink(folder, basename(path))
    const all = await Promise.all(
      (await backupsIn(folder)).map(async (each) => ({ path: each, manifest: await readableManifest(each) })),
    )
    const surplus = lacksFiles(made) ? [] : findSurplus(all, keep).map((each) => each.path)
    const spared = stillNeeded(all).filter((each) => surplus.includes(each.path))
    const old = surplus.filter((each) => !spared.some((other) => other.path === each))
    // From here on they do not count as backups, wherever this stops.
    for (const each of old) await rename(each, join(folder, `${removed}${basename(each)}`))
    await syncDirectory(folder)
    for (const name of await readdir(folder)) {
      if (name.startsWith(removed) || leftovers.includes(name)) await rm(join(folder, name), { recursive: true })
    }
    return { made, path, removed: old, spared }
  })
}

/**
 * Whether the next backup must be replayed from its first leaf. Otherwise the last one that was would stay beyond `keep`,
 * with data that has been erased since.
 */
export async function isFullCheckDue(folder: string, keep: number): Promise<boolean> {
  const staying = await Promise.all((await backupsIn(folder)).slice(0, keep - 1).map(readableManifest))
  return !staying.some((manifest) => manifest?.checked === 'restore')
}

/** A backup that is not removed, because no newer one was fully checked, or because it may have a value that the newest lacks. */
export interface Spared {
  readonly path: string
  readonly reason: 'checked' | 'lost values'
}

/** @param all - the newest first. */
function findSurplus(all: readonly ListedBackup[], keep: number): readonly ListedBackup[] {
  const confirmed = all.filter(({ manifest }) => manifest?.mayLag !== true)
  if (confirmed[0] !== all[0]) return all.slice(1, confirmed[0] && all.indexOf(confirmed[0]))
  return confirmed.length < keep ? [] : all.slice(all.indexOf(confirmed[keep - 1]!) + 1)
}

/** @param all - the newest first. */
function stillNeeded(all: readonly ListedBackup[]): Spared[] {
  const newest = all[0]!.manifest
  // Any older backup may have the last copy of a body that the newest one lacks.
  if (newest?.checked === 'gaps') return all.map(({ path }) => ({ path, reason: 'checked' }))
  const checked = all.find(({ manifest }) => manifest?.checked === 'restore')
  // Any backup of an earlier version may be the last good one.
  const unknown = newest?.checked === undefined ? [] : all.filter(({ manifest }) => manifest?.checked === undefined)
  const needed = (checked === undefined ? unknown : [checked]).map(({ path }): Spared => ({ path, reason: 'checked' }))
  let wanted = newest?.lostValues ?? []
  // The new backup has taken what it could find in the others.
  for (const { path, manifest } of all.filter((each) => !canBeSearched(each))) {
    if (!mayHoldAny(manifest, wanted)) continue
    if (!needed.some((each) => each.path === path)) needed.push({ path, reason: 'lost values' })
    if (manifest?.checked === 'restore') wanted = wanted.filter((position) => !mayHoldAny(manifest, [position]))
  }
  return needed
}

const nameOf = (time: number): string => new Date(time).toISOString().replace(/\.\d+/, '').replaceAll(':', '-')
const timeOf = (path: string): number => Date.parse(basename(path).replace(/-(\d\d)-(\d\dZ)$/, ':$1:$2')) || 0

/** A program that follows links copies `latest` as a folder. It may be the only copy of a backup, so the operator must remove it. */
async function requireNoFolderAtLink(folder: string): Promise<void> {
  const link = join(folder, 'latest')
  if ((await unlessMissing(lstat(link)))?.isDirectory() !== true) return
  throw new UsageError(
    `${link} is a folder, but must be a link to the newest backup, so no backup was made. Remove it or move it away, and run the command again.`,
  )
}

async function replaceLink(folder: string, name: string): Promise<void> {
  const next = join(folder, '.latest')
  await rm(next, { recursive: true, force: true })
  try {
    await symlink(name, next)
  } catch (error) {
    // Some file systems have no links. The names of the backups say which is the newest.
    if (!['EPERM', 'ENOTSUP', 'EOPNOTSUPP'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error
    return
  }
  // Windows does not replace a link to a folder.
  if (process.platform === 'win32') await rm(join(folder, 'latest'), { force: true })
  await rename(next, join(folder, 'latest'))
}
