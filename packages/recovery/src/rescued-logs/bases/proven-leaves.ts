/** Reads the leaves of a tree that is not replayed. Each comes from a copy that has it intact, and is proven against the root. */
import { rootOfBatch } from '@cipherlog/audit/internal'
import { BoundedCache, concatBytes, emptyBytes, equalBytes } from '@cipherlog/core'
import type { Seen } from '@cipherlog/format'
import { CompactRange } from '@cipherlog/merkle/tree'
import { leafHash, tileWidthMax } from '@cipherlog/merkle/verify'
import { joined, type IntactLeaf, type TrailCopy } from '../trail-copy.ts'

type Hashes = readonly Uint8Array[]

export class ProvenLeaves {
  readonly treeSize: number
  readonly rootHash: Uint8Array
  readonly #copies: readonly TrailCopy[]
  readonly #fault: (because: string) => Error
  /** By level: the hashes after its last full tile. Together they give the root. */
  readonly #edge: readonly Hashes[]
  readonly #tiles = new BoundedCache<string, Hashes>(16)
  #last: IntactLeaf | undefined

  private constructor(
    tree: Seen,
    copies: readonly TrailCopy[],
    edge: readonly Hashes[],
    fault: (because: string) => Error,
  ) {
    this.treeSize = tree.treeSize
    this.rootHash = tree.rootHash
    this.#copies = copies
    this.#edge = edge
    this.#fault = fault
  }

  /** @param fault - makes the error for whatever no copy has intact. */
  static async open(
    tree: Seen,
    copies: readonly TrailCopy[],
    fault: (because: string) => Error,
  ): Promise<ProvenLeaves> {
    for (const copy of copies) {
      const edge = await edgeOf(tree.treeSize, (level, index, width) => copy.hashes(level, index, width))
      if (edge !== undefined && equalBytes(rangeOf(tree.treeSize, edge).root(), tree.rootHash))
        return new ProvenLeaves(tree, copies, edge, fault)
    }
    throw fault(`no source has a trail with the root of its ${tree.treeSize} leaves`)
  }

  /** The tree of the first leaves, to which others can be appended. */
  async range(size = this.treeSize): Promise<CompactRange> {
    return rangeOf(
      size,
      (await edgeOf(size, async (level, index, width) => (await this.#tile(level, index)).slice(0, width)))!,
    )
  }

  async #tile(level: number, index: number): Promise<Hashes> {
    if (index === Math.floor(this.treeSize / tileWidthMax ** (level + 1))) return this.#edge[level]!
    const known = this.#tiles.get(`${level} ${index}`)
    if (known !== undefined) return known
    const root = (await this.#tile(level + 1, Math.floor(index / tileWidthMax)))[index % tileWidthMax]!
    for (const copy of this.#copies) {
      const hashes = await copy.hashes(level, index, tileWidthMax)
      if (hashes === undefined || !equalBytes(rootOfBatch(hashes), root)) continue
      this.#tiles.set(`${level} ${index}`, hashes)
      return hashes
    }
    throw this.#fault(`tile ${index} of level ${level} is damaged or missing in every source`)
  }

  /** A body that no copy has intact is zeros, for which the caller must ask the judge. Reading in order reads each file once. */
  async leaf(index: number): Promise<IntactLeaf> {
    if (this.#last?.index === index) return this.#last
    const hash = (await this.#tile(0, Math.floor(index / tileWidthMax)))[index % tileWidthMax]!
    let best: IntactLeaf | undefined
    for (const copy of this.#copies) {
      const leaf = best?.zeroed === 0 ? undefined : ((await copy.leaf(index)) ?? (await copy.salvaged(index)))
      if (leaf && equalBytes(leafHash(leaf.record), hash)) best = best === undefined ? leaf : joined(best, leaf)
    }
    if (best === undefined) throw this.#fault(`leaf ${index} is damaged or missing in every source`)
    return (this.#last = best)
  }

  async readTile(level: number, index: number, width: number): Promise<Uint8Array> {
    return concatBytes(...(await this.#tile(level, index)).slice(0, width))
  }

  async readEntry(index: number): Promise<Uint8Array> {
    return (await this.leaf(index)).record
  }

  async readSigned(index: number): Promise<Uint8Array> {
    return (await this.leaf(index)).signed
  }

  async readBody(index: number): Promise<Uint8Array> {
    // A batch record is intact even in a copy without its pack of bodies.
    return (await this.leaf(index)).body ?? emptyBytes
  }

  /** Frees the leaves that were read last. */
  release(): void {
    for (const copy of this.#copies) copy.release()
    this.#last = undefined
  }
}

async function edgeOf(
  size: number,
  read: (level: number, index: number, width: number) => Promise<Hashes | undefined>,
): Promise<Hashes[] | undefined> {
  const edge: Hashes[] = []
  for (let count = size; count > 0; count = Math.floor(count / tileWidthMax)) {
    const width = count % tileWidthMax
    const hashes = width === 0 ? [] : await read(edge.length, Math.floor(count / tileWidthMax), width)
    if (hashes === undefined) return undefined
    edge.push(hashes)
  }
  return edge
}

function rangeOf(size: number, edge: readonly Hashes[]): CompactRange {
  const peaks = edge.toReversed().flatMap((hashes) => CompactRange.of(hashes).peaks)
  return CompactRange.fromPeaks(size, peaks)
}
