/** Cheaper storage for files that never change again: a folder on another disk (here), or an object store (s3/). */
import { CipherlogError, equalBytes } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { type Disk, parentOf, replaceFileWith } from '../disk/disk.ts'
import { inPieces, writeWithHoles, type Pieces } from '../disk/holes.ts'

/** Bytes that are read or written at once. */
export const archivePieceBytes: number = 16 * 1024 * 1024

/** All methods throw `ERR_UNAVAILABLE` if the archive does not answer. */
export interface Archive {
  /** Undefined if there is no such file. */
  size(path: string): Promise<number | undefined>
  /** @throws also if the file is missing or shorter. */
  read(path: string, start: number, length: number): Promise<Uint8Array>
  /** Writes a whole file, or replaces it. @param piece - reads the new content. */
  write(path: string, size: number, piece: Pieces): Promise<void>
  /** Leaves no version of the file. */
  remove(path: string): Promise<void>
}

/** An archive in a folder, which must exist: it could be on a disk that is not mounted. */
export function folderArchive(disk: Disk, name: string): Archive {
  const made = new Set([''])
  async function makeDirectory(path: string): Promise<void> {
    if (made.has(path)) return
    await makeDirectory(parentOf(path))
    await disk.makeDirectory(path)
    await disk.syncDirectory(parentOf(path))
    made.add(path)
  }
  const open = (path: string) => disk.open(path, { readOnly: true })
  return {
    size: (path) =>
      answered(name, async () => {
        const file = await unlessMissing(open(path))
        return file && file.size().finally(() => file.close())
      }),
    read: (path, start, length) =>
      answered(name, async () => {
        const file = await open(path)
        const bytes = await file.read(start, length).finally(() => file.close())
        if (bytes.length !== length) throw new Error(`${path} ends too early`)
        return bytes
      }),
    write: (path, size, piece) =>
      answered(name, async () => {
        await makeDirectory(parentOf(path))
        await replaceFileWith(disk, path, (file) => writeWithHoles(file, inPieces(size, piece, archivePieceBytes)))
      }),
    remove: (path) => answered(name, () => disk.remove(path)),
  }
}

/** Runs a request to the archive, and turns its errors into an `ERR_UNAVAILABLE` that names the archive. */
export async function answered<T>(name: string, ask: () => Promise<T>): Promise<T> {
  try {
    return await ask()
  } catch (cause) {
    const reason = cause instanceof Error ? cause.message : 'no reason is known'
    throw new CipherlogError(
      'ERR_UNAVAILABLE',
      `Old files of the trail are in ${name}, which cannot be read or written (${reason}); ask another replica.`,
      { cause },
    )
  }
}

/** Whether two files of this size have the same bytes. */
export async function isSame(size: number, one: Pieces, other: Pieces): Promise<boolean> {
  for (let at = 0; at < size; at += archivePieceBytes) {
    const length = Math.min(archivePieceBytes, size - at)
    if (!equalBytes(await one(at, length), await other(at, length))) return false
  }
  return true
}
