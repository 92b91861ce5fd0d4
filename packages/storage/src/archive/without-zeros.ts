/**
 * An object store has no holes. So a pack of bodies with many blocks of zeros is stored without them, as
 * `<name>.sparse`: its size in 8 bytes, big-endian; one bit for each block of 4,096 bytes, the highest first, which is
 * 1 if the block holds something; and these blocks.
 *
 * Invariant: the store has at most one of the two forms of a file.
 */
import { concatBytes } from '@cipherlog/core'
import { blockBytes, inPieces, isZero, type Pieces } from '../disk/holes.ts'
import { answered, type Archive } from './archive.ts'

const sizeBytes = 8
/** No pack is larger: its table has offsets of 32 bits. */
const sizeMax = 2 ** 32
/** A file with fewer empty blocks than this share is stored as it is. */
const emptyShareMin = 1 / 16

const sparseName = (path: string): string => `${path}.sparse`
const hasBodies = (path: string): boolean => path.startsWith('tile/body/')
const bitmapBytes = (size: number): number => Math.ceil(size / blockBytes / 8)

/** The blocks of a file that are stored. */
interface Layout {
  readonly size: number
  /** Their numbers, ascending. */
  readonly filled: readonly number[]
}

/** @param name - the location of the store, for messages. */
export function withoutZeros(store: Archive, name: string): Archive {
  async function layoutOf(path: string): Promise<Layout | undefined> {
    const stored = hasBodies(path) ? await store.size(sparseName(path)) : undefined
    if (stored === undefined) return undefined
    const head = stored < sizeBytes ? undefined : Buffer.from(await store.read(sparseName(path), 0, sizeBytes))
    const size = head === undefined ? Infinity : Number(head.readBigUInt64BE())
    const isSane = size <= sizeMax && sizeBytes + bitmapBytes(size) <= stored
    const layout = isSane ? parse(size, await store.read(sparseName(path), sizeBytes, bitmapBytes(size))) : undefined
    if (layout !== undefined && storedBytes(layout) === stored) return layout
    return answered(name, () => Promise.reject(new Error(`${sparseName(path)} is damaged`)))
  }

  return {
    size: async (path) => (await layoutOf(path))?.size ?? store.size(path),
    async read(path, start, length) {
      const layout = await layoutOf(path)
      if (layout === undefined) return store.read(path, start, length)
      if (start + length > layout.size) return answered(name, () => Promise.reject(new Error(`${path} ends too early`)))
      return expand(layout, start, length, (from, count) => store.read(sparseName(path), from, count))
    },
    async write(path, size, piece) {
      if (!hasBodies(path)) return store.write(path, size, piece)
      const layout = { size, filled: await filledBlocks(size, piece) }
      const isSparse = storedBytes(layout) < size * (1 - emptyShareMin)
      // Both forms are removed first: they may hold a body that was erased since, and a bucket may keep what is
      // replaced as a version. The caller has the file meanwhile.
      await store.remove(path)
      await store.remove(sparseName(path))
      await (isSparse
        ? store.write(sparseName(path), storedBytes(layout), compacted(layout, piece))
        : store.write(path, size, piece))
    },
    async remove(path) {
      await store.remove(path)
      if (hasBodies(path)) await store.remove(sparseName(path))
    },
  }
}

async function filledBlocks(size: number, read: Pieces): Promise<number[]> {
  const filled: number[] = []
  let block = 0
  for await (const piece of inPieces(size, read)) {
    for (let at = 0; at < piece.length; at += blockBytes, block++) {
      if (!isZero(piece.subarray(at, at + blockBytes))) filled.push(block)
    }
  }
  return filled
}

function parse(size: number, bitmap: Uint8Array): Layout {
  const filled: number[] = []
  for (let block = 0; block * blockBytes < size; block++) {
    if ((bitmap[block >> 3]! & (0x80 >> (block & 7))) !== 0) filled.push(block)
  }
  return { size, filled }
}

function headerOf({ size, filled }: Layout): Uint8Array {
  const header = Buffer.alloc(sizeBytes + bitmapBytes(size))
  header.writeBigUInt64BE(BigInt(size))
  for (const block of filled) header[sizeBytes + (block >> 3)]! |= 0x80 >> (block & 7)
  return header
}

/** Only the last block of a file can be short. */
const lengthOf = (block: number, size: number): number => Math.min(blockBytes, size - block * blockBytes)

function storedBytes({ size, filled }: Layout): number {
  const last = filled.at(-1)
  const blocks = last === undefined ? 0 : (filled.length - 1) * blockBytes + lengthOf(last, size)
  return sizeBytes + bitmapBytes(size) + blocks
}

/** Reads the stored form from the whole file. */
function compacted(layout: Layout, read: Pieces): Pieces {
  const header = headerOf(layout)
  const { filled } = layout
  return async (start, length) => {
    const parts = [header.subarray(start, start + length)]
    const end = start + length - header.length
    for (let at = Math.max(0, start - header.length); at < end;) {
      // Blocks in a row are read together.
      const first = Math.floor(at / blockBytes)
      let last = first
      while ((last + 1) * blockBytes < end && filled[last + 1] === filled[last]! + 1) last++
      const count = Math.min(end, (last + 1) * blockBytes) - at
      parts.push(await read(filled[first]! * blockBytes + (at % blockBytes), count))
      at += count
    }
    return concatBytes(...parts)
  }
}

/** Reads a part of the whole file from the stored form, in one request. */
async function expand({ size, filled }: Layout, start: number, length: number, read: Pieces): Promise<Uint8Array> {
  const bytes = new Uint8Array(length)
  const first = filled.findIndex((block) => (block + 1) * blockBytes > start)
  const blocks = first === -1 ? [] : filled.slice(first).filter((block) => block * blockBytes < start + length)
  if (blocks.length === 0) return bytes
  const count = (blocks.length - 1) * blockBytes + lengthOf(blocks.at(-1)!, size)
  const stored = await read(sizeBytes + bitmapBytes(size) + first * blockBytes, count)
  for (const [at, block] of blocks.entries()) {
    const offset = block * blockBytes - start
    const part = stored.subarray(
      at * blockBytes + Math.max(0, -offset),
      at * blockBytes + Math.min(blockBytes, length - offset),
    )
    bytes.set(part, Math.max(0, offset))
  }
  return bytes
}
