/** Reads and writes files that the user names. Errors contain the path. */
import type { ReadStream } from 'node:fs'
import { access, constants, lstat, mkdir, mkdtemp, open, readdir, readFile, stat, writeFile } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { CipherlogError, decodeFileText, DecodeError, plainBytes, utf8 } from '@cipherlog/core'
import { followLinks, replaceFile, syncDirectory } from '@cipherlog/core/files'
import { rename } from '@cipherlog/core/rename'
import type { TrustPolicy } from '@cipherlog/format'

/** @throws CipherlogError `ERR_FILE`, also if it has more than `bytesMax` bytes */
export async function readBytes(path: string, bytesMax = Infinity): Promise<Uint8Array> {
  try {
    const { size } = await stat(path)
    if (size > bytesMax) {
      throw new CipherlogError('ERR_FILE', `${path} has ${size} bytes, more than ${bytesMax}.`, { details: { path } })
    }
    return plainBytes(await readFile(path))
  } catch (cause) {
    if (cause instanceof CipherlogError) throw cause
    throw cannotBe('read', path, cause)
  }
}

/**
 * The files and links below a folder, by their relative paths with `/`. It reads one folder at a time, because the paths of a long
 * trail do not fit into memory.
 */
export async function* filesBelow(folder: string): AsyncGenerator<string> {
  for (const entry of await readdir(folder, { withFileTypes: true })) {
    if (!entry.isDirectory()) yield entry.name
    else for await (const path of filesBelow(join(folder, entry.name))) yield `${entry.name}/${path}`
  }
}

/** For files that may be larger than memory. @throws CipherlogError `ERR_FILE` */
export async function openStream(path: string): Promise<ReadStream> {
  try {
    return (await open(path)).createReadStream()
  } catch (cause) {
    throw cannotBe('read', path, cause)
  }
}

/**
 * Text without its byte order mark. @throws CipherlogError `ERR_FILE`, also if it is neither UTF-8 nor marked UTF-16
 */
export async function readText(path: string): Promise<string> {
  return textOf(await readBytes(path), path)
}

/** As {@link readText}, for a file that has been read. */
export function textOf(bytes: Uint8Array, path: string): string {
  try {
    return decodeFileText(bytes).text
  } catch (cause) {
    throw new CipherlogError('ERR_FILE', `${path} ${(cause as Error).message}`, { cause, details: { path } })
  }
}

/**
 * Writes a new file.
 * @param mode - 0o600 for secrets.
 * @throws CipherlogError `ERR_FILE` if it exists or cannot be written
 */
export async function writeNew(path: string, content: Uint8Array | string, mode = 0o644): Promise<void> {
  try {
    await writeFile(path, content, { flag: 'wx', mode, flush: true })
    await syncDirectory(dirname(path))
  } catch (cause) {
    throw cannotBe('written', path, cause)
  }
}

/**
 * Replaces a file as a whole, and durably: after a crash or a power loss it is the old one or the new one. A symbolic link
 * stays, and its target is replaced.
 * @param mode - 0o600 for a file that only its owner may read.
 * @throws CipherlogError `ERR_FILE`
 */
export async function replaceContent(path: string, content: Uint8Array | string, mode = 0o666): Promise<void> {
  try {
    await replaceFile(path, typeof content === 'string' ? utf8(content) : content, undefined, mode)
  } catch (cause) {
    throw cannotBe('written', path, cause)
  }
}

/**
 * Creates an empty folder under another name, for {@link moveIntoPlace}.
 * @returns also the path that it will get: that of `folder`, or of its target if it is a symbolic link.
 */
export async function createDraft(folder: string): Promise<{ readonly draft: string; readonly target: string }> {
  const target = await followLinks(resolve(folder))
  await createFolder(dirname(target))
  return { draft: await mkdtemp(join(dirname(target), `.${basename(target)}-`)), target }
}

