/**
 * The marker file `trail-open`: the tiles of a node's trail whose bodies are not known to be right, and the losses that an operator
 * has accepted (docs/internals/design.md "Repair of trails"). Without an intact marker, every tile counts as unchecked.
 *
 * The file is the SHA-256 of a CBOR map, followed by that map. Key 0 is the version, and key 1 the number of unchecked tiles from the
 * first on. Key 2 has pairs of a tile and its state (0 open, 1 unjudged, 2 intact). Key 3 has pairs of a leaf and the commands whose
 * loss is accepted. Version 2 adds key 4, with pairs of an open tile and the leaves for which it is open. A node reads both versions,
 * and writes version 2.
 *
 * Open, unchecked and unjudged tiles hold up changes of members and the deletion of other copies, and open ones also rollouts. A node
 * reports them to its peers as part of `trailFrom`.
 *
 * Invariant: a tile is durably marked before a pack with unexplained zeros gets its name.
 */
import { hash } from 'node:crypto'
import {
  array,
  concatBytes,
  decode,
  DecodeError,
  encode,
  enumeration,
  equalBytes,
  record,
  tuple,
  uint,
} from '@cipherlog/core'
import { commandsPerBundleMax } from '@cipherlog/format'
import { replaceFile, type Disk } from '../../disk/disk.ts'
import { packSlots } from '../pack.ts'
import type { ErasedBodies, TileMarks } from '../trail-store.ts'
import { Copy, diskSource } from './copies.ts'

export const openTilesPath = 'trail-open'

/**
 * `open`: it is damaged, or lacks a body that is required or that another copy may have. `unjudged`: it may have zeros, which await
 * their verdict. `intact`: it lacks nothing, but may have a body that is erased.
 */
const marks = ['open', 'unjudged', 'intact'] as const
export type TileMark = (typeof marks)[number]

const [itemsMax, bytesMax, digestBytes] = [2 ** 22, 64 * 1024 * 1024, 32]

const marker = record(
  'trail-open',
  {
    version: [0, enumeration({ plain: 1, withLacking: 2 })],
    unchecked: [1, uint()],
    marked: [2, array(tuple(uint(), uint(marks.length - 1)), itemsMax)],
    accepted: [3, array(tuple(uint(), array(uint(commandsPerBundleMax - 1), commandsPerBundleMax)), itemsMax)],
  },
  { lacking: [4, array(tuple(uint(), array(uint(), packSlots)), itemsMax)] },
)

export class OpenTiles implements TileMarks {
  unchecked: number
  readonly marked: Map<number, TileMark> = new Map()
  readonly accepted: Map<number, number[]> = new Map()
  readonly lost: Map<number, readonly ErasedBodies[]> = new Map()
  isStored = false
  /** By tile: the leaves that have lacked a body since it was last whole. Unknown if a marker of version 1 had the tile open. */
  readonly #lacking = new Map<number, Set<number>>()
  readonly #counts = { open: 0, unjudged: 0, intact: 0 }

  constructor(unchecked: number) {
    this.unchecked = unchecked
  }

  /** Undefined if the file is missing or damaged. */
  static async read(copy: Copy): Promise<OpenTiles | undefined> {
    const bytes = await copy.whole(openTilesPath, bytesMax)
    return bytes && OpenTiles.parse(bytes)
  }

  static parse(bytes: Uint8Array): OpenTiles | undefined {
    const content = bytes.subarray(digestBytes)
    if (!equalBytes(digestOf(content), bytes.subarray(0, digestBytes))) return undefined
    try {
      const { unchecked, marked, accepted, lacking = [] } = decode(marker, content, bytesMax)
      const tiles = new OpenTiles(unchecked)
      for (const [tile, mark] of marked) tiles.mark(tile, marks[mark]!)
      for (const [leaf, commands] of accepted) tiles.accepted.set(leaf, [...commands])
      for (const [tile, leaves] of lacking) tiles.#lacking.set(tile, new Set(leaves))
      tiles.isStored = true
      return tiles
    } catch (error) {
      if (error instanceof DecodeError) return undefined
      throw error
    }
  }

  /** The tiles in the gap need no mark, because the backfill judges them. */
  static async open(
    disk: Disk,
    { treeSize, from, held }: Record<'treeSize' | 'from' | 'held', number>,
  ): Promise<OpenTiles> {
    const stored = await OpenTiles.read(new Copy(diskSource(disk)))
    if (stored !== undefined) return stored
    if (from === 0) return new OpenTiles(Math.ceil(treeSize / packSlots))
    const tiles = new OpenTiles(Math.min(held, from) / packSlots)
    for (let tile = from / packSlots; tile * packSlots < treeSize; tile++) tiles.mark(tile, 'unjudged')
    return tiles
  }

