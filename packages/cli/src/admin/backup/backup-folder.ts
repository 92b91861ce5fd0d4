/**
 * The folder of a backup while it is written. Files that an earlier backup has unchanged become links to it, so that they take no
 * extra space. With recipients, each file is encrypted in the format of age (https://age-encryption.org/v1) and its name ends
 * with `.age`.
 *
 * Invariant: a file has its name only once it is complete and durable.
 */
import { link, mkdir, open, readFile, rename, stat, utimes } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { Readable } from 'node:stream'
import { utf8 } from '@cipherlog/core'
import { writeFileWithHoles } from '@cipherlog/storage'
import { encrypterTo } from './age-keys.ts'
import { UsageError } from '../../exit-codes.ts'
import { unlessMissing, syncDirectory } from '../../files.ts'

/** Beside the files of a backup, never encrypted. */
export const manifestName = 'backup.json'

export interface Manifest {
  readonly version: 1
  /** When it was begun, in milliseconds. A followed backup has every write up to this time. */
  readonly time: number
  /** Recipients of age; none: the files are not encrypted. */
  readonly encryptedTo: readonly string[]
  readonly logs: readonly {
    readonly folder: string
    readonly origin: string
    readonly size: number
    /** In a followed backup, this note counts. The file in the trail can be from a round that was not finished. */
    readonly checkpoint?: string
    /** After a rescue: the number of leaves that survivors held, and the newest cosigned note. */
    readonly rescued?: { readonly held: number; readonly checkpoint?: string | undefined }
  }[]
  /** A rescue has finished the logs. Nobody has signed their ends, so a restore finishes them again. */
  readonly rescued?: { readonly gaps: readonly string[]; readonly laterEvents?: readonly string[] }
  /** `backup --follow` has written the logs, which end a little apart. */
  readonly followed?: {
    /** It has replaced values and wraps from this time on. */
    readonly keptSince: number
    /** In base64: the chain that belongs to the root log's note. */
    readonly policyChain?: string
    /** The subfolder that holds the backup while a restored cluster is copied. */
    readonly instead?: string | undefined
  }
  /** How far it was checked: `restore` means fully. Earlier versions did not record it. */
  readonly checked?: string
}

/** Returns undefined if the folder has no manifest, like the backups of earlier versions. */
export async function readManifest(folder: string): Promise<Manifest | undefined> {
  try {
    const manifest = JSON.parse(await readFile(join(folder, manifestName), 'utf8')) as Manifest
    return (manifest as { version: number }).version === 1 ? manifest : undefined
  } catch (error) {
    const { code = '' } = error as NodeJS.ErrnoException
    if (['ENOENT', 'ENOTDIR'].includes(code) || error instanceof SyntaxError) return undefined
    throw error
  }
}

/** @throws UsageError if only a restore can make the logs of this backup fit together. */
export async function requireOrdinary(folder: string, advice: string): Promise<void> {
  const { followed, rescued } = (await readManifest(folder)) ?? {}
  if ((followed ?? rescued) === undefined) return
  throw new UsageError(
    `${folder} is a ${followed ? 'followed' : 'rescued'} backup, whose logs only a restore of the cluster can finish. ${advice}`,
  )
}

type Content = AsyncIterable<Uint8Array> | readonly Uint8Array[]

export class BackupFolder {
  readonly #folder: string
  readonly #recipients: readonly string[]
  readonly #made = new Set<string>()

  constructor(folder: string, recipients: readonly string[]) {
    this.#folder = folder
    this.#recipients = recipients
  }

  #fileOf(path: string, folder = this.#folder): string {
    return join(folder, this.#recipients.length === 0 ? path : `${path}.age`)
  }

  /** @param tag - the version of the content: a time in milliseconds, stored as the file's modification time. */
  async write(path: string, content: Content, tag?: string): Promise<void> {
    const file = this.#fileOf(path)
    await this.#make(dirname(file))
    await writeDurably(file, await this.#encrypted(content), tag)
  }

  /** Writes a file that is never encrypted. */
  async writePlain(name: string, text: string | Content): Promise<void> {
    await this.#make(this.#folder)
    await writeDurably(join(this.#folder, name), typeof text === 'string' ? [utf8(text)] : text)
  }

  async #encrypted(content: Content): Promise<Content> {
    if (this.#recipients.length === 0) return content
    const encrypter = await encrypterTo(this.#recipients)
    return encrypter.encrypt(Readable.toWeb(Readable.from(content)) as ReadableStream<Uint8Array>)
  }

  /** The tag of a file in an earlier backup; undefined if it has none. */
  async tagIn(earlier: string, path: string): Promise<string | undefined> {
    const found = await unlessMissing(stat(this.#fileOf(path, earlier)))
    return found && String(Math.round(found.mtimeMs))
  }

  /** Links or copies a file from an earlier backup. @returns false if that backup lacks it. */
  async reuse(earlier: string, from: string, path: string): Promise<boolean> {
    const [source, file] = [this.#fileOf(from, earlier), this.#fileOf(path)]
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
    for (let each = directory; !this.#made.has(each) && each.length >= this.#folder.length; each = dirname(each)) {
      this.#made.add(each)
    }
  }

  /** Makes the names of all files durable. */
  async end(): Promise<void> {
    for (const directory of this.#made) await syncDirectory(directory)
  }
}

async function writeDurably(file: string, content: Content, tag?: string): Promise<void> {
  await writeFileWithHoles(`${file}.part`, content, { durable: true })
  // If a crash loses the time, the next backup fetches the file again.
  if (tag !== undefined) await utimes(`${file}.part`, Number(tag) / 1000, Number(tag) / 1000)
  await rename(`${file}.part`, file)
}
