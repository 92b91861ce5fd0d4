/** Chooses the older backups of a series from which a restore fills its gaps. */
import { realpath } from 'node:fs/promises'
import { rootTrailName } from '@cipherlog/server/backup-folder'
import { unlessMissing } from '../../files.ts'
import { shown } from '../../terminal/shown-path.ts'
import { olderThan, readableManifest } from '../backup/kept-backups.ts'
import { canBeSearched, mayHoldAny } from '../backup/losses/older-bodies.ts'
import type { SourceFolder } from '../rescue/sources.ts'

/** An encrypted backup must be decrypted whole, so only two are taken: the newest, and the newest that may have a known loss. */
export async function olderSources(named: readonly SourceFolder[]): Promise<SourceFolder[]> {
  const backups = named.filter(({ isNode }) => !isNode).map(({ folder }) => folder)
  const given = new Set(await Promise.all(backups.map((folder) => unlessMissing(realpath(folder)))))
  const chosen = new Set<string>()
  for (const backup of backups) {
    const { logs, lostValues = [] } = (await readableManifest(backup)) ?? {}
    const paths = (await olderThan(backup)).filter((path) => !given.has(path))
    const older = await Promise.all(paths.map(async (path) => ({ path, manifest: await readableManifest(path) })))
    // A later restore may have left out the generation of a backup.
    const ancestors = older.filter(({ manifest }) => {
      const root = manifest?.logs.find(({ folder }) => folder === rootTrailName)
      return root !== undefined && (logs?.some(({ origin }) => origin === root.origin) ?? true)
    })
    const encrypted = ancestors.filter((each) => !canBeSearched(each))
    const wanted = [encrypted[0], encrypted.find(({ manifest }) => mayHoldAny(manifest, lostValues))]
    for (const each of ancestors) if (canBeSearched(each) || wanted.includes(each)) chosen.add(each.path)
  }
  return Array.from(chosen, (folder) => ({ name: shown(folder), folder, isNode: false }))
}
