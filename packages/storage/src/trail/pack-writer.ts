/**
 * Writes a pack from another source, leaf by leaf, to a temporary file, which is renamed once it is durable. Erased
 * bodies take no space in it.
 */
import { CipherlogError, concatBytes } from '@cipherlog/core'
import { filledParts } from '../disk/holes.ts'
import { PackTable, packTableBytes } from './pack.ts'
import type { TrailFiles } from './trail-files.ts'

/** Bytes collected before a write. */
const writeBytes = 1024 * 1024

export const noRoom = (cause?: unknown): CipherlogError =>
  new CipherlogError('ERR_UNAVAILABLE', 'There is no space to fetch files of the trail; free some.', { cause })

export class PackWriter {
  readonly #files: TrailFiles
  readonly path: string
  readonly table: PackTable = new PackTable()
  #parts: Uint8Array[] = []
  #waiting = 0
  #slot = 0
  #written = packTableBytes
  #hasFile = false
  #isInPlace = false
  readonly #claimRoom: ((bytes: number) => boolean) | undefined

  constructor(files: TrailFiles, path: string, claimRoom?: (bytes: number) => boolean) {
    this.#claimRoom = claimRoom
    this.#files = files
    this.path = path
  }

  /**
   * Writes over the pack itself, on a disk without room for a second copy. Call it first, and only for parts that are already
   * verified: each lands where it was before, so a crash costs no intact one.
   */
  async writeInPlace(): Promise<void> {
    await this.#files.remove(this.#temporary)
    this.#isInPlace = true
  }

  get #temporary(): string {
    return this.#isInPlace ? this.path : `${this.path}.tmp`
  }

  /** Adds the part of the next leaf. Its bytes must not change afterwards. */
  async append(part: Uint8Array): Promise<void> {
    this.table.append(this.#slot++, part.length)
    this.#parts.push(part)
    this.#waiting += part.length
    if (this.#waiting >= writeBytes) await this.#write()
  }

  async #write(): Promise<void> {
    if (!this.#hasFile && !this.#isInPlace) {
      this.#hasFile = true
      await this.#files.write(this.#temporary, new Uint8Array(packTableBytes))
      // A crash may have left this file, with other bytes where this one has holes.
      await this.#files.truncate(this.#temporary, packTableBytes)
    }
    const all = { bytes: concatBytes(...this.#parts), position: this.#written }
    for (const { bytes, position } of this.#isInPlace ? [all] : filledParts(all.bytes, all.position)) {
      if (this.#claimRoom?.(bytes.length) === false) throw noRoom()
      await this.#files.write(this.#temporary, bytes, position)
    }
    this.#written += this.#waiting
    this.#parts = []
    this.#waiting = 0
  }

  /** Makes the temporary file complete and durable. */
  async seal(): Promise<void> {
    await this.#write()
    await this.#files.truncate(this.#temporary, this.#written)
    await this.#files.write(this.#temporary, this.table.bytes)
    await this.#files.sync()
  }

  /** Puts the sealed file in place. The new name is durable after the next sync of the files. */
  async finish(): Promise<void> {
    if (!this.#isInPlace) await this.#files.rename(this.#temporary, this.path)
    this.#hasFile = false
  }

  /** Removes the temporary file, unless the pack was finished. */
  async discard(): Promise<void> {
    if (this.#hasFile) await this.#files.remove(this.#temporary)
    this.#hasFile = false
  }
}
