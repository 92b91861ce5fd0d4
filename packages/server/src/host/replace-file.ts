/** Reads, replaces and removes small files by their paths. Each function throws `ERR_STORAGE_FAILED` if the disk fails. */
import { basename, dirname } from 'node:path'
import { followLinks } from '@cipherlog/core/files'
import { createFileDisk, replaceFile as replaceOnDisk, StorageFailedError, type Disk } from '@cipherlog/storage'

/** After a crash the file has the old content or the new. The new content is durable when the promise resolves. */
export function replaceFile(file: string, bytes: Uint8Array): Promise<void> {
  return inFolderOf(file, (disk, name) => replaceOnDisk(disk, name, bytes))
}

/** The removal is durable when the promise resolves. A missing file is no error. */
export function removeFile(file: string): Promise<void> {
  return inFolderOf(file, async (disk, name) => {
    await disk.remove(name)
    await disk.syncDirectory('')
  })
}

/** Returns undefined if the file is missing. */
export function readIfThere(file: string): Promise<Uint8Array | undefined> {
  return inFolderOf(file, (disk, name) => disk.readFile(name))
}

/** As {@link readIfThere}. A file system with checksums reports damage as EIO, and such a file reads as empty, which no parser accepts. */
export function readMarker(file: string): Promise<Uint8Array | undefined> {
  return readIfThere(file).catch((error: unknown) => {
    if (((error as Error).cause as NodeJS.ErrnoException).code !== 'EIO') throw error
    return new Uint8Array(0)
  })
}

async function inFolderOf<T>(file: string, use: (disk: Disk, name: string) => Promise<T>): Promise<T> {
  try {
    const path = await followLinks(file)
    return await use(createFileDisk(dirname(path)), basename(path))
  } catch (cause) {
    throw new StorageFailedError(file, cause)
  }
}
