/**
 * Knows which leaves a trail lacks, and fetches those and damaged ones. The trail runs the methods that write one after the other,
 * and never beside an erasure.
 */
import { equalBytes, errorCode } from '@cipherlog/core'
import { bodyPath, bundlePath, tileWidthMax } from '@cipherlog/merkle/verify'
import { ifThere } from '../../archive/archive.ts'
import type { Disk } from '../../disk/disk.ts'
import { packSlots } from '../pack.ts'
import type { PackWriter } from '../pack-writer.ts'
import { firstTile, hashRow, rootOfTile, tileBytes, type TileRowFormat } from '../tile-row.ts'
import type { Tiles } from '../tiles.ts'
import { TrailFiles } from '../trail-files.ts'
import { writeTrailFrom, writeTrailHeld } from '../trail-from.ts'
import type { TrailCopies, TrailScrubbing } from '../trail-store.ts'
import { hashOfTile } from './choose-tiles.ts'
import { Copy, diskSource } from './copies.ts'
import { checkTile, fillTile } from './fill-tile.ts'

export interface NewPacks {
  readonly bundle: PackWriter
  readonly body: PackWriter
}

/** The end of a trail, which flushes change. */
export interface TrailEnd {
  readonly writtenSize: () => number
  /** Throws if the trail has been closed meanwhile. */
  readonly checkOpen: () => void
  /** Adds the leaves that were written after the first `leaves` of their tile, seals the packs and calls `finish`, between two flushes. */
  readonly replacePacks: (packs: NewPacks, tile: number, leaves: number, finish: () => Promise<void>) => Promise<void>
  /** The partial tiles and notes whose files differ from memory. @param rewrite - replaces them. */
  readonly wrongFiles: (rewrite: boolean) => Promise<string[]>
}

export class Mender {
  readonly #disk: Disk
  readonly #tiles: Tiles
  readonly #end: TrailEnd
  /** The gap reaches from `#held` to `#from`. Both are 0 if there is none. */
  #from: number
  #held: number
  #isHeldChecked = false
  /** Full tiles of hashes in the gap that are here, by path, and those with all of their leaves. */
  readonly #brought = new Set<string>()

  constructor(disk: Disk, tiles: Tiles, end: TrailEnd, gap: { readonly from: number; readonly held: number }) {
    this.#disk = disk
    this.#tiles = tiles
    this.#end = end
    this.#from = gap.from
    this.#held = Math.min(gap.held, gap.from)
  }

  get from(): number {
    return this.#from
  }

  get held(): number {
    return this.#held
  }

