/** Opens backups that are encrypted in the format of age. */
import { createReadStream, existsSync } from 'node:fs'
import { mkdir, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { Readable } from 'node:stream'
import { UsageError } from '@cipherlog/common/exit-codes'
import { filesBelow } from '@cipherlog/common/files'
import { CipherlogError, errorCode } from '@cipherlog/core'
import { createScratch, writeFileWithHoles } from '@cipherlog/storage'
import { BackupFolder, backupFiles, readManifest, rootTrailName } from '@cipherlog/storage/backup-folder'
import type { Decrypter } from 'age-encryption'
import { decrypterWith } from './age-keys.ts'
import { backupAt, readableManifest } from './kept-backups.ts'

/** If a key fits none of this many files, the others are not tried. */
const otherKeyFilesMax = 100

export interface DecryptOptions {
  /** File with the secret keys of age; needed only if the backup is encrypted. */
  readonly identity: string | undefined
  /** Folder for a decrypted copy, which is removed afterwards. */
  readonly scratch: string
  /** Paths of files that are needed; default: all. */
  readonly wanted?: (path: string) => boolean
  /** If set, a file that cannot be decrypted is left out, and this gets the reason. */
  readonly onDamage?: ((sentence: string) => void) | undefined
  /** True: a backup that would be refused, as damaged or as encrypted to another key, counts as a folder without a trail. */
  readonly mayBeDamaged?: boolean
}

/**
 * Runs `use` with a backup whose files are not encrypted.
 * @throws UsageError without an identity; CipherlogError `ERR_KEY_MISSING` if it does not fit, `ERR_BACKUP_FOLDER` if a file is damaged.
 */
export async function withDecrypted<T>(
  backup: string,
  { identity, scratch, wanted, onDamage, mayBeDamaged = false }: DecryptOptions,
  use: (folder: string) => Promise<T>,
): Promise<T> {
  if (!isEncrypted(backup)) return use(backup)
  if (identity === undefined && mayBeDamaged) return use(backup)
  if (identity === undefined) throw await needsIdentity(backup)
  await mkdir(scratch, { recursive: true })
  const copy = await createScratch(scratch, 'decrypted')
  try {
    try {
      await decryptTo(copy, backup, identity, { wanted, onDamage })
    } catch (error) {
      if (!mayBeDamaged || !['ERR_BACKUP_FOLDER', 'ERR_KEY_MISSING'].includes(errorCode(error) ?? '')) throw error
      // Removes the partial copy, which could be mistaken for a complete one.
      await rm(copy, { recursive: true })
      await mkdir(copy, { mode: 0o700 })
    }
    return await use(copy)
  } finally {
    await rm(copy, { recursive: true, force: true })
  }
}

/**
 * Writes the files of an encrypted backup as they were.
 * @param identity - file with the secret keys of age.
 * @throws as {@link withDecrypted}.
 */
export async function decryptTo(
  to: string,
  backup: string,
  identity: string,
  { wanted = () => true, onDamage }: Pick<DecryptOptions, 'wanted' | 'onDamage'> = {},
): Promise<void> {
  if (!isEncrypted(backup)) throw new UsageError(`${backup} is not encrypted.`)
  const decrypter = await decrypterWith(identity)
  const failures: CipherlogError[] = []
  let opened = 0
  for await (const path of filesBelow(backup)) {
    const name = path.replace(/\.age$/, '')
    // Other programs add hidden files, such as the `._NAME` of macOS.
    if (name === path || /(?:^|\/)\./.test(name) || !wanted(name)) continue
    const failure = await decryptFile(join(backup, path), join(to, name), decrypter)
    if (failure === undefined) opened++
    else failures.push(failure)
    if (opened === 0 && failures.length >= otherKeyFilesMax && failures.every(isOfOtherKey)) break
  }
  // A damaged header looks like another key, so only the other files tell the two apart.
  const otherKey = opened === 0 ? failures.find(isOfOtherKey) : undefined
  if (otherKey !== undefined)
    throw new CipherlogError('ERR_KEY_MISSING', `None of these keys opens ${backup}.`, { cause: otherKey })
  for (const failure of failures) {
    if (onDamage === undefined || opened === 0) throw failure
    onDamage(failure.message)
  }
  const manifest = wanted(backupFiles.manifest) ? await readManifest(backup, onDamage) : undefined
  if (manifest !== undefined) await new BackupFolder(to).writeManifest({ ...manifest, encryptedTo: [] })
}

const isOfOtherKey = ({ cause }: Error): boolean => /no identity matched/i.test((cause as Error).message)

/** Resolves a path to a backup whose files can be read directly. @throws UsageError if they are encrypted. */
export async function openedBackupAt(path: string): Promise<string> {
  const backup = await backupAt(path)
  if (isEncrypted(backup)) throw await needsIdentity(backup)
  return backup
}

/** It does not rely on the manifest, which may be damaged. */
export const isEncrypted = (backup: string): boolean =>
  [`${backupFiles.genesis}.age`, backupFiles.digests, `${rootTrailName}/checkpoint.age`].some((name) =>
    existsSync(join(backup, name)),
  )

async function needsIdentity(backup: string): Promise<UsageError> {
  const recipients = (await readableManifest(backup))?.encryptedTo.join(', ') ?? 'a key of age'
  return new UsageError(
    `${backup} is encrypted to ${recipients}. Give the file with that key with --identity, or decrypt the backup first with \`cipherlog backup open\`.`,
  )
}

/** @returns the error of a damaged file, of which nothing is kept. */
async function decryptFile(from: string, to: string, decrypter: Decrypter): Promise<CipherlogError | undefined> {
  await mkdir(dirname(to), { recursive: true, mode: 0o700 })
  const stream = createReadStream(from)
  try {
    await writeFileWithHoles(to, await decrypter.decrypt(Readable.toWeb(stream) as ReadableStream<Uint8Array>))
    return undefined
  } catch (cause) {
    const { syscall, code, message } = cause as NodeJS.ErrnoException
    if (syscall !== undefined && (syscall !== 'read' || code !== 'EIO')) throw cause
    await rm(to, { force: true })
    return new CipherlogError('ERR_BACKUP_FOLDER', `${from} is damaged: ${message}.`, { cause })
  } finally {
    stream.destroy()
  }
}
