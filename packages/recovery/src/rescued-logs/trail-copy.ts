/** Reads the leaves of one copy of a log, and leaves out those whose files are damaged, so that another copy can supply them. */
import {
  hashRow,
  kindOf,
  readLeaves,
  readTile,
  recordRow,
  type FoundQuarantine,
  type TrailLeaf,
  type TrailReader,
} from '@cipherlog/audit/internal'
import { openPack, readRun } from '@cipherlog/audit/packs'
import { CipherlogError, decode, equalBytes, InvariantViolation } from '@cipherlog/core'
import {
  commandsWith,
  leafKinds,
  leafRecord,
  verifyLeaf,
  withBestBodies,
  splitOrigin,
  type CommandHead,
  type VerifiedLeaf,
} from '@cipherlog/format'
import { checkpointIn, leafHash, tileWidthMax, type Checkpoint } from '@cipherlog/merkle/verify'

interface CopyOf {
  readonly source: string
  /** In hex. */
  readonly group: string
  /** Undefined if the trail has no note. The id of a group is then enough. */
  readonly origin: string | undefined
  readonly note: string | undefined
  /** The copy is from a backup, and ends at its checkpoint. */
  readonly isPublished: boolean
  /** Its source is of the newest generation. */
  readonly isCurrent: boolean
  /** Lists its files again, if a follower may be adding to them. */
  readonly reopen?: (() => Promise<TrailReader>) | undefined
  /** An earlier rescue has added the leaves from this one on. */
  readonly held: number | undefined
}

export interface IntactLeaf extends TrailLeaf {
  readonly verified: VerifiedLeaf
  /** The number of commands whose bodies are zeros. */
  readonly zeroed: number
  /** The leaves that were read with it, for checking their proofs together. */
  readonly run: readonly TrailLeaf[]
}

export class TrailCopy {
  readonly of: CopyOf
  /** The checkpoint in its note, which is not verified yet. */
  readonly claimed: Checkpoint | undefined
  /** No leaf from this one on is replayed. */
  limit: number
  hasInvalidNote = false
  #reader: TrailReader
  #open:
    | { readonly tile: number; readonly runs: AsyncGenerator<TrailLeaf[], void>; run: TrailLeaf[]; next: number }
    | undefined

  constructor(reader: TrailReader, of: CopyOf) {
    const { note, held, isPublished } = of
    this.of = of
    this.#reader = reader
    this.claimed = checkpointIfValid(note)
    this.limit = held ?? (isPublished ? (this.claimed?.size ?? Infinity) : Infinity)
  }

  isOf(origin: string): boolean {
    return (
      splitOrigin(origin).group === this.of.group &&
      (this.of.origin ?? (/^0+$/.test(this.of.group) ? '' : origin)) === origin
    )
  }

  /** Undefined if the leaf is missing or damaged. Reading in order reads each file once. */
  async leaf(index: number): Promise<IntactLeaf | undefined> {
    const tile = Math.floor(index / tileWidthMax)
    if (this.#open?.tile !== tile || index < this.#open.next - this.#open.run.length) {
      this.#open = {
        tile,
        runs: readLeaves(this.#reader, tile, await this.#records(tile), true),
        run: [],
        next: tile * tileWidthMax,
      }
    }
    const open = this.#open
    while (index >= open.next) {
      const { value: run } = await open.runs.next()
      if (run === undefined) return undefined
      open.run = run
      open.next += run.length
    }
    const leaf = open.run.at(index - open.next)!
    const verified = verifiedIn(leaf)
    const lacksBodies = leaf.body === undefined && verified?.kind !== leafKinds.batchRecord
    return verified === undefined || lacksBodies ? undefined : unlessDamaged(index, verified, open.run)
  }

