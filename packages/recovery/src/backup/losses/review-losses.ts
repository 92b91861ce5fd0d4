/**
 * Decides what the sealed values that a new backup lacks mean for it. Erasure and retention leave zeros, and so can a failing disk, so a
 * value counts as lost unless the log explains its zeros.
 *
 * A backup with lost values first tries the other replicas, and with `--keep` the older backups that are not encrypted. If a value is still
 * missing, the command keeps the copy that lacks the fewest, removes no older backup, and fails with `ERR_BACKUP_GAPS`. Once a quorum reports
 * that operators have accepted the loss, the command warns and succeeds. A restore still needs `--force`, because nobody signs a backup's
 * list of losses.
 */
import { parsePosition, splitOrigin } from '@cipherlog/format'
import { readManifest } from '@cipherlog/storage/backup-folder'
import { UnusableBackupError } from '../rebuild-backup.ts'
import type { LogMembers } from './accepted-losses.ts'
import { fillFromOlder, type ListedBackup } from './older-bodies.ts'

/** The result of an audit that has found nothing else wrong. */
export interface Found {
  readonly lostValues: readonly string[]
  readonly logs: readonly LogMembers[]
}

export interface Reviewed {
  /** The positions of the values that the backup lacks. Unless it has `gaps`, operators have accepted their loss. */
  readonly lostValues?: readonly string[]
  /** The number of values that the replica lacked, and that older backups have supplied. */
  readonly valuesFromOlder?: number
}

export interface ReviewOptions {
  readonly older: readonly ListedBackup[]
  /** Returns those of the positions whose loss operators have accepted. Default: none. */
  readonly acceptedOf?: ((found: Found) => Promise<readonly string[]>) | undefined
  readonly wasReadEarlier: (origin: string, leaf: number) => boolean
}

/** A later checkpoint may still explain a missing value. */
export class UnsettledLoss extends Error {}

/** @throws UnsettledLoss; UnusableBackupError if a value is lost, and nobody has accepted that. */
export async function reviewLosses(folder: string, found: Found, options: ReviewOptions): Promise<Reviewed> {
  const { older, acceptedOf, wasReadEarlier } = options
  const lostValues = await fillFromOlder(
    { path: folder, manifest: await readManifest(folder) },
    found.lostValues,
    older,
  )
  const accepted = new Set(lostValues.length > 0 ? await acceptedOf?.({ ...found, lostValues }) : [])
  const open = lostValues.filter((position) => !accepted.has(position)).map(parsePosition)
  if (open.length > 0) {
    // One certain loss decides, so that a replica cannot delay the choice of another by zeroing its newest values too.
    if (!open.some(({ origin, leaf }) => wasReadEarlier(origin, leaf))) throw new UnsettledLoss()
    const problems = open.map(({ origin, leaf, command }) => {
      const { generation } = splitOrigin(origin)
      const message = `The value at ${origin}#${leaf}.${command} is missing, and no erasure or retention explains that.`
      return {
        code: 'ERR_AUDIT_BODY',
        where: `${generation === 0 ? '' : `generation ${generation}, `}leaf ${leaf}`,
        message,
      }
    })
    throw new UnusableBackupError(folder, { problems, findings: [], lostValues })
  }
  const valuesFromOlder = found.lostValues.length - lostValues.length
  return { ...(lostValues.length > 0 && { lostValues }), ...(valuesFromOlder > 0 && { valuesFromOlder }) }
}
