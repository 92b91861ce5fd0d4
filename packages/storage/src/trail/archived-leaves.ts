/**
 * Reads leaves whose files have moved to an archive, and verifies them against the hashes that stay on this disk.
 * Damage on its own disk stops a replica. An archive is somebody else's server, so wrong bytes from it are
 * `ERR_UNAVAILABLE` instead.
 */
import { BoundedCache, concatBytes, DecodeError, equalBytes } from '@cipherlog/core'
import { bodyPath, bundlePath, entriesPath, leafHash, parseEntryBundle, tilePath } from '@cipherlog/merkle/verify'
import type { ArchivedDisk } from '../archive/archived-disk.ts'
import { TrailDamagedError } from '../errors.ts'
import { bodiesOfLeaf, bundleOfLeaf, zeroedInLeaf } from './check-leaf.ts'
import { packSlots, packTableBytes, readSlot, type Packs } from './pack.ts'
import { hashBytes } from './tile-row.ts'
import type { Tiles } from './tiles.ts'
import { rootOfTile } from './trail-edge.ts'

/** Verified tiles of leaf records that stay in memory, for callers that read leaf by leaf. */
const tilesMax = 8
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
  readonly #entries = new BoundedCache<number, Uint8Array[]>(tilesMax)
  /** The pack that was verified last: an erasure searches it once for each pattern. */
  #searched: { readonly pack: number; readonly parts: readonly Uint8Array[] } | undefined

  constructor(disk: ArchivedDisk, files: LeafFiles) {
    this.#disk = disk
    this.#files = files
  }

  /** Runs a read of old files, and blames any damage on the archive. */
  async guarded<T>(read: () => Promise<T>): Promise<T> {
    try {
      return await read()
    } catch (error) {
      throw error instanceof TrailDamagedError || error instanceof DecodeError ? this.#disk.damaged(error) : error
    }
  }

  /** The hashes of all leaves of a tile. */
  hashes(tile: number): Promise<Uint8Array> {
    return this.guarded(async () => {
      const { tiles } = this.#files
      const hashes = await tiles.read(tiles.hashes[0]!, tile, packSlots)
      await this.#verify(tilePath(0, tile), tile, hashes)
      return hashes
    })
  }

  entry(leaf: number): Promise<Uint8Array> {
    return this.guarded(async () => (await this.#entriesOf(Math.floor(leaf / packSlots)))[leaf % packSlots]!)
  }

  signed(leaf: number): Promise<Uint8Array> {
    return this.guarded(async () => (await this.#bundleOf(leaf)).signed)
  }

  /** Erased bodies are zeros. */
  body(leaf: number): Promise<Uint8Array> {
    return this.guarded(async () => {
      const body = await this.#files.body.read(leaf)
      // A pack that was fetched back may be in the middle of an erasure.
      if (!(await this.#disk.isArchived(bodyPath(Math.floor(leaf / packSlots))))) return body
      const { bundle } = await this.#bundleOf(leaf)
      if (bundle !== undefined) bodiesOfLeaf(bundle, body, undefined, zeroedInLeaf(bundle, body))
      else if (body.length > 0) throw new TrailDamagedError(`leaf ${leaf}`, 'has bodies but is not a bundle')
      return body
    })
  }

  /** The leaves of a pack whose signed bytes contain `wanted`. All are verified, so that an erasure misses none. */
  search(pack: number, wanted: Uint8Array): Promise<number[]> {
    return this.guarded(async () => {
      const parts = await this.#smallPack(pack)
      const found: number[] = []
      for (let slot = 0; slot < packSlots; slot++) {
        const leaf = pack * packSlots + slot
        const signed = parts?.[slot] ?? (await this.#bundleOf(leaf)).signed
        if (Buffer.from(signed.buffer, signed.byteOffset, signed.length).indexOf(wanted) !== -1) found.push(leaf)
      }
      return found
    })
  }

  /** The signed bytes of all leaves of a pack; undefined if it is too large to keep. */
  async #smallPack(pack: number): Promise<readonly Uint8Array[] | undefined> {
    if (this.#searched?.pack === pack) return this.#searched.parts
    const { size, read } = await this.#files.bundle.file(pack, false)
    if (size > wholePackBytesMax) return undefined
    if (size < packTableBytes) throw new TrailDamagedError(bundlePath(pack), 'ends too early')
    const bytes = await read(0, size)
    const parts = (await this.#entriesOf(pack)).map((entry, slot) => {
      const { offset, length } = readSlot(bytes, slot)
      const signed = bytes.subarray(offset, offset + length)
      bundleOfLeaf({ entry, signed })
      return signed
    })
    this.#searched = { pack, parts }
    return parts
  }

  async #bundleOf(leaf: number) {
    const entry = await this.entry(leaf)
    const signed = await this.#files.bundle.read(leaf)
    return { signed, bundle: bundleOfLeaf({ entry, signed }) }
  }

  async #entriesOf(tile: number): Promise<Uint8Array[]> {
    const known = this.#entries.get(tile)
    if (known !== undefined) return known
    const { tiles } = this.#files
    const entries = parseEntryBundle(await tiles.read(tiles.entries, tile, packSlots))
    if (entries.length !== packSlots) throw new TrailDamagedError(entriesPath(tile), `has ${entries.length} records`)
    await this.#verify(entriesPath(tile), tile, concatBytes(...entries.map((entry) => leafHash(entry))))
    this.#entries.set(tile, entries)
    return entries
  }

  async #verify(path: string, tile: number, hashes: Uint8Array): Promise<void> {
    const { tiles } = this.#files
    const above = await tiles.read(tiles.hashes[1]!, Math.floor(tile / packSlots), (tile % packSlots) + 1)
    if (!equalBytes(rootOfTile(hashes), above.subarray(-hashBytes)))
      throw new TrailDamagedError(path, 'does not belong to this tree')
  }
}
