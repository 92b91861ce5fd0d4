/**
 * The interface to the file system: the few operations that storage needs, all asynchronous.
 *
 * Invariant: bytes are durable once `datasync` has returned, or `write` in a file that was opened `durable`. A name is
 * durable once `syncDirectory` of its directory has returned. Before that, a crash may keep, lose or tear any change,
 * in any order. Paths are relative to the disk's root and joined by `/`; `''` is the root.
 */

/** An open file, read and written at explicit positions. */
export interface DiskFile {
  /** Length in bytes. */
  size(): Promise<number>
  /** Reads `length` bytes from `position`, or fewer at the end of the file. The memory is new. */
  read(position: number, length: number): Promise<Uint8Array>
  /** Fills a short array from `position`, if that needs no wait. Otherwise it returns false. */
  fillAtOnce?(into: Uint8Array, position: number): boolean
  /** Writes all of `bytes`, which must not change before the call returns. Extends the file as needed. */
  write(bytes: Uint8Array, position: number): Promise<void>
  /** Truncates or extends (with zeros) to `size` bytes. */
  truncate(size: number): Promise<void>
  /** Makes everything written so far durable, and the file's length. */
  datasync(): Promise<void>
  close(): Promise<void>
}

export interface DirectoryEntry {
  readonly name: string
  readonly isDirectory: boolean
}

export interface Disk {
  /**
   * Opens a file for reading and writing; creates it if it is missing.
   * @param durable - every write returns only once it is durable (O_DSYNC): one system call instead of two.
   * @param readOnly - the file must exist, and nothing is ever written to it.
   */
  open(path: string, options?: { readonly durable?: boolean; readonly readOnly?: boolean }): Promise<DiskFile>
  /** The whole file, or undefined if there is none. */
  readFile(path: string): Promise<Uint8Array | undefined>
  /** Names in a directory, in any order; none if the directory does not exist. */
  list(directory: string): Promise<DirectoryEntry[]>
  /** Creates a directory whose parent exists; nothing happens if it is there. */
  makeDirectory(path: string): Promise<void>
  /** Replaces `to` atomically, within one directory. */
  rename(from: string, to: string): Promise<void>
  /** Removes a file; nothing happens if it is missing. */
  remove(path: string): Promise<void>
  /** Removes an empty directory; nothing happens if it is missing. */
  removeDirectory(path: string): Promise<void>
  /** Makes the names in a directory durable. */
  syncDirectory(path: string): Promise<void>
  /** The bytes that can still be written; infinite if the disk does not say. */
  freeBytes?(): Promise<number>
}

/** Writes a new or existing file so that after a crash it holds the old bytes or all the new ones. */
export function replaceFile(disk: Disk, path: string, bytes: Uint8Array): Promise<void> {
  return replaceFileWith(disk, path, async (file) => {
    await file.truncate(0)
    await file.write(bytes, 0)
  })
}

/** As {@link replaceFile}. @param write - replaces all bytes of a temporary file, which a crash may have left. */
export async function replaceFileWith(
  disk: Disk,
  path: string,
  write: (file: DiskFile) => Promise<void>,
): Promise<void> {
  const temporary = `${path}.tmp`
  await withFile(disk, temporary, async (file) => {
    await write(file)
    await file.datasync()
  })
  await disk.rename(temporary, path)
  await disk.syncDirectory(parentOf(path))
}

/** Opens a file while `use` runs. Creates it if it is missing. */
export async function withFile<T>(
  disk: Disk,
  path: string,
  use: (file: DiskFile) => Promise<T>,
  options?: Parameters<Disk['open']>[1],
): Promise<T> {
  const file = await disk.open(path, options)
  try {
    return await use(file)
  } finally {
    await file.close()
  }
}

/** Writes into an existing file, with one sync for all writes. A crash before the sync may keep any of them. */
export async function writeTogether(
  disk: Disk,
  path: string,
  writes: readonly { readonly position: number; readonly bytes: Uint8Array }[],
): Promise<void> {
  if (writes.length === 0) return
  await withFile(disk, path, async (file) => {
    for (const { position, bytes } of writes) await file.write(bytes, position)
    await file.datasync()
  })
}

/** The directory of a path. */
export function parentOf(path: string): string {
  return path.slice(0, Math.max(0, path.lastIndexOf('/')))
}

/** Removes a folder with everything in it; nothing happens if it is missing. */
export async function removeFolder(disk: Disk, folder: string): Promise<void> {
  for (const { name, isDirectory } of await disk.list(folder)) {
    const path = `${folder}/${name}`
    await (isDirectory ? removeFolder(disk, path) : disk.remove(path))
  }
  await disk.removeDirectory(folder)
}
