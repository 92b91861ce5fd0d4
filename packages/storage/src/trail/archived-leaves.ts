/**
 * Reads leaves whose files have moved to an archive. An archive is somebody else's server, so each part is verified against the
 * leaf records, whose hashes stay on this disk.
 */
import { verifyLeaf } from '@cipherlog/format'
import { bodyPath, bundlePath } from '@cipherlog/merkle/verify'
import type { ArchivedDisk } from '../archive/archived-disk.ts'
import { TrailDamagedError } from '../errors.ts'
import { bundleOfLeaf, findUnjudged } from './check-leaf.ts'
import { packSlots, packTableBytes, readSlot, type Packs } from './pack.ts'
import type { Tiles } from './tiles.ts'

/** A larger pack is searched leaf by leaf. */
const wholePackBytesMax = 2 * 1024 * 1024

interface LeafFiles {
  readonly tiles: Tiles
  readonly bundle: Packs
  readonly body: Packs
}

export class ArchivedLeaves {
  readonly #disk: ArchivedDisk
  readonly #files: LeafFiles
  /** The pack that was verified last: an erasure searches it once for each pattern. */
  #searched: { readonly pack: number; readonly parts: readonly Uint8Array[] } | undefined

  constructor(disk: ArchivedDisk, files: LeafFiles) {
    this.#disk = disk
    this.#files = files
  }

  async signed(leaf: number): Promise<Uint8Array> {
    const entry = await this.#files.tiles.entry(leaf)
    return verifyLeaf({ entry, signed: await this.#files.bundle.read(leaf) }, 'proven').signed
  }

  /** Bodies may be zeros, for a reason that is unknown here. The caller must ask the judge. */
  async body(leaf: number): Promise<Uint8Array> {
    const body = await this.#files.body.read(leaf)
    const path = bodyPath(Math.floor(leaf / packSlots))
    // A pack that was fetched back may be in the middle of an erasure.
    if (!(await this.#disk.isArchived(path))) return body
    findUnjudged({ entry: await this.#files.tiles.entry(leaf), signed: await this.#files.bundle.read(leaf), body })
    return body
  }

  /** The leaves of a pack whose signed bytes contain `wanted`. All are verified, so that an erasure misses none. */
  async search(pack: number, wanted: Uint8Array): Promise<number[]> {
    const parts = await this.#smallPack(pack)
    const found: number[] = []
    for (let slot = 0; slot < packSlots; slot++) {
      const leaf = pack * packSlots + slot
      const signed = parts?.[slot] ?? (await this.signed(leaf))
      if (Buffer.from(signed.buffer, signed.byteOffset, signed.length).indexOf(wanted) !== -1) found.push(leaf)
    }
    return found
  }

  /** The signed bytes of all leaves of a pack; undefined if it is too large to keep. */
  async #smallPack(pack: number): Promise<readonly Uint8Array[] | undefined> {
    if (this.#searched?.pack === pack) return this.#searched.parts
    const { size, read } = await this.#files.bundle.file(pack, false)
    if (size > wholePackBytesMax) return undefined
    if (size < packTableBytes) throw new TrailDamagedError(bundlePath(pack), 'ends too early')
    const bytes = await read(0, size)
    const parts: Uint8Array[] = []
    for (let slot = 0; slot < packSlots; slot++) {
      const { offset, length } = readSlot(bytes, slot)
      parts.push(bytes.subarray(offset, offset + length))
      bundleOfLeaf({ entry: await this.#files.tiles.entry(pack * packSlots + slot), signed: parts[slot]! })
    }
    this.#searched = { pack, parts }
    return parts
  }
}
