/**
 * The disk of a trail whose old files can be in an archive. Readers see no difference. A file that is written again,
 * because a body in it is erased, is fetched back first, and its copy in the archive is removed.
 *
 * The file `archived.json` says where the archive is, and how many tiles have moved. Files of these tiles are here or
 * in the archive, and a local file takes precedence. The hashes of inner nodes never move.
 *
 * Invariants:
 * - A file is removed here only after its copy was read back and had the same bytes.
 * - An old file is changed only after its copy is gone. The marker names a tile before its bodies are uploaded, so that
 *   this also holds after a move that was interrupted.
 * - Only old files wait for the archive.
 */
import { CipherlogError, errorCode, SerialQueue } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { bodyPath, bundlePath, entriesPath, tilePath, tileWidthMax } from '@cipherlog/merkle/verify'
import { type Disk, type DiskFile, type DirectoryEntry, parentOf, replaceFileWith, withFile } from '../disk/disk.ts'
import { inPieces, writeWithHoles, type Pieces } from '../disk/holes.ts'
import { TrailDamagedError } from '../errors.ts'
import { tileOf } from '../trail/recover-trail.ts'
import { readLeavesBeforeGap } from '../trail/trail-from.ts'
import type { ArchiveFailures } from '../trail/trail-store.ts'
import { archiveMarkerPath, parseArchiveMarker, writeArchiveMarker, type ArchiveMarker } from './archive-marker.ts'
import { type Archive, archivePieceBytes, isSame } from './archive.ts'

const pathsOf = (tile: number): string[] => [entriesPath(tile), tilePath(0, tile), bundlePath(tile), bodyPath(tile)]

type OpenArchive = (location: string, signal: AbortSignal) => Archive

export class ArchivedDisk implements Disk {
  readonly #disk: Disk
  readonly #openArchive: OpenArchive
  readonly #closing = new AbortController()
  #location: string | undefined
  #archive: Archive | undefined
  /** Files of tiles below this may be in the archive only. */
  #to: number
  /** The number of tiles in the marker. The archive has no bodies of later ones. */
  #recordedTiles: number
  /** Old files that are here, and whose copy was removed. */
  readonly #withoutCopy = new Set<string>()
  #failures: ArchiveFailures | undefined
  /** Other files of tiles that are open, by path. They cannot move before they are closed. */
  readonly #open = new Map<string, number>()
  /** Called when one of them is closed. */
  #onClosed = (): void => {}
  /** The full tiles that were here at the last listing and have not moved since, the oldest last, and the newest of all. */
  #listed: { readonly tiles: number[]; readonly newest: number } = { tiles: [], newest: 0 }
  /** Changes of old files run one after the other. */
  readonly #queue = new SerialQueue()

  private constructor(disk: Disk, openArchive: OpenArchive, marker: ArchiveMarker | undefined) {
    this.#disk = disk
    this.#openArchive = openArchive
    this.#location = marker?.place
    this.#archive = marker && openArchive(marker.place, this.#closing.signal)
    this.#to = this.#recordedTiles = marker?.tiles ?? 0
  }

  /**
   * @param openArchive - opens the archive at a location. If that does not answer, only the archived files are
   *   unreadable.
   */
  static async open(disk: Disk, openArchive: OpenArchive): Promise<ArchivedDisk> {
    const bytes = await disk.readFile(archiveMarkerPath)
    const marker = bytes && parseArchiveMarker(bytes)
    if (bytes !== undefined && marker === undefined)
      throw new TrailDamagedError(archiveMarkerPath, 'does not contain a valid archive location')
    return new ArchivedDisk(disk, openArchive, marker)
  }

  /** Number of tiles, from the first on, whose files can be in the archive. */
  get tilesMoved(): number {
    return this.#to
  }

  /** Whether a file is in the archive only. */
  async isArchived(path: string): Promise<boolean> {
    return this.#isOld(path) && !(await this.#isHere(path))
  }

  /** Reads and removals in the archive that have failed since the last call. */
  takeFailures(): ArchiveFailures | undefined {
    const failures = this.#failures
    this.#failures = undefined
    return failures
  }

  /** Counts a file whose bytes are not those that were moved. @returns the error for its reader. */
  damaged(path: string, cause: Error): CipherlogError {
    const message = `${this.#location} returned other bytes than were stored (${path}); ask another replica.`
    return this.#counted(new CipherlogError('ERR_UNAVAILABLE', message, { cause }))
  }

