/**
 * The largest tree of each log that this browser has verified, also in earlier visits.
 *
 * Invariant: of two trees that are accepted, one extends the other. So nodes that show different histories are noticed, and
 * so is a log that was rewritten since the last visit.
 */
import { CipherlogError, equalBytes, fromHex, Semaphore, toHex, VerificationError } from '@cipherlog/core'
import { consistencyProof, rootFromTiles, tileWidth } from '@cipherlog/merkle/tree'
import { tilePath, verifyConsistency } from '@cipherlog/merkle/verify'
import type { VerifiedCheckpoint } from '@cipherlog/registry'
import type { TextStore } from '../shell/pinned-trust.ts'

/** A node that serves the tiles of a tree. */
export interface TileSource {
  /** Undefined if the node lacks the file. */
  trailFile(path: string): Promise<Uint8Array | undefined>
}

export interface KnownTree {
  readonly size: number
  readonly rootHash: Uint8Array
  /** The signed checkpoint. */
  readonly note: string
}

interface LargestTree extends KnownTree {
  /** Undefined: it was seen in an earlier visit. */
  readonly node: TileSource | undefined
}

export class SeenTrees {
  readonly #store: TextStore
  /** By origin. */
  readonly #largest = new Map<string, LargestTree>()
  /** Sizes at the end of the last visit, by origin. */
  readonly #before = new Map<string, number>()
  /** By origin. Trees are accepted one at a time, so that each is compared with the one before. */
  readonly #accepting = new Map<string, Semaphore>()

  /** @param store - keeps the trees between visits. */
  constructor(store: TextStore) {
    this.#store = store
  }

  /** Records of the largest tree that an earlier visit has verified; 0 if there is none. */
  sizeBefore(origin: string): number {
    this.#largestOf(origin)
    return this.#before.get(origin) ?? 0
  }

  /**
   * Accepts a tree whose signatures are verified if it is part of the same history as every other one.
   * @param node - shows the tree, and has its tiles.
   * @param note - the signed checkpoint.
   * @throws VerificationError `ERR_VERIFY_CONSISTENCY` with both notes; `ERR_VERIFY_INCLUSION` if the tiles are not those of the
   *   tree. Other errors if tiles are missing: then nothing is known.
   */
  async accept(node: TileSource, checkpoint: VerifiedCheckpoint, note: string): Promise<void> {
    const { origin } = checkpoint
    const semaphore = this.#accepting.get(origin) ?? new Semaphore(1)
    this.#accepting.set(origin, semaphore)
    await semaphore.take(() => this.#accept(node, checkpoint, note))
  }

  async #accept(node: TileSource, { origin, size, rootHash }: VerifiedCheckpoint, note: string): Promise<void> {
    const offered = { size, rootHash, note, node }
    const known = this.#largestOf(origin)
    if (known !== undefined) {
      const isLarger = size >= known.size
      const [smaller, larger] = isLarger ? [known, offered] : [offered, known]
      // A tree that is shorter than the one from the last visit cannot be checked yet: no known node has the larger tree's
      // tiles.
      const source = isLarger ? node : known.node
      if (source !== undefined) {
        const beginning = await beginningOf(source, larger, smaller.size)
        // Another node cannot prove its own tree. That says nothing about this one.
        if (beginning === undefined && !isLarger) throw new Error('The tree to compare with is not proven.')
        checkSame(beginning, smaller, larger)
      }
      if (!isLarger) return
    }
    this.#largest.set(origin, offered)
    if (known?.size === size) return
    this.#store.setItem(keyOf(origin), JSON.stringify({ size, rootHash: toHex(rootHash), note }))
  }

  #largestOf(origin: string): LargestTree | undefined {
    const known = this.#largest.get(origin) ?? this.#load(origin)
    if (known !== undefined) this.#largest.set(origin, known)
    return known
  }

  #load(origin: string): LargestTree | undefined {
    const text = this.#store.getItem(keyOf(origin))
    if (text === null) return undefined
    const { size, rootHash, note } = JSON.parse(text) as { size: number; rootHash: string; note: string }
    this.#before.set(origin, size)
    return { size, rootHash: fromHex(rootHash), note, node: undefined }
  }
}

const keyOf = (origin: string): string => `cipherlog seen ${origin}`

/** @throws VerificationError `ERR_VERIFY_CONSISTENCY` with both notes, unless the larger tree begins with the smaller one. */
function checkSame(beginning: Uint8Array | undefined, smaller: KnownTree, larger: KnownTree): void {
  if (beginning === undefined) {
    throw new VerificationError(
      'ERR_VERIFY_INCLUSION',
      `The node's tiles do not match its checkpoint of ${larger.size} records.`,
    )
  }
  if (equalBytes(beginning, smaller.rootHash)) return
  throw new VerificationError(
    'ERR_VERIFY_CONSISTENCY',
    `The log of ${larger.size} records does not extend the log of ${smaller.size} records.`,
    { details: { smaller: smaller.note, larger: larger.note } },
  )
}

/** The root that a tree had at an earlier size; undefined if the node's tiles are not those of the tree. */
async function beginningOf(
  node: TileSource,
  { size: size2, rootHash: root2 }: KnownTree,
  size1: number,
): Promise<Uint8Array | undefined> {
  if (size1 === size2) return root2
  const tiles = new Map<string, Promise<Uint8Array>>()
  const readTile = (level: number, index: number): Promise<Uint8Array> => {
    const path = tilePath(level, index, tileWidth(level, index, size2))
    const tile = tiles.get(path) ?? fetchTile(node, path, tilePath(level, index))
    tiles.set(path, tile)
    return tile
  }
  try {
    const root1 = await rootFromTiles(size1, readTile)
    verifyConsistency({ size1, root1, size2, root2, proof: await consistencyProof(size1, size2, readTile) })
    return root1
  } catch (error) {
    if (error instanceof CipherlogError) return undefined
    throw error
  }
}

/** @param full - a tile that was partial may be full now. */
async function fetchTile(node: TileSource, path: string, full: string): Promise<Uint8Array> {
  const tile = (await node.trailFile(path)) ?? (await node.trailFile(full))
  if (tile === undefined) throw new Error(`The node lacks the file ${path}.`)
  return tile
}
