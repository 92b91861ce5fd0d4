/** Writes the files of a trail. Creates directories as needed, and remembers the unsynced files. */
import { type Disk, type DiskFile, parentOf, replaceFile, withFile } from '../disk/disk.ts'

export class TrailFiles {
  readonly #disk: Disk
  readonly #directories = new Set([''])
  /** The files that were changed since the last sync, and whether their bytes are durable already. */
  #files = new Map<string, boolean>()
  /** Directories with unsynced changes. */
  #names = new Set<string>()
  /** By directory, a file whose name is durable there: leaves are appended to the same pack again and again. */
  readonly #durable = new Map<string, string>()

  constructor(disk: Disk) {
    this.#disk = disk
  }

  /** Writes at `position` of a file. Creates the file if it is missing. */
  write(path: string, bytes: Uint8Array, position = 0): Promise<void> {
    return this.change(path, (file) => file.write(bytes, position))
  }

  /** Writes a whole file whose bytes are durable at once. Its name is durable after the next {@link sync}. */
  async writeSynced(path: string, bytes: Uint8Array): Promise<void> {
    await this.#makeDirectory(parentOf(path))
    await withFile(this.#disk, path, (file) => file.write(bytes, 0), { durable: true })
    this.#changed(path, true)
  }

  /**
   * Opens a file once for several changes. Creates it if it is missing.
   * @param isSynced - a {@link sync} follows at once, and need not open the file again.
   */
  async change(path: string, use: (file: DiskFile) => Promise<void>, isSynced = false): Promise<void> {
    await this.#makeDirectory(parentOf(path))
    await withFile(this.#disk, path, async (file) => {
      await use(file)
      if (isSynced) await file.datasync()
    })
    this.#changed(path, isSynced)
  }

  #changed(path: string, isSynced: boolean): void {
    this.#files.set(path, isSynced)
    if (this.#durable.get(parentOf(path)) !== path) this.#names.add(parentOf(path))
  }

  /** Replaces a file. After a crash it holds all of the old bytes or all of the new ones. */
  async replace(path: string, bytes: Uint8Array): Promise<void> {
    await this.#makeDirectory(parentOf(path))
    await replaceFile(this.#disk, path, bytes)
  }

  /** Renames a synced file over another one in the same directory. */
  async rename(from: string, to: string): Promise<void> {
    await this.#disk.rename(from, to)
    this.#durable.delete(parentOf(to))
    this.#names.add(parentOf(to))
  }

  async truncate(path: string, size: number): Promise<void> {
    await withFile(this.#disk, path, (file) => file.truncate(size))
    this.#files.set(path, false)
  }

  async remove(path: string): Promise<void> {
    await this.#disk.remove(path)
    this.#files.delete(path)
    this.#durable.delete(parentOf(path))
    this.#names.add(parentOf(path))
  }

  /** Removes an empty directory. */
  async removeDirectory(path: string): Promise<void> {
    await this.#disk.removeDirectory(path)
    this.#directories.delete(path)
    this.#names.delete(path)
    this.#names.add(parentOf(path))
  }

  /** Makes all earlier writes durable. One file at a time, because the log's syncs need a free thread. */
  async sync(): Promise<void> {
    const [files, names] = [this.#files, this.#names]
    this.#files = new Map()
    this.#names = new Set()
    for (const [path, isSynced] of files) if (!isSynced) await withFile(this.#disk, path, (file) => file.datasync())
    for (const path of names) await this.#disk.syncDirectory(path)
    for (const path of files.keys()) if (names.has(parentOf(path))) this.#durable.set(parentOf(path), path)
  }

  async #makeDirectory(path: string): Promise<void> {
    if (this.#directories.has(path)) return
    await this.#makeDirectory(parentOf(path))
    await this.#disk.makeDirectory(path)
    this.#directories.add(path)
    this.#names.add(parentOf(path))
  }
}
