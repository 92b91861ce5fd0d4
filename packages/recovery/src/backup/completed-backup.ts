/**
 * Restores backups that lack the trail of an ended group. Earlier versions wrote such a backup if the nodes were just leaving
 * that group. Its trail changes only by erasures, and the audit proves it against the end that the root log has recorded,
 * so it can come from anywhere.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { ReplayStore, type Tables } from '@cipherlog/audit/store'
import { toHex } from '@cipherlog/core'
import type { Backup } from '@cipherlog/server'
import { archivedDisk, copyFolderWithHoles } from '@cipherlog/storage'
import { groupTrailName } from '@cipherlog/storage/backup-folder'
import { rebuildBackup, UnusableBackupError, type RebuildOptions, type RebuiltBackup } from './rebuild-backup.ts'

export interface CompleteOptions extends RebuildOptions {
  /** Data directories of stopped nodes, and other backups. */
  readonly sources: readonly string[]
  /** Folder for copies of the trails, which the caller removes. */
  readonly scratch: string
  /** They hold the states. */
  readonly tables: Tables
}

/** As {@link rebuildBackup}. @returns also the backup with the trails that it lacked. */
export async function rebuildCompleted(
  backup: Backup,
  options: CompleteOptions,
): Promise<RebuiltBackup & { readonly backup: Backup }> {
  try {
    return { ...(await rebuildBackup(new ReplayStore(options.tables), backup, options)), backup }
  } catch (error) {
    if (!(error instanceof UnusableBackupError) || error.missingGroups.length === 0) throw error
    const { missingGroups } = error
    const copies = missingGroups.map((group) => trailsOf(group, options.sources))
    const attempts = Math.min(...copies.map(({ length }) => length)) && Math.max(...copies.map(({ length }) => length))
    // One copy may be partial or damaged, and the next one complete.
    for (let attempt = 0; attempt < attempts; attempt++) {
      const added = missingGroups.map((group) => ({ group, path: join(options.scratch, String(attempt), group) }))
      for (const [i, { path }] of added.entries()) await copyTrail(copies[i]![attempt % copies[i]!.length]!, path)
      const completed = { ...backup, groupTrails: [...backup.groupTrails, ...added] }
      const rebuilt = await rebuildBackup(new ReplayStore(options.tables), completed, options).catch(
        (again: unknown) => {
          if (again instanceof UnusableBackupError) return undefined
          throw again
        },
      )
      // The trail of a group that still served would not match the backup point.
      const haveEnded = rebuilt?.groups.every(({ group }) => !missingGroups.includes(toHex(group)))
      if (rebuilt !== undefined && haveEnded === true) return { ...rebuilt, backup: completed }
    }
    throw error
  }
}

function trailsOf(group: string, sources: readonly string[]): string[] {
  const trails = sources.flatMap((source) => [source, join(source, 'data')])
  return trails
    .map((each) => join(each, groupTrailName(group)))
    .filter((trail) => existsSync(join(trail, 'checkpoint')))
}

async function copyTrail(from: string, to: string): Promise<void> {
  await copyFolderWithHoles(from, to, { durable: false })
  // The copy needs all files: the archive belongs to the node.
  await (await archivedDisk(to)).bringAll()
}