/** Gives a folder that was written under another name its final one. After a power loss it is there whole, or not at all. */
export async function moveIntoPlace(draft: string, folder: string): Promise<void> {
  const { syncFolder } = await import('@cipherlog/storage/copy-files')
  await syncFolder(draft)
  await rename(draft, folder)
  await syncDirectory(dirname(folder))
}

/** Renames a file or folder whose content is durable already. */
export async function renameDurably(from: string, to: string): Promise<void> {
  await rename(from, to)
  for (const folder of new Set([dirname(to), dirname(from)])) await syncDirectory(folder)
}

/** @throws CipherlogError `ERR_FILE` if there is something at `path`, even a link to a missing file, or if that cannot be determined */
export async function requireAbsent(path: string): Promise<void> {
  try {
    await lstat(path)
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code === 'ENOENT') return
    throw cannotBe('written', path, cause)
  }
  throw new CipherlogError('ERR_FILE', `${path} exists, and is not overwritten; choose another name.`)
}

/** @throws CipherlogError `ERR_FILE` unless a new file can be created at `path` */
export async function requireWritable(path: string): Promise<void> {
  await requireAbsent(path)
  try {
    await access(dirname(path), constants.W_OK | constants.X_OK)
  } catch (cause) {
    throw cannotBe('written', path, cause)
  }
}

/** Reads and decodes a file. @throws CipherlogError `ERR_FILE` with the file's name, for any error of `decode` */
async function readDecoded<T>(path: string, what: string, decode: (bytes: Uint8Array) => T): Promise<T> {
  const bytes = await readBytes(path)
  try {
    return decode(bytes)
  } catch (cause) {
    if (!(cause instanceof DecodeError)) throw cause
    throw new CipherlogError('ERR_FILE', `${path} is not ${what}: ${cause.message}`, { cause, details: { path } })
  }
}

/** @throws CipherlogError `ERR_FILE`; PolicyError `ERR_POLICY_WITNESSES` */
export async function readTrustPolicy(file: string): Promise<TrustPolicy> {
  const { decodeTrustPolicy } = await import('@cipherlog/registry')
  return readDecoded(file, 'a trust policy', decodeTrustPolicy)
}

/**
 * A full disk, or a folder that is missing or inaccessible, is not an internal error.
 * @returns `ERR_FILE` if the system refused an operation on a file; any other error unchanged.
 */
export function withFileErrors(error: unknown): unknown {
  const { code = '', path } = (error ?? {}) as NodeJS.ErrnoException
  if (!refusals.has(code)) return error
  const message = `${path ?? 'A file'} cannot be used${why(error)}.`
  return new CipherlogError('ERR_FILE', message, { cause: error, details: path === undefined ? {} : { path } })
}

function cannotBe(done: 'read' | 'written', path: string, cause: unknown): CipherlogError {
  return new CipherlogError('ERR_FILE', `${path} cannot be ${done}${why(cause)}.`, { cause, details: { path } })
}

const refusals: ReadonlySet<string> = new Set(['ENOENT', 'EACCES', 'EISDIR', 'ENOTDIR', 'EROFS', 'ENOSPC'])

const reasons: Readonly<Record<string, string>> = {
  ENOENT: ': there is no such file or folder',
  EEXIST: ': it exists, and is not overwritten',
  EACCES: ': permission denied',
  EISDIR: ': it is a folder',
  ENOTDIR: ': a part of the path is a file, not a folder',
  EROFS: ': the disk is read-only',
  ENOSPC: ': the disk is full',
}

const why = (cause: unknown): string => reasons[(cause as NodeJS.ErrnoException).code ?? ''] ?? ''

/** Creates a folder and those above it, with names that survive a power cut. */
export async function createFolder(path: string, mode?: number): Promise<void> {
  const first = await mkdir(resolve(path), { recursive: true, mode })
  if (first === undefined) return
  for (let each = resolve(path); each.length >= first.length; each = dirname(each)) await syncDirectory(dirname(each))
}