  /** A leaf whose record and signed bytes are intact, with zeros in the place of each damaged ciphertext. */
  async salvaged(index: number): Promise<IntactLeaf | undefined> {
    const [tile, slot] = [Math.floor(index / tileWidthMax), index % tileWidthMax]
    const record = (await this.#records(tile))[slot]
    const [signed, stored] = await Promise.all(
      (['bundle', 'body'] as const).map(async (kind) => {
        const pack = await openPack(this.#reader, kind, tile, slot + 1, true)
        return pack === undefined || pack === 'missing'
          ? undefined
          : (await readRun(this.#reader, pack, slot, slot + 1))?.[0]
      }),
    )
    if (record === undefined || signed === undefined) return undefined
    const verified = verifiedIn({ record, signed, body: undefined })
    return verified && unlessDamaged(index, withBestBodies(verified, [stored]))
  }

  /** Undefined if the tile is missing or malformed. Nothing is verified. */
  async hashes(level: number, index: number, width: number): Promise<readonly Uint8Array[] | undefined> {
    return (await readTile(this.#reader, hashRow(level), index, width))?.items
  }

  /** Finds the leaves that were added meanwhile. They explain what the follower has erased during the replay. */
  async refresh(): Promise<void> {
    this.#reader = (await this.of.reopen?.()) ?? this.#reader
    this.release()
  }

  /** All usable leaves from an index on, also after a gap and above the limit. A damaged body hides no erasure beside it. */
  async *leavesFrom(first: number): AsyncGenerator<IntactLeaf> {
    for (const tile of this.#tilesFrom(Math.floor(first / tileWidthMax))) {
      const end = tile * tileWidthMax + (await this.#records(tile)).length
      for (let index = Math.max(first, tile * tileWidthMax); index < end; index++) {
        const leaf = (await this.leaf(index)) ?? (await this.salvaged(index))
        if (leaf !== undefined) yield leaf
      }
    }
    this.release()
  }

  /** A quarantine decides about an earlier entry, so a replay needs them all before it begins. */
  async quarantines(first: number): Promise<FoundQuarantine[]> {
    const found: FoundQuarantine[] = []
    for (const tile of this.#tilesFrom(Math.floor(first / tileWidthMax))) {
      for (const [slot, record] of (await this.#records(tile)).entries()) {
        const leaf = kindOf(record) === leafKinds.quarantine ? await this.leaf(tile * tileWidthMax + slot) : undefined
        if (leaf !== undefined) found.push({ signed: leaf.signed, logIndex: decode(leafRecord, record).logIndex })
      }
    }
    return found
  }

  /** Frees the leaves that were read last. */
  release(): void {
    this.#open = undefined
  }

  /** The tiles that have a file of leaf records, in order. */
  *#tilesFrom(first: number): Generator<number> {
    const singles = [...this.#reader.tiles()].map(([, { tile }]) => ({ tile, end: tile.index + 1 }))
    const runs = [...this.#reader.runs(), ...singles].filter(({ tile }) => tile.kind === 'entries')
    let next = first
    for (const { tile, end } of runs.sort((a, b) => a.tile.index - b.tile.index)) {
      for (next = Math.max(next, tile.index); next < end; next++) yield next
    }
  }

  /** The records of a tile, as far as they fit its hashes. A crash can tear the widest file, and leave a narrower one. */
  async #records(tile: number): Promise<readonly Uint8Array[]> {
    for (const width of this.#reader.widthsOf(recordRow.path(tile)).toReversed()) {
      const records = (await readTile(this.#reader, recordRow, tile, width))?.items
      if (records === undefined) continue
      const hashes = (await readTile(this.#reader, hashRow(0), tile, width))?.items
      // A record that differs from its hash becomes one that does not decode.
      return records.map((record, i) => (!hashes || isHashOf(record, hashes[i]!) ? record : record.subarray(0, 0)))
    }
    return []
  }
}

/** Damage to a record changes all of its hash. So if half of the stored hash is right, or if it is zeros, the damage is there. */
function isHashOf(record: Uint8Array, stored: Uint8Array): boolean {
  const hash = leafHash(record)
  if (equalBytes(hash, stored)) return true
  return hash.filter((byte, i) => stored[i] === byte || stored[i] === 0).length >= hash.length / 2
}

/** The copy has compared the record with its own hashes, and the replay compares the root with a signed one. */
const verifiedIn = ({ record, signed, body }: Omit<TrailLeaf, 'index'>): VerifiedLeaf | undefined =>
  unlessInvalid(() => verifyLeaf({ entry: record, signed, body }, 'proven'))

function unlessDamaged(index: number, verified: VerifiedLeaf, run?: readonly TrailLeaf[]): IntactLeaf | undefined {
  const { entry: record, signed, body, bodies } = verified
  if (bodies.includes('damaged')) return undefined
  const leaf = { index, record, signed, body }
  return { ...leaf, verified, zeroed: commandsWith(bodies, 'zeros').length, run: run ?? [leaf] }
}

/** Fills the ciphertexts that one copy of a leaf lacks from another, command by command. */
export function joined(leaf: IntactLeaf, { body }: Pick<TrailLeaf, 'body'>): IntactLeaf {
  if (!leaf.body || !body || equalBytes(leaf.body, body)) return leaf
  const both = unlessDamaged(leaf.index, withBestBodies(leaf.verified, [leaf.body, body]))
  return both !== undefined && both.zeroed < leaf.zeroed ? both : leaf
}

/** The commands of a bundle whose bodies are zeros. */
export function zeroedHeads({ verified: { bundle, bodies } }: IntactLeaf): CommandHead[] {
  return commandsWith(bodies, 'zeros').map((command) => bundle!.heads[command]!)
}

export const checkpointIfValid = (note = ''): Checkpoint | undefined => unlessInvalid(() => checkpointIn(note))

/** Undefined if bytes of a source do not decode or verify. The plan of a rescue names what no other source supplies. */
export function unlessInvalid<T>(read: () => T, onInvalid?: (error: CipherlogError) => void): T | undefined {
  try {
    return read()
  } catch (error) {
    if (!(error instanceof CipherlogError) || error instanceof InvariantViolation) throw error
    onInvalid?.(error)
    return undefined
  }
}
