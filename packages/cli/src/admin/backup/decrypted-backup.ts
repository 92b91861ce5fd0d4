/** Opens backups that are encrypted in the format of age. */
import { createReadStream, existsSync } from 'node:fs'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { Readable } from 'node:stream'
import { CipherlogError, errorCode } from '@cipherlog/core'
import { backupFiles } from '@cipherlog/server/backup-folder'
import { writeFileWithHoles } from '@cipherlog/storage'
import type { Decrypter } from 'age-encryption'
import { UsageError } from '../../exit-codes.ts'
import { filesBelow } from '../../files.ts'
import { decrypterWith } from './age-keys.ts'
import { backupAt, readableManifest } from './kept-backups.ts'

export interface DecryptOptions {
  /** File with the secret keys of age; needed only if the backup is encrypted. */
  readonly identity: string | undefined
  /** Folder for a decrypted copy, which is removed afterwards. */
  readonly scratch: string
  /** Paths of files that are needed; default: all. */
  readonly wanted?: (path: string) => boolean
  /** True: a backup that is damaged, or encrypted to another key, counts as a folder without a trail. */
  readonly mayBeDamaged?: boolean
}

/**
 * Runs `use` with a backup whose files are not encrypted.
 * @throws UsageError without an identity; CipherlogError `ERR_KEY_MISSING` if it does not fit, `ERR_BACKUP_FOLDER` if a file is damaged.
 */
export async function withDecrypted<T>(
  backup: string,
  { identity, scratch, wanted = () => true, mayBeDamaged = false }: DecryptOptions,
  use: (folder: string) => Promise<T>,
): Promise<T> {
  if (!isEncrypted(backup)) return use(backup)
  if (identity === undefined && mayBeDamaged) return use(backup)
  if (identity === undefined) throw await needsIdentity(backup)
  await mkdir(scratch, { recursive: true })
  const copy = await mkdtemp(join(scratch, 'decrypted-'))
  try {
    try {
      await decryptTo(copy, backup, identity, wanted)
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
  wanted: (path: string) => boolean = () => true,
): Promise<void> {
  if (!isEncrypted(backup)) throw new UsageError(`${backup} is not encrypted.`)
  const decrypter = await decrypterWith(identity)
  for await (const path of filesBelow(backup)) {
    const name = path.replace(/\.age$/, '')
    if (name !== path && wanted(name)) await decryptFile(join(backup, path), join(to, name), decrypter)
  }
}

/** Resolves a path to a backup whose files can be read directly. @throws UsageError if they are encrypted. */
export async function openedBackupAt(path: string): Promise<string> {
  const backup = await backupAt(path)
  if (isEncrypted(backup)) throw await needsIdentity(backup)
  return backup
}

/** It does not rely on the manifest, which may be damaged. */
export const isEncrypted = (backup: string): boolean =>
  [`${backupFiles.genesis}.age`, backupFiles.digests].some((name) => existsSync(join(backup, name)))

async function needsIdentity(backup: string): Promise<UsageError> {
  const recipients = (await readableManifest(backup))?.encryptedTo.join(', ') ?? 'a key of age'
  return new UsageError(
    `${backup} is encrypted to ${recipients}. Give the file with that key with --identity, or decrypt the backup first with \`cipherlog backup open\`.`,
  )
}

async function decryptFile(from: string, to: string, decrypter: Decrypter): Promise<void> {
  await mkdir(dirname(to), { recursive: true, mode: 0o700 })
  try {
    const plain = await decrypter.decrypt(Readable.toWeb(createReadStream(from)) as ReadableStream<Uint8Array>)
    await writeFileWithHoles(to, plain)
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).syscall !== undefined) throw cause
    const isOtherKey = /no identity matched/i.test((cause as Error).message)
    throw isOtherKey
      ? new CipherlogError('ERR_KEY_MISSING', `None of these keys opens ${from}.`, { cause })
      : new CipherlogError('ERR_BACKUP_FOLDER', `${from} is damaged: ${(cause as Error).message}.`, { cause })
  }
}
