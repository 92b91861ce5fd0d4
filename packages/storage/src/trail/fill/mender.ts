/**
 * Knows which leaves a trail lacks, and fetches those and damaged ones. The trail runs the methods that write one after the other,
 * and never beside an erasure.
 */
import { equalBytes, errorCode } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import { bodyPath, bundlePath, tileWidthMax } from '@cipherlog/merkle/verify'
import type { Disk } from '../../disk/disk.ts'
import { TrailDamagedError } from '../../errors.ts'
import { packSlots } from '../pack.ts'
import type { PackWriter } from '../pack-writer.ts'
import { firstTile, hashRow, rootOfTile, tileBytes, type TileRowFormat } from '../tile-row.ts'
import type { Tiles } from '../tiles.ts'
import { TrailFiles } from '../trail-files.ts'
import { writeTrailFrom, writeTrailHeld } from '../trail-from.ts'
import type { ErasedBodies, TrailCopies, TrailScrubbing } from '../trail-store.ts'
import { hashOfTile } from './choose-tiles.ts'
import { Copy, diskSource } from './copies.ts'
import { checkTile, fillTile, lostLeaf, requireCopied, type TileReport } from './fill-tile.ts'
import { OpenTiles, type TileMark } from './open-tiles.ts'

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
  readonly marks: OpenTiles
  /** The gap reaches from `#held` to `#from`. Both are 0 if there is none. */
  #from: number
  #held: number
  #isHeldChecked = false
  /** Full tiles of hashes in the gap that are here, by path, and those with all of their leaves. */
  readonly #brought = new Set<string>()

  constructor(
    disk: Disk,
    tiles: Tiles,
    end: TrailEnd,
    gap: { readonly from: number; readonly held: number },
    marks: OpenTiles,
  ) {
    this.marks = marks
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

  /** Only reads, so it may run beside an erasure. A body that it finds half overwritten costs a repair that finds nothing. */
  async scrub(tile: number, { judge, beforeRead, isThorough = false }: TrailScrubbing): Promise<TileReport> {
    const leaves = this.#leavesOf(tile)
    const own = new Copy(diskSource(this.#disk), (bytes) => (this.#end.checkOpen(), beforeRead(bytes)))
    const report = await checkTile({ tiles: this.#tiles, tile, leaves, copies: [own], judge, isThorough })
    // An archive that does not answer says nothing about its files.
    const isSilent =
      errorCode(own.fault) === 'ERR_UNAVAILABLE' && !((own.fault as Error).cause instanceof TrailDamagedError)
    if (isThorough && isSilent) throw own.fault
    if (leaves < packSlots) report.wrong ??= (await this.#end.wrongFiles(false))[0]
    return report
  }

  requireCopied(tile: number, copies: TrailCopies): Promise<void> {
    return requireCopied({
      tiles: this.#tiles,
      tile,
      leaves: this.#leavesOf(tile),
      copies: this.#copiesOf(copies),
      judge: copies.judge,
      isThorough: false,
    })
  }

  /** The mark that a tile deserves. Remembers for which leaves it is open. */
  markOf(tile: number, { wrong, lost, unjudged }: TileReport): TileMark | undefined {
    const { marks } = this
    const missing = marks.unaccepted([...lost, ...unjudged.damaged])
    if (wrong !== undefined || missing.length > 0) {
      marks.addLacking(
        tile,
        missing.map(({ leaf }) => leaf),
      )
      return 'open'
    }
    // Members that are silent give no verdicts. A rollout must not wait for a repair that has nothing to fetch, nor for zeros that
    // only share a tile with something that has been repaired.
    const zeros = marks.unaccepted(unjudged.zeros)
    if (zeros.some(({ leaf }) => marks.isOpenFor(tile, leaf))) return 'open'
    if (zeros.length > 0 || marks.unaccepted(unjudged.zerosEverywhere).length > 0) return 'unjudged'
    marks.forgetLacking(tile)
    return unjudged.intact.length > 0 ? 'intact' : undefined
  }

  /** A new node would otherwise report again what the operator has accepted on the others. */
  async #adoptAccepted(
    lost: readonly ErasedBodies[],
    copies: readonly Copy[],
    { isQuorum }: TrailCopies,
  ): Promise<void> {
    const unaccepted = this.marks.unaccepted(lost)
    if (unaccepted.length === 0 || isQuorum === undefined) return
    const theirs = await Promise.all(copies.map((copy) => OpenTiles.read(copy)))
    const isAgreed = (leaf: number, command: number): boolean =>
      isQuorum(copies.filter((_, at) => theirs[at]?.isAccepted(leaf, command)).map(({ source }) => source))
    this.marks.accept(
      unaccepted.map(({ leaf, commands }) => ({ leaf, commands: commands.filter((each) => isAgreed(leaf, each)) })),
    )
  }

  /** Removes what a crash has left of a rewrite of these packs. It takes space, and has bodies that no erasure would reach. */
  async removeTemporaries(tile: number): Promise<void> {
    const files = new TrailFiles(this.#disk)
    for (const path of [`${bundlePath(tile)}.tmp`, `${bodyPath(tile)}.tmp`]) {
      const file = await unlessMissing(this.#disk.open(path, { readOnly: true }))
      await file?.close()
      if (file !== undefined) await files.remove(path)
    }
    await files.sync()
  }

  async #fill(tile: number, copies: TrailCopies, isRepair: boolean, onMended: (path: string) => void): Promise<void> {
    // A separate object, so that a sync for the newest leaves does not wait for these files.
    const files = new TrailFiles(this.#disk)
    const leaves = this.#leavesOf(tile)
    const { judge, isQuorum, claimRoom, marksTiles = false } = copies
    const [all, { marks }] = [this.#copiesOf(copies), this]
    const requireNone = ([missing]: readonly ErasedBodies[]): void => {
      if (missing !== undefined) throw lostLeaf(bodyPath(tile), missing.leaf, all)
    }
    const finish = async (packs: NewPacks, report: TileReport): Promise<void> => {
      if (marksTiles) {
        marks.mark(tile, this.markOf(tile, report) ?? marks.marked.get(tile))
        await marks.store(this.#disk)
      } else if (!isRepair) requireNone(report.missing)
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
    // In an ordinary repair, the eraser still has to come to a stale body, and does so only once a checkpoint covers the erasure.
    const isThorough = !isRepair || (marksTiles && marks.marked.has(tile))
    const work = { tiles: this.#tiles, tile, leaves, copies: all, judge, isQuorum, isThorough, claimRoom }
    const report = await fillTile({ ...work, files, isRepair, finish, onMended }).finally(() =>
      this.#tiles.forget(tile),
    )
    if (!marksTiles) return requireNone(report.missing)
    await this.#adoptAccepted(report.lost, all.slice(1), copies)
    marks.keepAccepted(tile, report.missing)
    marks.lost.set(tile, marks.unaccepted(report.lost))
    marks.mark(tile, this.markOf(tile, report))
    await marks.store(this.#disk)
    if (isRepair && marks.marked.get(tile) === 'open') requireNone(marks.unaccepted(report.missing))
  }

  /** This disk may have files from before a snapshot, or from an interrupted backfill. */
  #copiesOf({ sources }: TrailCopies): Copy[] {
    return [diskSource(this.#disk), ...sources].map((source) => new Copy(source, this.#end.checkOpen))
  }

  #leavesOf(tile: number): number {
    return Math.max(0, Math.min(packSlots, this.#end.writtenSize() - tile * packSlots))
  }
}