  /** Ends the requests to the archive, so that no caller waits for an archive that does not answer. */
  close(): void {
    this.#closing.abort()
  }

  #counted(last: CipherlogError): CipherlogError {
    this.#failures = { count: (this.#failures?.count ?? 0) + 1, last }
    return last
  }

  async #ask<T>(ask: (archive: Archive) => Promise<T>): Promise<T> {
    try {
      return await ask(this.#archive!)
    } catch (error) {
      throw errorCode(error) === 'ERR_UNAVAILABLE' ? this.#counted(error as CipherlogError) : error
    }
  }

  #isOld(path: string): boolean {
    const tile = this.#to === 0 ? undefined : tileOf(path)
    if (tile === undefined || tile.index >= this.#to || (tile.kind === 'hashes' && tile.level > 0)) return false
    return !('width' in tile) || tile.width === tileWidthMax
  }

  /** Runs `use` on the local copy of an old file. Returns undefined if there is none. */
  async #here<T>(path: string, use: (file: DiskFile) => Promise<T>): Promise<T | undefined> {
    const file = await unlessMissing(this.#disk.open(path, { readOnly: true }))
    return file && use(file).finally(() => file.close())
  }

  async #size(path: string): Promise<number> {
    const size = (await this.#here(path, (file) => file.size())) ?? (await this.#ask((archive) => archive.size(path)))
    if (size !== undefined) return size
    // An archive that is not mounted lacks every file, and has lost none.
    await this.#ask(() => this.#checkArchive())
    throw this.#counted(this.#lacks(path, new TrailDamagedError(path, 'is missing in the archive')))
  }

  async #read(path: string, start: number, length: number): Promise<Uint8Array> {
    const here = await this.#here(path, (file) => file.read(start, length))
    if (here !== undefined) return here
    const size = await this.#size(path)
    return this.#ask((archive) => archive.read(path, start, Math.max(0, Math.min(length, size - start))))
  }

  async #isHere(path: string): Promise<boolean> {
    return (await this.#here(path, () => Promise.resolve(true))) ?? false
  }

  /** Copies a file from the archive. */
  async #fetch(path: string): Promise<void> {
    const size = await this.#size(path)
    for (const directory of ancestorsOf(path)) await this.#disk.makeDirectory(directory)
    const piece: Pieces = (start, length) => this.#ask((archive) => archive.read(path, start, length))
    await replaceFileWith(this.#disk, path, (file) => writeWithHoles(file, inPieces(size, piece, archivePieceBytes)))
  }

  /** Fetches a file back and removes its archived copy, which may hold a body that is about to be erased. */
  async #bringBack(path: string): Promise<void> {
    if (await this.#isHere(path)) {
      // A removal in a folder whose disk is not mounted would seem to succeed.
      if (this.#mayHaveCopy(path)) await this.#ask(() => this.#checkArchive())
    } else await this.#fetch(path)
    await this.#removeCopy(path)
  }

  #mayHaveCopy(path: string): boolean {
    return tileOf(path)!.index < this.#recordedTiles && !this.#withoutCopy.has(path)
  }

  async #removeCopy(path: string): Promise<void> {
    if (!this.#mayHaveCopy(path)) return
    await this.#ask((archive) => archive.remove(path))
    this.#withoutCopy.add(path)
  }

  async open(path: string, options?: { readonly durable?: boolean; readonly readOnly?: boolean }): Promise<DiskFile> {
    if (!this.#isOld(path)) return this.#openHere(path, options)
    const change = (use: (file: DiskFile) => Promise<void>): Promise<void> =>
      this.#queue.run(async () => {
        await this.#bringBack(path)
        await withFile(this.#disk, path, use, { durable: options?.durable ?? false })
      })
    return {
      size: () => this.#size(path),
      read: (position, length) => this.#read(path, position, length),
      write: (bytes, position) => change((file) => file.write(bytes, position)),
      truncate: (size) => change((file) => file.truncate(size)),
      // A file that has moved meanwhile is durable in the archive.
      datasync: () => this.#queue.run(async () => void (await this.#here(path, (file) => file.datasync()))),
      close: () => Promise.resolve(),
    }
  }

  async #openHere(path: string, options: Parameters<Disk['open']>[1]): Promise<DiskFile> {
    if (!path.startsWith('tile/')) return this.#disk.open(path, options)
    const add = (change: number): void => {
      const count = (this.#open.get(path) ?? 0) + change
      if (count > 0) this.#open.set(path, count)
      else {
        this.#open.delete(path)
        this.#onClosed()
      }
    }
    add(1)
    try {
      const file = await this.#disk.open(path, options)
      return {
        size: () => file.size(),
        read: (position, length) => file.read(position, length),
        write: (bytes, position) => file.write(bytes, position),
        truncate: (size) => file.truncate(size),
        datasync: () => file.datasync(),
        close: () => file.close().finally(() => add(-1)),
      }
    } catch (error) {
      add(-1)
      throw error
    }
  }

  async readFile(path: string): Promise<Uint8Array | undefined> {
    const here = await this.#disk.readFile(path)
    return here === undefined && this.#isOld(path) ? this.#read(path, 0, await this.#size(path)) : here
  }

  async list(directory: string): Promise<DirectoryEntry[]> {
    const here = await this.#disk.list(directory)
    const names = new Set(here.map(({ name }) => name))
    return [...here, ...this.#oldNames(directory).filter(({ name }) => !names.has(name))]
  }

  /** Names in a directory as if all old files were here. `x001/067` is tile 1067. */
  #oldNames(directory: string): DirectoryEntry[] {
    const match = /^tile\/(entries|0|bundle|body)((?:\/x\d{3})*)$/.exec(directory)
    if (match === null) return []
    const above = Number(match[2]!.replaceAll('/x', '') || 0) * 1000
    const names: DirectoryEntry[] = []
    for (let digits = 0; digits < 1000 && above + digits < this.#to; digits++) {
      const name = String(digits).padStart(3, '0')
      names.push({ name, isDirectory: false })
      if (above + digits > 0 && (above + digits) * 1000 < this.#to) names.push({ name: `x${name}`, isDirectory: true })
    }
    return names
  }

  makeDirectory(path: string): Promise<void> {
    return this.#disk.makeDirectory(path)
  }

  rename(from: string, to: string): Promise<void> {
    // Each checkpoint is published by a rename, and must not wait for an upload.
    if (!this.#isOld(to)) return this.#disk.rename(from, to)
    return this.#queue.run(async () => {
      await this.#disk.rename(from, to)
      // The archived copy may hold bodies that are erased in the new file.
      await this.#disk.syncDirectory(parentOf(to))
      await this.#removeCopy(to)
    })
  }

  async remove(path: string): Promise<void> {
    await this.#disk.remove(path)
    if (this.#isOld(path)) await this.#ask((archive) => archive.remove(path))
  }

  removeDirectory(path: string): Promise<void> {
    return this.#disk.removeDirectory(path)
  }

  async freeBytes(): Promise<number> {
    return (await this.#disk.freeBytes?.()) ?? Infinity
  }

  syncDirectory(path: string): Promise<void> {
    return this.#disk.syncDirectory(path)
  }

  /**
   * Moves the files of the oldest finished tile that is here, and not among the newest `keepTiles`.
   * @param location - the location of the archive.
   * @returns false if there is none.
   * @throws `ERR_UNAVAILABLE`; nothing is lost.
   */
  moveOldest(location: string, keepTiles: number): Promise<boolean> {
    return this.#queue.run(async () => {
      // During a backfill only the tiles before the gap can move, because the marker names all tiles up to the last one moved.
      const end = (await readLeavesBeforeGap(this.#disk)) / tileWidthMax
      if (end === 0) return false
      const next = (): number | undefined => {
        const tile = this.#listed.tiles.at(-1)
        return tile !== undefined && tile < end && tile + keepTiles <= this.#listed.newest ? tile : undefined
      }
      // One listing serves many moves: the trail of a restored cluster can have millions of files here.
      if (next() === undefined) await this.#list(end)
      const tile = next()
      if (tile === undefined) return false
      if (this.#location !== undefined && this.#location !== location) {
        throw unavailable(
          `Old files of the trail are in ${this.#location}; move them to ${location}, and name it in ${archiveMarkerPath}, without a checksum.`,
        )
      }
      this.#location = location
      this.#archive ??= this.#openArchive(location, this.#closing.signal)
      await this.#move(tile)
      this.#listed.tiles.pop()
      return true
    })
  }

  /**
   * Copies all old files back, and forgets the archive, whose files stay. This makes a copy of a trail self-contained.
   */
  async bringAll(): Promise<void> {
    for (let tile = 0; tile < this.#to; tile++) {
      for (const path of pathsOf(tile)) if ((await this.#isHere(path)) === false) await this.#fetch(path)
    }
    this.#to = this.#recordedTiles = 0
    await this.#disk.remove(archiveMarkerPath)
    await this.#disk.syncDirectory('')
  }

  /**
   * Removes the files in the archive, before the trail itself is deleted. No erasure would reach them afterwards. It can be
   * repeated.
   * @throws `ERR_UNAVAILABLE`, also after {@link close}.
   */
  async removeArchived(): Promise<void> {
    await this.#checkArchive()
    // The records of the last tile stay, because they show a later attempt that the archive is mounted.
    const kept = this.#to > 0 && entriesPath(this.#to - 1)
    for (let tile = 0; tile < this.#to; tile++) {
      if (this.#closing.signal.aborted) throw unavailable(`The removal of old files in ${this.#location} was stopped.`)
      for (const path of pathsOf(tile)) if (path !== kept) await this.#archive!.remove(path)
    }
  }

  /** @param end - tiles from this one on are left out: the backfill may still add older ones. */
  async #list(end: number): Promise<void> {
    const finished = await this.#tilesHere('tile/entries')
    const all = new Set([
      ...finished,
      ...(await this.#tilesHere('tile/bundle')),
      ...(await this.#tilesHere('tile/body')),
    ])
    const newest = finished.reduce((most, each) => Math.max(most, each), this.#to - 1)
    this.#listed = { tiles: [...all].filter((tile) => tile < end).sort((a, b) => b - a), newest }
  }

  /** Numbers of the full tiles in a local directory. */
  async #tilesHere(directory: string): Promise<number[]> {
    const found: number[] = []
    for (const { name, isDirectory } of await this.#disk.list(directory)) {
      const path = `${directory}/${name}`
      if (!isDirectory) {
        const tile = tileOf(path)
        if (tile !== undefined) found.push(tile.index)
      } else if (!name.endsWith('.p')) for (const tile of await this.#tilesHere(path)) found.push(tile)
    }
    return found
  }

  async #move(tile: number): Promise<void> {
    await this.#checkArchive()
    const paths = pathsOf(tile)
    // From here on the files are opened as old ones, which can move while they are open.
    this.#to = Math.max(this.#to, tile + 1)
    while (paths.some((path) => this.#open.has(path))) {
      await new Promise<void>((resolve) => {
        this.#onClosed = resolve
      })
    }
    for (const path of paths) {
      // The other files come first, so that the marker never names a location that has not worked yet.
      if (path === bodyPath(tile)) await this.#writeMarker()
      await this.#here(path, (file) => this.#copy(path, file))
    }
    for (const path of paths) await this.#disk.remove(path)
  }

  async #writeMarker(): Promise<void> {
    const marker: ArchiveMarker = { place: this.#location!, tiles: this.#to }
    await writeArchiveMarker(this.#disk, marker)
    this.#recordedTiles = marker.tiles
  }

  /** A folder can be there although its disk is not mounted. It then lacks the files that were moved last. */
  async #checkArchive(): Promise<void> {
    if (this.#to === 0) return
    const last = entriesPath(this.#to - 1)
    if ((await this.#isHere(last)) || (await this.#archive!.size(last)) !== undefined) return
    throw this.#lacks(last)
  }

  #lacks(path: string, cause?: TrailDamagedError): CipherlogError {
    return unavailable(`${this.#location} lacks ${path}; is it the right archive, and mounted?`, cause)
  }

  async #copy(path: string, file: DiskFile): Promise<void> {
    this.#withoutCopy.delete(path)
    const size = await file.size()
    const piece = (start: number, length: number): Promise<Uint8Array> => file.read(start, length)
    await this.#archive!.write(path, size, piece)
    const copy = (start: number, length: number): Promise<Uint8Array> => this.#archive!.read(path, start, length)
    if ((await this.#archive!.size(path)) === size && (await isSame(size, piece, copy))) return
    throw unavailable(`${this.#location} returned other bytes for ${path} than were stored; the file stays here.`)
  }
}

/** Whether a read has failed because an archive that answers lacks the file. */
export const isMissingInArchive = (error: unknown): boolean =>
  errorCode(error) === 'ERR_UNAVAILABLE' && (error as Error).cause instanceof TrailDamagedError

const unavailable = (message: string, cause?: Error): CipherlogError =>
  new CipherlogError('ERR_UNAVAILABLE', message, { cause })

/** The directories above a file, outermost first. */
const ancestorsOf = (path: string): string[] =>
  path
    .split('/')
    .slice(0, -1)
    .map((_, at, parts) => parts.slice(0, at + 1).join('/'))
