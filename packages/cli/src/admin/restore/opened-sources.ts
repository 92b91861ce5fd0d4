/** Opens the backups that a restore searches for later erasures and revocations. */
import { resolve } from 'node:path'
import { isEncrypted, withDecrypted, type DecryptOptions } from '../backup/decrypted-backup.ts'
import { newerThan } from '../backup/kept-backups.ts'
import type { SearchOptions } from './lost-changes.ts'

export type Sources = Required<Pick<SearchOptions, 'erasures' | 'newerBackups'>>

/**
 * Runs `use` with sources that are not encrypted.
 * @param backup - the one that is restored. The newer ones beside it are sources too.
 * @param named - paths that the user has given.
 */
export async function withSources<T>(
  backup: string | undefined,
  named: readonly string[],
  options: Pick<DecryptOptions, 'identity' | 'scratch'>,
  use: (sources: Sources) => Promise<T>,
): Promise<T> {
  const open = { identity: options.identity, scratch: options.scratch, wanted: isSearched }
  const paths = named.map((path) => resolve(path))
  const newer = (backup === undefined ? [] : await newerThan(backup)).filter((path) => !paths.includes(path))
  return allDecrypted(paths, open, (erasures) =>
    // A newer backup that the user did not name may be damaged, which may be the reason for restoring this one.
    allDecrypted(newer, { ...open, mayBeDamaged: true }, (newerBackups) => use({ erasures, newerBackups })),
  )
}

/** Whether a restore needs an identity for its backup or one of its sources. */
export async function isAnyEncrypted(backup: string, named: readonly string[]): Promise<boolean> {
  return (await Promise.all([backup, ...named, ...(await newerThan(backup))].map(isEncrypted))).includes(true)
}

/** Opens several backups at once. Other files stay as they are. */
function allDecrypted<T>(
  [first, ...rest]: readonly string[],
  options: DecryptOptions,
  use: (folders: readonly string[]) => Promise<T>,
): Promise<T> {
  if (first === undefined) return use([])
  return withDecrypted(first, options, (folder) => allDecrypted(rest, options, (folders) => use([folder, ...folders])))
}

/** Erasures and key events are in the signed parts of a trail. */
const isSearched = (path: string): boolean => /(^|\/)(checkpoint|tile\/(entries|bundle)\/.*)$/.test(path)
