/** A pack of 256 leaves as the sweeps of retention read it. A small file is read at once, and a large one leaf by leaf. */
import { decode, emptyBytes, errorCode, isAllZero, Semaphore } from '@cipherlog/core'
import { leafRecord, type CommandBundle, type LeafRecord } from '@cipherlog/format'
import { bodyPath, bundlePath } from '@cipherlog/merkle/verify'
import {
  bundleOfLeaf,
  packTableBytes,
  readSlot,
  TrailDamagedError,
  zeroedInLeaf,
  type ErasedBodies,
  type TrailReader,
} from '@cipherlog/storage'
import { packLeaves } from '../erase/erased-leaves.ts'
import { isBundle } from '../trail-leaves.ts'

/** Decoding a larger file without a pause would hold up the node. */
const wholeBytesMax = 1024 * 1024
/**
 * The number of leaves that are read concurrently. Read one by one, they would be dropped more slowly than a busy node
 * appends them.
 */
const leavesAtOnce = 32

export interface BundleLeaf {
  readonly leaf: number
  readonly record: LeafRecord
  readonly bundle: CommandBundle
}

interface PackFile {
  readonly isInMemory: boolean
  partOf(leaf: number): Promise<Uint8Array>
}

/** Its methods throw the errors of the trail, for which {@link isUnreadable} holds. */
export class SweptPack {
  readonly #trail: TrailReader
  readonly #number: number
  #signed: Promise<PackFile> | undefined
  #bodies: Promise<PackFile> | undefined

  constructor(trail: TrailReader, number: number) {
    this.#trail = trail
    this.#number = number
  }

  /** The leaves of this pack in a tree of `size` leaves. */
  leaves(size: number): number[] {
    const first = this.#number * packLeaves
    return Array.from({ length: Math.min(packLeaves, size - first) }, (_, slot) => first + slot)
  }

  /** Undefined for a leaf of another kind. */
  async bundle(leaf: number): Promise<BundleLeaf | undefined> {
    const entry = await this.#trail.readEntry(leaf)
    if (!isBundle(entry)) return undefined
    const signed = await (await (this.#signed ??= this.#open(bundlePath(this.#number)))).partOf(leaf)
    return { leaf, record: decode(leafRecord, entry), bundle: bundleOfLeaf({ entry, signed })! }
  }

  async body(leaf: number): Promise<Uint8Array> {
    return (await this.#bodyFile).partOf(leaf)
  }

  /** False if a leaf is known to have no body left, so that its heads need not be read. */
  async mayHaveBodies(leaf: number): Promise<boolean> {
    return !(await this.#bodyFile).isInMemory || !isAllZero(await this.body(leaf))
  }

  /** Those of the bodies that are not zeros yet, with their bundles. */
  async present<Body extends { readonly leaf: number; readonly command: number }>(
    bodies: readonly Body[],
  ): Promise<(Body & Pick<BundleLeaf, 'bundle'>)[]> {
    const byLeaf = await readEach([...Map.groupBy(bodies, ({ leaf }) => leaf)], async ([leaf, ofLeaf]) => {
      const bundle = (await this.mayHaveBodies(leaf)) ? (await this.bundle(leaf))?.bundle : undefined
      if (bundle === undefined) return []
      const zeroed = zeroedInLeaf(bundle, await this.body(leaf))
      return ofLeaf.filter(({ command }) => !zeroed.includes(command)).map((body) => ({ ...body, bundle }))
    })
    return byLeaf.flat()
  }

  /** The bundles of this pack in a tree of `size` leaves. */
  async bundles(size: number): Promise<BundleLeaf[]> {
    return (await readEach(this.leaves(size), (leaf) => this.bundle(leaf))).filter((found) => found !== undefined)
  }

  get #bodyFile(): Promise<PackFile> {
    return (this.#bodies ??= this.#open(bodyPath(this.#number)))
  }

  async #open(path: string): Promise<PackFile> {
    const file = await this.#trail.file(path)
    if (file === undefined || file.size < packTableBytes) throw new TrailDamagedError(path, 'is missing or too short')
    const isInMemory = file.size <= wholeBytesMax
    const start = await file.read(0, isInMemory ? file.size : packTableBytes)
    return {
      isInMemory,
      async partOf(leaf) {
        const { offset, length } = readSlot(start, leaf % packLeaves)
        if (offset + length > file.size) throw new TrailDamagedError(path, 'has a slot that leads past its end')
        if (length === 0) return emptyBytes
        return isInMemory ? start.subarray(offset, offset + length) : file.read(offset, length)
      },
    }
  }
}

export function groupByLeaf(bodies: readonly { readonly leaf: number; readonly command: number }[]): ErasedBodies[] {
  return Array.from(
    Map.groupBy(bodies, ({ leaf }) => leaf),
    ([leaf, ofLeaf]) => ({
      leaf,
      commands: [...new Set(ofLeaf.map(({ command }) => command))].sort((a, b) => a - b),
    }),
  )
}

/** Ends only when all reads have ended, so that none uses a trail after its sweep has stopped. */
export async function readEach<T, R>(items: readonly T[], read: (item: T) => Promise<R>): Promise<R[]> {
  const semaphore = new Semaphore(leavesAtOnce)
  const reads = items.map((item) => semaphore.take(() => read(item)))
  await Promise.allSettled(reads)
  return Promise.all(reads)
}

/** Whether a pack is damaged, missing, or in an archive that does not answer. It may be readable later. */
export function isUnreadable(error: unknown): boolean {
  const code = errorCode(error) ?? (error as NodeJS.ErrnoException | undefined)?.code ?? ''
  return /^(ERR_UNAVAILABLE|ERR_TRAIL_\w+|ERR_DECODE_\w+|EIO|ENOENT)$/.test(code)
}

/** Whether the trail was closed, for example for a snapshot. A later tick continues with the new one. */
export const isClosed = (error: unknown): boolean => errorCode(error) === 'ERR_STORAGE_CLOSED'
