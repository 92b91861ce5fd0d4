/** Opens the sources of a restore, and the backups that it searches for later erasures and revocations. */
import { resolve } from 'node:path'
import { isEncrypted, withDecrypted, type DecryptOptions } from '../backup/decrypted-backup.ts'
import { newerThan } from '../backup/kept-backups.ts'
import type { SearchOptions } from './lost-changes.ts'

export type Sources = Required<Pick<SearchOptions, 'erasures' | 'newerBackups'>>

/**
 * Runs `use` with sources that are not encrypted.
 * @param restored - the backups that are restored. The newer ones beside them are searched too.
 * @param named - paths that the user has given.
 */
export async function withSources<T>(
  restored: readonly string[],
  named: readonly string[],
  options: Pick<DecryptOptions, 'identity' | 'scratch' | 'onDamage'>,
  use: (sources: Sources) => Promise<T>,
): Promise<T> {
  const open = { identity: options.identity, scratch: options.scratch, onDamage: options.onDamage, wanted: isSearched }
  const paths = named.map((path) => resolve(path))
  const newer = (await newerThanAny(restored)).filter((path) => !paths.includes(path))
  return allDecrypted(paths, open, (erasures) =>
    // A newer backup that the user did not name may be damaged, which may be the reason for restoring this one.
    allDecrypted(newer, { ...open, mayBeDamaged: true }, (newerBackups) => use({ erasures, newerBackups })),
  )
}

const newerThanAny = async (backups: readonly string[]): Promise<string[]> => [
  ...new Set((await Promise.all(backups.map(newerThan))).flat()),
]

/** Whether a restore needs an identity for one of its backups. */
export async function isAnyEncrypted(restored: readonly string[], named: readonly string[]): Promise<boolean> {
  return [...restored, ...named, ...(await newerThanAny(restored))].some(isEncrypted)
}

/** Opens several backups at once. Other files stay as they are. */
export function allDecrypted<T>(
  [first, ...rest]: readonly string[],
  options: DecryptOptions,
  use: (folders: readonly string[]) => Promise<T>,
): Promise<T> {
  if (first === undefined) return use([])
  return withDecrypted(first, options, (folder) => allDecrypted(rest, options, (folders) => use([folder, ...folders])))
}

/** Erasures and key events are in the signed parts of a trail, which are verified against its hashes. */
const isSearched = (path: string): boolean => /(^|\/)(checkpoint|policy-chain|tile\/(0|entries|bundle)\/.*)$/.test(path)
