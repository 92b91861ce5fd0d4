/**
 * The input of the trail index: the names of spans, and the terms of leaves.
 *
 * Invariant: terms come from a bundle that has the digest in its leaf record, and the trail has verified that record. So a
 * damaged trail gives an error, and never a table that lacks a command.
 */
import { BoundedCache, decode, equalBytes, toHex } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { leafRecord, type CommandHead } from '@cipherlog/format'
import { bundlePath, tileWidthMax } from '@cipherlog/merkle/verify'
import { bundleOfLeaf, packTableBytes, readSlot, type TrailReader } from '@cipherlog/storage'
import { isBundle, numberOf, readLeaf } from '../trail-leaves.ts'
import { fanOut, leavesAt, type Span } from './span.ts'
import { termsOf, termsVersion } from './terms.ts'

const hashBytes = 32
const termBytesMaxDefault = 16 * 1024 * 1024
const entryOverheadBytes = 400
const tilesMax = 256
/** If the bundles of a span are larger, they come from the archive one by one. */
const archivedBytesMax = 1024 * 1024
const noTerms = new Uint32Array(0)

/** Runs the read of a bundle when its turn has come. */
export type Pace = (read: () => Promise<readonly CommandHead[]>) => Promise<readonly CommandHead[]>
export const unpaced: Pace = (read) => read()

/** Lets concurrent callers share one run of `work`. */
export function shared<T>(running: Map<string, Promise<T>>, key: string, work: () => Promise<T>): Promise<T> {
  let result = running.get(key)
  if (result === undefined) running.set(key, (result = work().finally(() => running.delete(key))))
  return result
}

export class LeafTerms {
  /** Shows whether the node is busy. */
  appliedBundles = 0
  /** By the digest of a bundle that was applied, or by the position of a leaf that was searched. */
  readonly #terms: BoundedCache<string, Uint32Array>
  readonly #tiles = new BoundedCache<string, Uint8Array>(tilesMax)
  readonly #readingTerms = new Map<string, Promise<Uint32Array>>()
  readonly #readingTiles = new Map<string, Promise<Uint8Array>>()

  constructor(termBytesMax = termBytesMaxDefault) {
    this.#terms = new BoundedCache(termBytesMax)
  }

  /** Remembers the terms of a new bundle, so that it need not be read and decoded again. */
  applied(digest: Uint8Array, heads: readonly CommandHead[]): void {
    this.appliedBundles++
    this.#keep(toHex(digest), termsOf(heads))
  }

  /** The name depends on the span's hashes in the tree, so a table can never be taken for that of other leaves. */
  async nameOf({ trail, level, first }: Span): Promise<string> {
    const tileLevel = Math.floor(level / 2)
    const hashes = await this.#hashes(trail, tileLevel, first / leavesAt(2 * tileLevel), leavesAt(level % 2))
    // The position comes first, so that LevelDB gets keys nearly in order and has little to compact.
    return `${termsVersion}/${level}/${first.toString(16).padStart(10, '0')}/${toHex(sha256(hashes).subarray(0, 16))}`
  }

  /** The terms of one leaf. All watchers of a log share them. */
  ofLeaf(trail: TrailReader, leaf: number): Uint32Array | Promise<Uint32Array> {
    const name = `${numberOf(trail)}/${leaf}`
    return (
      this.#terms.get(name) ??
      shared(this.#readingTerms, name, async () => {
        const record = await trail.readEntry(leaf)
        return this.#keep(name, this.#known(record) ?? termsOf(await readHeads(trail, leaf)))
      })
    )
  }

  /** The terms of each leaf of a span of level 1. */
  async ofSpan({ trail, first }: Span, pace: Pace): Promise<Uint32Array[]> {
    const archived = trail.isArchived(first) ? await readArchived(trail, first) : []
    const terms: Uint32Array[] = []
    for (let child = 0; child < fanOut; child++) {
      const leaf = first + child
      const entry = await trail.readEntry(leaf)
      const signed = archived[child]
      const read = async () =>
        signed !== undefined && equalBytes(sha256(signed), decode(leafRecord, entry).digest)
          ? bundleOfLeaf({ entry, signed })!.heads
          : readHeads(trail, leaf)
      terms.push(this.#known(entry) ?? termsOf(await pace(read)))
    }
    return terms
  }

  #known(record: Uint8Array): Uint32Array | undefined {
    return isBundle(record) ? this.#terms.get(toHex(decode(leafRecord, record).digest)) : noTerms
  }

  #keep(name: string, terms: Uint32Array): Uint32Array {
    this.#terms.set(name, terms, entryOverheadBytes + terms.byteLength)
    return terms
  }

  /** `count` hashes of one tile, from number `first` of their level on. */
  async #hashes(trail: TrailReader, level: number, first: number, count: number): Promise<Uint8Array> {
    const [index, start] = [Math.floor(first / tileWidthMax), first % tileWidthMax]
    const name = `${numberOf(trail)}/${level}/${index}`
    let tile = this.#tiles.get(name)
    if (tile === undefined || tile.length < (start + count) * hashBytes) {
      const width = Math.min(tileWidthMax, Math.floor(trail.size / tileWidthMax ** level) - index * tileWidthMax)
      tile = await shared(this.#readingTiles, `${name}/${width}`, () => trail.readTile(level, index, width))
      this.#tiles.set(name, tile)
    }
    return tile.subarray(start * hashBytes, (start + count) * hashBytes)
  }
}

async function readHeads(trail: TrailReader, leaf: number): Promise<readonly CommandHead[]> {
  return (await readLeaf(trail, leaf)).bundle!.heads
}

/** The unverified signed bytes of 16 leaves, in one request. Empty if they have to be read one by one. */
async function readArchived(trail: TrailReader, first: number): Promise<Uint8Array[]> {
  const file = await trail.file(bundlePath(Math.floor(first / tileWidthMax)))
  if (file === undefined || file.size < packTableBytes) return []
  const table = await file.read(0, packTableBytes)
  const slots = Array.from({ length: fanOut }, (_, child) => readSlot(table, (first % tileWidthMax) + child))
  const start = slots.find(({ length }) => length > 0)?.offset ?? file.size
  const total = slots.reduce((sum, { length }) => sum + length, 0)
  if (total === 0 || total > Math.min(archivedBytesMax, file.size - start)) return []
  const bytes = await file.read(start, total)
  return slots.map(({ offset, length }) => bytes.subarray(offset - start, offset - start + length))
}