  /** Whether a tile is here. The leaf records and packs of a tile are here if its leaf hashes are. */
  isHere(row: TileRowFormat, index: number): boolean {
    if (index >= firstTile(row, this.#from) || index < firstTile(row, this.#held)) return true
    return this.#brought.has((row.span === 1 ? hashRow(0) : row).path(index))
  }

  async backfill(copies: TrailCopies, oldestFirst: boolean): Promise<void> {
    if (this.#from === 0) return
    if (this.#held > 0 && !this.#isHeldChecked) await this.#checkHeld(copies)
    let [held, from] = [this.#held, this.#from]
    const tile = oldestFirst ? held / packSlots : from / packSlots - 1
    if (held < from) {
      await this.bring(tile, copies)
      if (oldestFirst) held += packSlots
      else from -= packSlots
    }
    if (held === from) held = from = 0
    this.#end.checkOpen()
    if (from !== this.#from) await writeTrailFrom(this.#disk, from)
    if (held !== this.#held) await writeTrailHeld(this.#disk, held)
    ;[this.#held, this.#from] = [held, from]
    this.#isHeldChecked = true
    this.#brought.delete(hashRow(0).path(tile))
  }

  /**
   * The leaves before the gap stay unread if the last of them are in this tree, because each batch record continues the leaves
   * before it. Tiles that are not join the gap. This also fetches the tiles above them that reach into the gap.
   */
  async #checkHeld(copies: TrailCopies): Promise<void> {
    const files = new TrailFiles(this.#disk)
    const onWrong = (path: string, bytes: Uint8Array) => files.replace(path, bytes)
    let tile = this.#held / packSlots - 1
    for (; tile >= 0; tile--) {
      const all = this.#copiesOf(copies)
      const root = await hashOfTile({ tiles: this.#tiles, copies: all, onWrong }, 0, tile)
      const hashes = await all[0]!.whole(hashRow(0).path(tile), tileBytes)
      // An archive that does not answer says nothing about its files.
      if (errorCode(all[0]!.fault) === 'ERR_UNAVAILABLE') throw all[0]!.fault
      if (hashes?.length === tileBytes && equalBytes(rootOfTile(hashes), root)) break
    }
    await files.sync()
    if ((tile + 1) * packSlots < this.#held) await writeTrailHeld(this.#disk, (tile + 1) * packSlots)
    this.#held = (tile + 1) * packSlots
    if (tile >= 0) this.#markBrought(tile)
    this.#isHeldChecked = true
  }

  /** Makes the files of 256 leaves and the tiles above them durable, unless they are here. */
  async bring(tile: number, copies: TrailCopies): Promise<void> {
    if (tile < this.#held / packSlots && !this.#isHeldChecked) await this.#checkHeld(copies)
    if (this.isHere(hashRow(0), tile)) return
    await this.#fill(tile, copies, false, () => {})
    this.#markBrought(tile)
  }

  #markBrought(tile: number): void {
    for (let level = 0, index = tile; index < firstTile(hashRow(level), this.#from); level++) {
      this.#brought.add(hashRow(level).path(index))
      index = Math.floor(index / tileWidthMax)
    }
  }

  /** @param onMended - called for each file that was damaged. */
  async repair(tile: number, copies: TrailCopies, onMended: (path: string) => void): Promise<void> {
    if (this.#leavesOf(tile) < packSlots) for (const path of await this.#end.wrongFiles(true)) onMended(path)
    await this.#fill(tile, copies, true, onMended)
  }

  /**
   * Only reads, so it may run beside an erasure. A body that it finds half overwritten costs a repair that finds nothing.
   * @returns a damaged file.
   */
  async scrub(tile: number, { erased, beforeRead }: TrailScrubbing): Promise<string | undefined> {
    const leaves = this.#leavesOf(tile)
    const copies = [new Copy(diskSource(this.#disk), (bytes) => (this.#end.checkOpen(), beforeRead(bytes)))]
    const wrong = await checkTile({ tiles: this.#tiles, tile, leaves, copies, erased })
    return wrong ?? (leaves < packSlots ? (await this.#end.wrongFiles(false))[0] : undefined)
  }

  /** Removes what a crash has left of a rewrite of these packs. It takes space, and has bodies that no erasure would reach. */
  async removeTemporaries(tile: number): Promise<void> {
    const files = new TrailFiles(this.#disk)
    for (const path of [`${bundlePath(tile)}.tmp`, `${bodyPath(tile)}.tmp`]) {
      const file = await ifThere(this.#disk.open(path, { readOnly: true }))
      await file?.close()
      if (file !== undefined) await files.remove(path)
    }
    await files.sync()
  }

  async #fill(tile: number, copies: TrailCopies, isRepair: boolean, onMended: (path: string) => void): Promise<void> {
    // A separate object, so that a sync for the newest leaves does not wait for these files.
    const files = new TrailFiles(this.#disk)
    const leaves = this.#leavesOf(tile)
    const { erased, isEnough, claimRoom } = copies
    const finish = async (packs: NewPacks): Promise<void> => {
      const rename = async (): Promise<void> => {
        await packs.bundle.finish()
        await packs.body.finish()
        await files.sync()
      }
      if (leaves < packSlots) return this.#end.replacePacks(packs, tile, leaves, rename)
      await packs.bundle.seal()
      await packs.body.seal()
      await rename()
    }
    const work = { tiles: this.#tiles, tile, leaves, copies: this.#copiesOf(copies), erased, isEnough, claimRoom }
    await fillTile({ ...work, files, isRepair, finish, onMended }).finally(() => this.#tiles.forget(tile))
  }

  /** This disk may have files from before a snapshot, or from an interrupted backfill. */
  #copiesOf({ sources }: TrailCopies): Copy[] {
    return [diskSource(this.#disk), ...sources].map((source) => new Copy(source, this.#end.checkOpen))
  }

  #leavesOf(tile: number): number {
    return Math.max(0, Math.min(packSlots, this.#end.writtenSize() - tile * packSlots))
  }
}
