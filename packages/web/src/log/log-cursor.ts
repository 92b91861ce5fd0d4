/**
 * Walks backwards through one log, in the public trail of any node that has it. It holds one tile of records and one
 * piece of a pack at a time.
 *
 * Invariant: every record is proven against the log's tree before it is used, also one that is skipped or only guides a
 * search. So a node can neither add nor hide a leaf.
 */
import { BoundedCache, CipherlogError, emptyBytes, equalBytes, readU32, VerificationError } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { bundlePath, tileWidthMax } from '@cipherlog/merkle/verify'
import { folderOf, type KnownLog } from '../watch/known-logs.ts'
import { provenRecords, timeOfRecord } from '../watch/log-ends.ts'
import type { NodeClient } from '../watch/node-client.ts'

export type TrailNode = Pick<NodeClient, 'address' | 'trailFile' | 'trailRange'>

/** A pack begins with an offset and a length for each leaf (docs/reference/protocol.md "Trail"). */
const tableBytes = tileWidthMax * 8
/** The proofs of neighbouring tiles share their hash tiles, and need at most two of each level. */
const hashTilesMax = 8

export interface LogCursorOptions {
  readonly log: KnownLog
  /** The nodes to ask, the most likely first. */
  readonly nodes: () => readonly TrailNode[]
  /** Leaves after this log time are skipped. */
  readonly until: number
  /** The most bytes of a pack that are fetched at once. A single leaf may have more. */
  readonly pieceBytesMax: number
}

export class LogCursor {
  readonly log: KnownLog
  /** The current leaf; -1 at the end. */
  index: number
  /** The log time of the current leaf. Until its tile is loaded, an estimate that is not lower. */
  time: number
  readonly #options: LogCursorOptions
  #hasBegun = false
  /** The records of the current tile, up to the current leaf. */
  #records: Uint8Array[] = []
  /** Where each leaf of the current tile begins in its pack, and the bytes that were fetched last. */
  #pack: { readonly offsets: readonly number[]; readonly start: number; readonly bytes: Uint8Array } | undefined
  readonly #hashTiles = new BoundedCache<string, Uint8Array>(hashTilesMax)
  /** The address of the node that is asked first. */
  #preferred: string | undefined
  /** Nodes that have sent wrong bytes are asked last. */
  readonly #suspects = new Set<string>()

  constructor(options: LogCursorOptions) {
    this.#options = options
    this.log = options.log
    this.index = options.log.size - 1
    this.time = Math.min(options.until, options.log.endedAt ?? Infinity)
  }

  /** The record of the current leaf; undefined until {@link load} has fetched its tile. */
  get record(): Uint8Array | undefined {
    return this.#records.at(-1)
  }

  /** @throws VerificationError if a node sends wrong bytes; Error if no node sends any. The call can be repeated. */
  async load(): Promise<void> {
    const { until } = this.#options
    const tile =
      this.#hasBegun || until === Infinity ? Math.floor(this.index / tileWidthMax) : await this.#tileAt(until)
    const records = await this.#tile(tile)
    this.#hasBegun = true
    this.#records = records.slice(0, records.findLastIndex((record) => timeOfRecord(record) <= until) + 1)
    this.#moveTo(tile * tileWidthMax + this.#records.length - 1)
  }

  next(): void {
    this.#records.pop()
    this.#moveTo(this.index - 1)
  }

  /** Skips all remaining leaves. */
  end(): void {
    this.#records = []
    this.#moveTo(-1)
  }

  #moveTo(index: number): void {
    this.index = index
    if (this.record === undefined) this.#pack = undefined
    else this.time = timeOfRecord(this.record)
    if (index < 0) this.#hashTiles.deleteWhere(() => true)
  }

  /** The signed bytes of the current leaf. @param digest - from its record. @throws as {@link load} */
  signed(digest: Uint8Array): Promise<Uint8Array> {
    const slot = this.index % tileWidthMax
    const path = `${folderOf(this.log.origin)}/${bundlePath(Math.floor(this.index / tileWidthMax))}`
    return this.#fromAnyNode(async (node) => {
      const offsets = this.#pack?.offsets ?? offsetsIn(await node.trailRange(path, 0, tableBytes))
      const [from, to] = [offsets[slot]!, offsets[slot + 1]!]
      if (this.#pack === undefined || from < this.#pack.start) {
        const start = Math.min(
          from,
          offsets.find((offset) => to - offset <= this.#options.pieceBytesMax)!,
        )
        this.#pack = {
          offsets,
          start,
          bytes: to === start ? emptyBytes : await node.trailRange(path, start, to - start),
        }
      }
      const signed = this.#pack.bytes.subarray(from - this.#pack.start, to - this.#pack.start)
      if (equalBytes(sha256(signed), digest)) return signed
      throw new VerificationError('ERR_VERIFY_INCLUSION', `Leaf ${this.index} does not have the digest in its record.`)
    })
  }

  /** The last tile that begins at or before a time, or the first one. Log time never decreases. */
  async #tileAt(time: number): Promise<number> {
    let [low, high] = [0, Math.floor(this.index / tileWidthMax)]
    while (low < high) {
      const middle = Math.ceil((low + high) / 2)
      if (timeOfRecord((await this.#tile(middle))[0]!) <= time) low = middle
      else high = middle - 1
    }
    return low
  }

  #tile(tile: number): Promise<Uint8Array[]> {
    const cached = this.#hashTiles
    return this.#fromAnyNode((node) => {
      const trailFile = async (path: string): Promise<Uint8Array | undefined> => {
        const file = cached.get(path) ?? (await node.trailFile(`${folderOf(this.log.origin)}/${path}`))
        if (file === undefined || path.startsWith('tile/entries/')) return file
        cached.set(path, file)
        return file
      }
      return provenRecords({ node: { trailFile }, checkpoint: this.log }, tile)
    })
  }

  /** A node that lacks a file is skipped. A node that sends wrong bytes is reported, because an auditor must know. */
  async #fromAnyNode<T>(read: (node: TrailNode) => Promise<T>): Promise<T> {
    const rank = ({ address }: TrailNode): number =>
      this.#suspects.has(address) ? 2 : address === this.#preferred ? 0 : 1
    let reason = 'No node is reachable.'
    for (const node of this.#options.nodes().toSorted((a, b) => rank(a) - rank(b))) {
      // One node must not be blamed for the bytes of another.
      if (node.address !== this.#preferred) this.#forgetUnproven()
      this.#preferred = node.address
      try {
        return await read(node)
      } catch (cause) {
        this.#forgetUnproven()
        reason = (cause as Error).message
        if (!(cause instanceof CipherlogError)) continue
        this.#suspects.add(node.address)
        const message = `${node.address} sent files that do not match the verified checkpoint of the ${this.log.name}. ${reason}`
        throw new VerificationError('ERR_VERIFY_INCLUSION', message, { cause })
      }
    }
    throw new Error(`No node sent the records of the ${this.log.name} around leaf ${this.index}. ${reason}`)
  }

  #forgetUnproven(): void {
    this.#pack = undefined
    this.#hashTiles.deleteWhere(() => true)
  }
}

/** The data of the leaves is contiguous, so their lengths suffice. The digests show whether they are true. */
function offsetsIn(table: Uint8Array): number[] {
  if (table.length !== tableBytes) throw new Error('The table of a pack is incomplete.')
  const offsets = [tableBytes]
  for (let slot = 0; slot < tileWidthMax; slot++) offsets.push(offsets[slot]! + readU32(table, slot * 8 + 4))
  return offsets
}
