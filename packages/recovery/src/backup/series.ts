/** Checks that a new backup extends the previous one, which it will replace sooner or later. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { shown } from '@cipherlog/common/shown-path'
import { CipherlogError, toHex } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { splitOrigin } from '@cipherlog/format'
import { rootFromTiles } from '@cipherlog/merkle/tree'
import { tilePath, tileWidthMax } from '@cipherlog/merkle/verify'
import { rootTrailName, type Manifest, type ManifestLog } from '@cipherlog/storage/backup-folder'
import { readableManifest } from './kept-backups.ts'

const newSeries = 'No backup was removed. If the loss is accepted, begin a new series in a new folder.'

/**
 * @param made - the new backup, checked and not encrypted.
 * @param earlier - the complete backups, the newest first.
 * @param hasCaughtUp - a quorum has confirmed that its replica lacked nothing.
 * @throws CipherlogError `ERR_BACKUP_SERIES`
 */
export async function requireExtends(made: string, earlier: readonly string[], hasCaughtUp: boolean): Promise<void> {
  const { logs } = (await readableManifest(made))!
  for (const previous of earlier) {
    const manifest = await readableManifest(previous)
    if (manifest === undefined) continue
    const refused = (cause: string, kind: string): CipherlogError =>
      new CipherlogError(
        'ERR_BACKUP_SERIES',
        `The new backup does not extend ${shown(previous)}: ${cause}. ${newSeries}`,
        {
          details: { previous, kind },
        },
      )
    const [before, now] = [rootOf(manifest), rootOf({ logs })]
    if (before.origin !== now.origin) {
      if (logs.some(({ origin }) => origin === before.origin)) return
      if (clusterOf(before) !== clusterOf(now)) throw refused('that one is of another cluster', 'cluster')
      // A second restore may have left out the generation of the previous backup.
      if (splitOrigin(now.origin).generation > splitOrigin(before.origin).generation) return
      throw refused(
        'its nodes are from before a restore that the previous one has; back up the restored cluster',
        'generation',
      )
    }
    for (const log of logs.filter(({ root }) => root !== undefined)) {
      const old = manifest.logs.find(({ origin }) => origin === log.origin)
      if (old === undefined) continue
      const size = Math.min(old.size, log.size)
      const roots = await Promise.all([rootAt(previous, old, size), rootAt(made, log, size)])
      if (roots[0] !== undefined && roots[0] !== roots[1])
        throw refused(
          `the two have other leaves in ${log.origin}, so the log has forked or was set back. Keep both as evidence`,
          'fork',
        )
      if (log.size >= old.size) continue
      const sizes = `it has ${log.size} leaves of ${log.origin}, and the previous one has ${old.size}`
      throw hasCaughtUp
        ? refused(
            `${sizes}. A quorum has confirmed that, so the log was set back; restore the previous backup to get the lost writes`,
            'set back',
          )
        : refused(`${sizes}. Its node lags, so try again when \`cipherlog cluster status\` shows a quorum`, 'lag')
    }
    return
  }
}

const rootOf = ({ logs }: Pick<Manifest, 'logs'>): Pick<ManifestLog, 'origin'> =>
  logs.find(({ folder }) => folder === rootTrailName) ?? { origin: '' }
function clusterOf({ origin }: Pick<ManifestLog, 'origin'>): string {
  const { prefix, group } = splitOrigin(origin)
  return `${prefix}/${group}`
}

/** In hex. Undefined if the files are encrypted or missing, and the manifest does not have it. */
async function rootAt(backup: string, log: ManifestLog, size: number): Promise<string | undefined> {
  if (size === log.size && log.root !== undefined) return log.root
  const readTile = async (level: number, index: number, width: number): Promise<Uint8Array> => {
    const stored = Math.floor(log.size / tileWidthMax ** level) - index * tileWidthMax
    const path = join(backup, log.folder, tilePath(level, index, stored < tileWidthMax ? stored : undefined))
    return (await readFile(path)).subarray(0, 32 * width)
  }
  const root = await unlessMissing(rootFromTiles(size, readTile))
  return root && toHex(root)
}
