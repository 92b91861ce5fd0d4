/**
 * Reads a backup beside the command that writes it. A follower moves all files after a restore, and after a split it overwrites
 * bodies for erasures in logs that the reader does not know. `--keep` removes the backup altogether.
 */
import { unlessMissing } from '@cipherlog/core/files'
import { asidesIn, rootTrailName } from '@cipherlog/storage/backup-folder'
import { backupAt, readableManifest } from './kept-backups.ts'

const attemptsMax = 5

/** Repeats `read` if it has failed, and the backup now has other logs than at its start. @param path - as the user has named it. */
export async function readBesideWriter<T>(
  path: string,
  read: (backup: string) => Promise<T>,
  onRepeat: () => void,
): Promise<T> {
  let backup = await backupAt(path)
  for (let attempt = 1; ; attempt++) {
    const before = await logsIn(backup)
    try {
      return await read(backup)
    } catch (error) {
      const now = await logsIn(backup)
      const next = now.root !== undefined && now.root === before.root ? backup : await findMoved(path, before.root)
      if (attempt === attemptsMax || (next === backup && now.all === before.all)) throw error
      backup = next
      onRepeat()
    }
  }
}

/** The origins of its logs. */
async function logsIn(backup: string): Promise<{ readonly root: string | undefined; readonly all: string }> {
  const { logs = [] } = (await readableManifest(backup)) ?? {}
  return {
    root: logs.find(({ folder }) => folder === rootTrailName)?.origin,
    all: logs.map(({ origin }) => origin).join(),
  }
}

async function findMoved(path: string, root: string | undefined): Promise<string> {
  for (const aside of root === undefined ? [] : ((await unlessMissing(asidesIn(path))) ?? []))
    if ((await logsIn(aside)).root === root) return aside
  return backupAt(path)
}