  get openLeaves(): number {
    return this.#counts.open * packSlots
  }

  get uncheckedLeaves(): number {
    return (this.unchecked + this.#counts.unjudged) * packSlots
  }

  lostIn(tile: number): ErasedBodies[] {
    const lost = [...(this.lost.get(tile) ?? [])]
    for (let leaf = tile * packSlots; leaf < (tile + 1) * packSlots && this.accepted.size > 0; leaf++) {
      const commands = this.accepted.get(leaf)
      if (commands !== undefined) lost.push({ leaf, commands })
    }
    return lost
  }

  isAccepted(leaf: number, command: number): boolean {
    return this.accepted.get(leaf)?.includes(command) === true
  }

  /** Those of the bodies whose loss nobody has accepted. */
  unaccepted(bodies: readonly ErasedBodies[]): ErasedBodies[] {
    return bodies
      .map(({ leaf, commands }) => ({ leaf, commands: commands.filter((command) => !this.isAccepted(leaf, command)) }))
      .filter(({ commands }) => commands.length > 0)
  }

  accept(bodies: readonly ErasedBodies[]): void {
    for (const { leaf, commands } of this.unaccepted(bodies)) {
      this.accepted.set(leaf, [...(this.accepted.get(leaf) ?? []), ...commands])
      this.isStored = false
    }
  }

  /** Withdraws the acceptance for the bodies of a tile that are no longer lost, so that a new loss is reported. */
  keepAccepted(tile: number, lost: readonly ErasedBodies[]): void {
    for (let leaf = tile * packSlots; leaf < (tile + 1) * packSlots; leaf++) {
      const before = this.accepted.get(leaf)
      if (before === undefined) continue
      const kept = before.filter((command) =>
        lost.some((each) => each.leaf === leaf && each.commands.includes(command)),
      )
      if (kept.length < before.length) this.isStored = false
      if (kept.length > 0) this.accepted.set(leaf, kept)
      else this.accepted.delete(leaf)
    }
  }

  mark(tile: number, mark: TileMark | undefined): void {
    const before = this.marked.get(tile)
    if (before !== mark) this.isStored = false
    if (before !== undefined) this.#counts[before]--
    if (mark !== undefined) this.#counts[mark]++
    if (mark === undefined) this.marked.delete(tile)
    else this.marked.set(tile, mark)
    if (mark !== 'open') this.lost.delete(tile)
  }

  /** Records why a tile is about to be marked as open. */
  addLacking(tile: number, leaves: readonly number[]): void {
    if (this.marked.get(tile) !== 'open' && !this.#lacking.has(tile)) this.#lacking.set(tile, new Set())
    const lacking = this.#lacking.get(tile)
    if (lacking === undefined || leaves.every((leaf) => lacking.has(leaf))) return
    for (const leaf of leaves) lacking.add(leaf)
    this.isStored = false
  }

  /** Whether a leaf is, or may be, a reason why its tile is open. */
  isOpenFor(tile: number, leaf: number): boolean {
    return this.marked.get(tile) === 'open' && (this.#lacking.get(tile)?.has(leaf) ?? true)
  }

  forgetLacking(tile: number): void {
    this.#lacking.delete(tile)
  }

  uncheck(treeSize: number): void {
    this.unchecked = Math.ceil(treeSize / packSlots)
    this.isStored = false
  }

  /** The first check runs from the newest tile to the oldest. */
  passed(tile: number): void {
    if (tile !== this.unchecked - 1) return
    this.unchecked = tile
    this.isStored = false
  }

  /** Makes the changes durable. Nothing may change meanwhile. */
  async store(disk: Disk): Promise<void> {
    if (this.isStored) return
    const marked = [...this.marked].map(([tile, mark]): [number, number] => [tile, marks.indexOf(mark)])
    const open = [...this.#lacking].filter(([tile]) => this.marked.get(tile) === 'open')
    const lacking = open.map(([tile, leaves]): [number, number[]] => [tile, [...leaves]])
    const content = encode(marker, {
      version: 2,
      unchecked: this.unchecked,
      marked,
      accepted: [...this.accepted],
      lacking,
    })
    await replaceFile(disk, openTilesPath, concatBytes(digestOf(content), content))
    this.isStored = true
  }
}

const digestOf = (content: Uint8Array): Uint8Array => hash('sha256', content, 'buffer')
