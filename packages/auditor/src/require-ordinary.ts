/** Keeps followed and rescued backups from the commands that need logs which end together. */
import { UsageError } from '@cipherlog/common/exit-codes'
import { readManifest } from '@cipherlog/storage/backup-folder'

/** @throws UsageError if only a restore can make the logs of this backup fit together. */
export async function requireOrdinary(folder: string, advice: string): Promise<void> {
  const { followed, rescued } = (await readManifest(folder)) ?? {}
  if ((followed ?? rescued) === undefined) return
  throw new UsageError(
    `${folder} is a ${followed ? 'followed' : 'rescued'} backup, whose logs only a restore of the cluster can finish. ${advice}`,
  )
}
