/**
 * Packs, `tile/bundle/<N>` and `tile/body/<N>`: one growing file for 256 leaves. It begins with a table of 256 ×
 * (offset u32, length u32), big-endian. The data follows in order of leaf. A slot without data is zero.
 *
 * Invariant: data is contiguous, with nothing between or after, so that a pack has one encoding.
 */
import { concatBytes, readU32, writeU32 } from '@cipherlog/core'
import { type Disk, type DiskFile, withFile } from '../disk/disk.ts'
import { filledParts } from '../disk/holes.ts'
import { TrailDamagedError } from '../errors.ts'
import type { TrailFiles } from './trail-files.ts'
import type { TrailFile, TrailLeaf } from './trail-store.ts'

export const packSlots = 256
export const packTableBytes = packSlots * 8
/** A pack has at most 2^32 − 1 bytes, because its offsets are u32. */
const packBytesMax = 0xffff_ffff

export interface PackSlot {
  /** From the start of the file; 0 if there is no data. */
  readonly offset: number
  readonly length: number
}

/** Slot `number` of a table. */
export function readSlot(table: Uint8Array, number: number): PackSlot {
  return { offset: readU32(table, number * 8), length: readU32(table, number * 8 + 4) }
}

/** The table of a growing pack, and the end of its data. */
export class PackTable {
  /** 2,048 bytes. */
  readonly bytes: Uint8Array
  end: number

  constructor(bytes: Uint8Array = new Uint8Array(packTableBytes), end: number = packTableBytes) {
    this.bytes = bytes
    this.end = end
  }

  /** Gives slot `number` the next `length` bytes. @throws RangeError if the pack would be too large. */
  append(number: number, length: number): void {
    if (length === 0) return
    if (this.end + length > packBytesMax) throw new RangeError(`a pack has at most ${packBytesMax} bytes`)
    writeU32(this.bytes, number * 8, this.end)
    writeU32(this.bytes, number * 8 + 4, length)
    this.end += length
  }

  /** The first `leaves` slots of a stored table; undefined if they are not contiguous. */
  static prefix(table: Uint8Array, leaves: number): PackTable | undefined {
    const out = new PackTable()
    for (let number = 0; number < leaves; number++) {
      const { offset, length } = readSlot(table, number)
      if (offset !== (length === 0 ? 0 : out.end) || offset + length > packBytesMax) return undefined
      out.append(number, length)
    }
    return out
  }
}

/** The kind of a pack. */
export interface PackKind {
  readonly pathOf: (index: number) => string
  /** The part of a leaf that these packs hold. */
  readonly partOf: (leaf: TrailLeaf) => Uint8Array
}

/** Reads the packs of one kind, and appends to the newest. */
export class Packs {
  readonly #disk: Disk
  readonly #kind: PackKind
  /** Table of the newest pack, up to the last written leaf. */
  #table: PackTable
  /** The last pack that this object has begun. All packs before it are complete on disk. */
  #begun = 0

  constructor(disk: Disk, kind: PackKind, table: PackTable) {
    this.#disk = disk
    this.#kind = kind
    this.#table = table
  }

  /**
   * Appends leaves. Writes the data before the table that names it, so that a reader of the directory never finds a
   * slot without its data.
   * @param isSynced - as for {@link TrailFiles.change}.
   */
  async write(files: TrailFiles, leaves: readonly TrailLeaf[], isSynced = false): Promise<void> {
    const { pathOf, partOf } = this.#kind
    for (let at = 0; at < leaves.length;) {
      const first = leaves[at]!.index
      const index = Math.floor(first / packSlots)
      const run = leaves.slice(at, at + (index + 1) * packSlots - first)
      if (first % packSlots === 0) {
        this.#table = new PackTable()
        this.#begun = index
      }
      const next = new PackTable(this.#table.bytes.slice(), this.#table.end)
      for (const leaf of run) next.append(leaf.index % packSlots, partOf(leaf).length)
      const append = async (file: DiskFile): Promise<void> => {
        let position = this.#table.end
        for (const bytes of joinShort(run.map(partOf))) {
          if (bytes.length > 0) await writeEnd(file, bytes, position)
          position += bytes.length
        }
        await file.write(next.bytes, 0)
      }
      await files.change(pathOf(index), append, isSynced)
      this.#table = next
      at += run.length
    }
  }

  /** Continues with the table of a newest pack that was written again. */
  replaced(table: PackTable): void {
    this.#table = table
  }

  /** The part of a written leaf. */
  read(leaf: number): Promise<Uint8Array> {
    const path = this.#kind.pathOf(Math.floor(leaf / packSlots))
    return withFile(this.#disk, path, async (file) => {
      const { offset, length } = readSlot(await readExactly(path, file, (leaf % packSlots) * 8, 8), 0)
      if (offset + length > (await file.size())) throw new TrailDamagedError(path, 'has a slot that leads past its end')
      return readExactly(path, file, offset, length)
    })
  }

