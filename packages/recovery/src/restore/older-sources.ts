/** Fills the gaps of a restore from the older backups of its series. */
import { realpath } from 'node:fs/promises'
import type { Reporter } from '@cipherlog/common/reporter'
import { shown } from '@cipherlog/common/shown-path'
import { CipherlogError } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { rootTrailName } from '@cipherlog/storage/backup-folder'
import { olderThan, readableManifest } from '../backup/kept-backups.ts'
import { canBeSearched, mayHoldAny, type ListedBackup } from '../backup/losses/older-bodies.ts'
import type { SourceFolder } from '../rescue/sources.ts'
import { TailNeededError } from './carriers.ts'
import { isDamage } from './rebuild-sources.ts'

interface OlderOptions {
  readonly force: boolean
  /** There is an identity, and the new nodes need not read the sources themselves. */
  readonly readsEncrypted: boolean
  readonly output: Reporter
}

/** @param restore - calls `onPlanned` once it has read all its sources. Until then it has changed nothing. */
export async function withOlderSources<T>(
  named: readonly SourceFolder[],
  { force, readsEncrypted, output }: OlderOptions,
  restore: (sources: readonly SourceFolder[], acceptsGaps: boolean, onPlanned: () => void) => Promise<T>,
): Promise<T> {
  const all = await olderBackups(named)
  const plain = all.filter(canBeSearched)
  const ancestors = plain.filter(({ sharedOrigins }) => sharedOrigins === undefined)
  // Each choice is a part of the one before it.
  const choices = [...(readsEncrypted ? [all] : []), plain, ancestors].filter(
    ({ length }, at, each) => length > (each[at + 1]?.length ?? 0),
  )
  try {
    return await restore(named, force && choices.length === 0, () => {})
  } catch (error) {
    if (choices.length === 0 || !isDamage(error)) throw error
    for (const choice of choices) {
      const older = choice.map(({ path, sharedOrigins }) => ({
        name: shown(path),
        folder: path,
        isNode: false,
        sharedOrigins,
      }))
      output.progress(undefined)
      output.note(`The sources are not whole, so the restore also reads ${older.map(({ name }) => name).join(', ')}.`)
      let isPlanned = false
      try {
        return await restore([...named, ...older], force, () => (isPlanned = true))
      } catch (cause) {
        // A backup that the user did not name must not prevent the restore.
        if (isPlanned || cause instanceof TailNeededError || !(cause instanceof CipherlogError)) throw cause
        output.warn(`Those backups cannot be used together: ${cause.message} Name the intact ones as further sources.`)
      }
    }
    if (!force) throw error
    return restore(named, true, () => {})
  }
}

type OlderBackup = ListedBackup & Pick<SourceFolder, 'sharedOrigins'>

/** An encrypted backup must be decrypted whole, so only two are taken: the newest, and the newest that may have a known loss. */
async function olderBackups(named: readonly SourceFolder[]): Promise<OlderBackup[]> {
  const backups = named.filter(({ isNode }) => !isNode).map(({ folder }) => folder)
  const given = new Set(await Promise.all(backups.map((folder) => unlessMissing(realpath(folder)))))
  const chosen = new Map<string, OlderBackup>()
  for (const backup of backups) {
    const { logs, lostValues = [] } = (await readableManifest(backup)) ?? {}
    // Without the manifest, nothing may show how far a ruined backup reached, and an older one would silently take its place.
    if (logs === undefined) continue
    const paths = (await olderThan(backup)).filter((path) => !given.has(path))
    const older = await Promise.all(paths.map(async (path) => ({ path, manifest: await readableManifest(path) })))
    // A later restore may have left out the generation of a backup.
    const ancestors = older.filter(({ manifest }) => {
      const root = manifest?.logs.find(({ folder }) => folder === rootTrailName)
      return logs.some(({ origin }) => origin === root?.origin)
    })
    const encrypted = ancestors.filter((each) => !canBeSearched(each))
    const wanted = [encrypted[0], encrypted.find(({ manifest }) => mayHoldAny(manifest, lostValues))]
    for (const each of ancestors) if (canBeSearched(each) || wanted.includes(each)) chosen.set(each.path, each)
    const sharedOrigins = logs.map(({ origin }) => origin)
    for (const each of older.filter(canBeSearched))
      if (!chosen.has(each.path) && each.manifest?.logs.some(({ origin }) => sharedOrigins.includes(origin)))
        chosen.set(each.path, { ...each, sharedOrigins })
  }
  return [...chosen.values()]
}
