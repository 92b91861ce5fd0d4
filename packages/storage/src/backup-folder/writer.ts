/**
 * The folder of a backup while it is written. Files that an earlier backup has unchanged become links to it, so that they take no
 * extra space.
 *
 * Invariant: a file has its name only once it is complete and durable.
 */
import { link, mkdir, open, stat, utimes } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { encode, utf8 } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { rename } from '@cipherlog/core/rename'
import { backedUpEnvelopes, envelopesPerFile, type BackedUpEnvelope } from '@cipherlog/format'
import { writeFileWithHoles } from '../disk/copy-files.ts'
import { createFileDisk } from '../disk/file-disk.ts'
import type { LevelTables } from '../tables/level-tables.ts'
import { backupFiles, envelopesIn, envelopesName } from './layout.ts'
import type { Manifest } from './manifest.ts'

export type Content = AsyncIterable<Uint8Array> | readonly Uint8Array[]

export class BackupFolder {
  readonly path: string
  readonly #encrypt: ((content: Content) => Promise<Content>) | undefined
  readonly #made = new Set<string>()

  /** @param encrypt - into the format of age (https://age-encryption.org/v1). The names of the files then end with `.age`. */
  constructor(path: string, encrypt?: (content: Content) => Promise<Content>) {
    this.path = path
    this.#encrypt = encrypt
  }

  #fileOf(name: string, folder = this.path): string {
    return join(folder, this.#encrypt === undefined ? name : `${name}.age`)
  }

  /** @param tag - the version of the content: a time in milliseconds, stored as the file's modification time. */
  async write(name: string, content: Content, tag?: string): Promise<void> {
    const file = this.#fileOf(name)
    await this.#make(dirname(file))
    await writeDurably(file, (await this.#encrypt?.(content)) ?? content, tag)
  }

  /** Writes a file that is never encrypted. */
  async writePlain(name: string, content: Content): Promise<void> {
    await this.#make(this.path)
    await writeDurably(join(this.path, name), content)
  }

  /** The manifest is durable when this resolves. */
  async writeManifest(manifest: Manifest): Promise<void> {
    await this.writePlain(backupFiles.manifest, [utf8(`${JSON.stringify(manifest, undefined, 2)}\n`)])
    await syncDirectory(this.path)
  }

  /** The tag of a file in an earlier backup; undefined if it has none. */
  async tagIn(earlier: string, name: string): Promise<string | undefined> {
    const found = await unlessMissing(stat(this.#fileOf(name, earlier)))
    return found && String(Math.round(found.mtimeMs))
  }

  /** Links or copies a file from an earlier backup. @returns false if that backup lacks it. */
  async reuse(earlier: string, from: string, name: string): Promise<boolean> {
    const [source, file] = [this.#fileOf(from, earlier), this.#fileOf(name)]
    await this.#make(dirname(file))
    try {
      await link(source, file)
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException
      if (code === 'ENOENT') return false
      // Another disk, or a file system without links.
      if (!['EXDEV', 'EPERM', 'ENOTSUP', 'EOPNOTSUPP', 'EMLINK'].includes(code ?? '')) throw error
      const { mtimeMs } = await stat(source)
      await writeDurably(file, (await open(source)).createReadStream(), String(Math.round(mtimeMs)))
    }
    return true
  }

  async #make(directory: string): Promise<void> {
    if (this.#made.has(directory)) return
    await mkdir(directory, { recursive: true, mode: 0o700 })
    for (let each = directory; !this.#made.has(each) && each.length >= this.path.length; each = dirname(each)) {
      this.#made.add(each)
    }
  }

  /** Makes the names of all files durable. */
  async end(): Promise<void> {
    for (const directory of this.#made) await syncDirectory(directory)
  }
}

const syncDirectory = (path: string): Promise<void> => createFileDisk(path).syncDirectory('')

async function writeDurably(file: string, content: Content, tag?: string): Promise<void> {
  await writeFileWithHoles(`${file}.part`, content, { durable: true })
  // If a crash loses the time, the next backup fetches the file again.
  if (tag !== undefined) await utimes(`${file}.part`, Number(tag) / 1000, Number(tag) / 1000)
  await rename(`${file}.part`, file)
}

/** Adds wraps to a backup that is not followed, in files after those that it has. Each envelope is written once. */
export class EnvelopeFiles {
  readonly #folder: BackupFolder
  readonly #tables: LevelTables
  /** Groups that were split from the same group share envelopes. */
  readonly #seen: ReturnType<LevelTables['create']>
  readonly #batch: BackedUpEnvelope[] = []
  #files: number | undefined
  #count = 0

  constructor(folder: BackupFolder, tables: LevelTables) {
    this.#folder = folder
    this.#tables = tables
    this.#seen = tables.create()
  }

  async add({ id, wraps }: BackedUpEnvelope): Promise<void> {
    if (this.#seen.get(id) !== undefined) return
    this.#seen.put(id, Uint8Array.of(1))
    this.#count++
    if (this.#batch.push({ id, wraps }) === envelopesPerFile) await this.#write()
  }

  /** @returns the number of envelopes that were added. */
  async end(): Promise<number> {
    if (this.#batch.length > 0) await this.#write()
    return this.#count
  }

  async #write(): Promise<void> {
    this.#files ??= (await envelopesIn(this.#folder.path)).length
    await this.#folder.write(envelopesName(this.#files++), [encode(backedUpEnvelopes, this.#batch.splice(0))])
    await this.#tables.settle()
  }
}