  /**
   * The current state of a pack.
   * @param isGrowing - it was the newest one after the last whole flush. Unless a running flush has completed it, its table
   *   is copied, so that it never names data beyond `size`.
   */
  async file(index: number, isGrowing: boolean): Promise<Pick<TrailFile, 'size' | 'read'>> {
    const table = isGrowing && index >= this.#begun ? this.#table : undefined
    const path = this.#kind.pathOf(index)
    return {
      size: table?.end ?? (await withFile(this.#disk, path, (file) => file.size())),
      read: async (start, length) => {
        const bytes = await withFile(this.#disk, path, (file) => readExactly(path, file, start, length))
        if (table !== undefined && start < packTableBytes) bytes.set(table.bytes.subarray(start, start + length))
        return bytes
      },
    }
  }
}

/** A part of this length gets a write of its own. Joining all would stop the event loop while a whole batch is copied. */
const ownWriteBytes = 256 * 1024

/** The same bytes in the same order, with neighbouring short parts joined. */
function* joinShort(parts: readonly Uint8Array[]): Generator<Uint8Array> {
  const isShort = (at: number): boolean => at < parts.length && parts[at]!.length < ownWriteBytes
  for (let first = 0, end = 1; first < parts.length; first = end++) {
    if (isShort(first)) while (isShort(end)) end++
    yield end === first + 1 ? parts[first]! : concatBytes(...parts.slice(first, end))
  }
}

/** Writes the end of a pack, from `position` on. Erased and dropped bodies become holes, which take no space. */
async function writeEnd(file: DiskFile, bytes: Uint8Array, position: number): Promise<void> {
  const parts = [...filledParts(bytes, position)]
  if (parts[0]?.bytes.length === bytes.length) return file.write(bytes, position)
  // An interrupted write may have left other bytes where the holes will be.
  await file.truncate(position)
  for (const part of parts) await file.write(part.bytes, part.position)
  await file.truncate(position + bytes.length)
}

async function readExactly(path: string, file: DiskFile, position: number, length: number): Promise<Uint8Array> {
  const bytes = await file.read(position, length)
  if (bytes.length !== length) throw new TrailDamagedError(path, 'ends too early')
  return bytes
}

/** Bytes that are read and searched at once. */
const pieceBytes = 1024 * 1024

/**
 * Returns the slots whose data contains `wanted`, in ascending order. Comparing bytes is a hundred times as fast as
 * decoding them, so a reader searches for a key in this way, and decodes only the leaves that match.
 */
export async function searchPack(
  { size, read }: Pick<TrailFile, 'size' | 'read'>,
  wanted: Uint8Array,
): Promise<number[]> {
  const table = await read(0, packTableBytes)
  const slots = Array.from({ length: packSlots }, (_, number) => ({ number, ...readSlot(table, number) })).filter(
    ({ length }) => length >= wanted.length,
  )
  const found: number[] = []
  let slot = 0
  for (let start = packTableBytes; start < size && slot < slots.length; start += pieceBytes) {
    // A match that begins in this piece may end in the next one.
    const bytes = await read(start, Math.min(pieceBytes + wanted.length - 1, size - start))
    const piece = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
    for (let at = piece.indexOf(wanted); at !== -1 && at < pieceBytes;) {
      const position = start + at
      while (slot < slots.length && position + wanted.length > endOf(slots[slot]!)) slot++
      const hit = slots[slot]
      if (hit === undefined) break
      let next = at + 1
      if (position >= hit.offset) {
        found.push(hit.number)
        slot++
        next = endOf(hit) - start
      }
      at = next < piece.length ? piece.indexOf(wanted, next) : -1
    }
  }
  return found
}

const endOf = ({ offset, length }: { readonly offset: number; readonly length: number }): number => offset + length
