/**
 * Reads the copies of a trail's files: on this disk, at peers, or in a backup. Nothing here is verified, and any copy may be
 * missing, damaged or hostile, so a failed read gives undefined, and the caller tries the next copy.
 */
import { concatBytes, emptyBytes, equalBytes, VerificationError } from '@cipherlog/core'
import { unlessMissing } from '@cipherlog/core/files'
import type { Disk, DiskFile } from '../../disk/disk.ts'
import { packSlots, PackTable, packTableBytes, readSlot } from '../pack.ts'
import type { TrailSource } from '../trail-store.ts'

/** Bytes that one request asks for. */
const pieceBytes = 1024 * 1024

type SourceFile = NonNullable<Awaited<ReturnType<TrailSource['file']>>>

/** One source, for the work on one tile. After its first error it is not asked again, because each may take a timeout. */
export class Copy {
  readonly source: TrailSource
  readonly #beforeRead: (bytes: number) => void | Promise<void>
  /** The error of the source. */
  fault: unknown

  /** @param beforeRead - may delay a read, or throw to end the work. */
  constructor(source: TrailSource, beforeRead: (bytes: number) => void | Promise<void> = () => {}) {
    this.source = source
    this.#beforeRead = beforeRead
  }

  async #ask<T>(bytes: number, answer: () => Promise<T>): Promise<T | undefined> {
    await this.#beforeRead(bytes)
    if (this.fault !== undefined) return undefined
    try {
      return await answer()
    } catch (error) {
      this.fault = error
      return undefined
    }
  }

  open(path: string): Promise<SourceFile | undefined> {
    return this.#ask(0, () => this.source.file(path))
  }

  /** Undefined unless the file has all these bytes. */
  async read(file: SourceFile, start: number, length: number): Promise<Uint8Array | undefined> {
    const pieces: Uint8Array[] = []
    for (let at = 0; at < length; at += pieceBytes) {
      const bytes = Math.min(pieceBytes, length - at)
      const piece = await this.#ask(bytes, () => file.read(start + at, bytes))
      if (piece?.length !== bytes) return undefined
      pieces.push(piece)
    }
    return pieces.length === 1 ? pieces[0]! : concatBytes(...pieces)
  }

  async whole(path: string, bytesMax: number): Promise<Uint8Array | undefined> {
    const file = await this.open(path)
    return file === undefined || file.size > bytesMax ? undefined : this.read(file, 0, file.size)
  }
}

/** One copy of a pack. It is opened by the first read, and its parts are read in ascending order. */
export class PackCopy {
  readonly copy: Copy
  readonly #path: string
  readonly #partBytesMax: number
  #opened: Promise<{ readonly file: SourceFile; readonly table: Uint8Array } | undefined> | undefined
  #piece = { start: 0, bytes: emptyBytes as Uint8Array }

  constructor(copy: Copy, path: string, partBytesMax: number) {
    this.copy = copy
    this.#path = path
    this.#partBytesMax = partBytesMax
  }

  #open() {
    return (this.#opened ??= this.copy.open(this.#path).then(async (file) => {
      const table = file && file.size >= packTableBytes ? await this.copy.read(file, 0, packTableBytes) : undefined
      return file && table && { file, table }
    }))
  }

  /** The number of bytes that the table names for a leaf. */
  async lengthOf(slot: number): Promise<number | undefined> {
    const opened = await this.#open()
    return opened && readSlot(opened.table, slot).length
  }

  /** The bytes of a leaf. The table supplies their offset and length, unless the caller knows them. */
  async part(slot: number, knownOffset?: number, knownLength?: number): Promise<Uint8Array | undefined> {
    const opened = await this.#open()
    if (opened === undefined) return undefined
    const { file, table } = opened
    const named = readSlot(table, slot)
    const [offset, length] = [knownOffset ?? named.offset, knownLength ?? named.length]
    if (length === 0) return emptyBytes
    if (length > this.#partBytesMax || offset + length > file.size) return undefined
    if (offset < this.#piece.start || offset + length > this.#piece.start + this.#piece.bytes.length) {
      const bytes = await this.copy.read(file, offset, Math.max(length, Math.min(pieceBytes, file.size - offset)))
      if (bytes === undefined) return undefined
      this.#piece = { start: offset, bytes }
    }
    return this.#piece.bytes.subarray(offset - this.#piece.start, offset - this.#piece.start + length)
  }

  /** Whether the parts of its first `leaves` are contiguous. A full pack must end with them. */
  async isCanonical(leaves: number): Promise<boolean> {
    const opened = await this.#open()
    const table = opened && PackTable.prefix(opened.table, leaves)
    if (opened === undefined || table === undefined) return false
    return leaves < packSlots || (table.end === opened.file.size && equalBytes(table.bytes, opened.table))
  }
}

/** The files on a disk as a source. It creates none. */
export function diskSource(disk: Disk): TrailSource {
  async function withOpen<T>(path: string, use: (file: DiskFile) => Promise<T>): Promise<T> {
    const file = await disk.open(path, { readOnly: true })
    return use(file).finally(() => file.close())
  }
  return {
    async file(path) {
      const size = await unlessMissing(withOpen(path, (file) => file.size()))
      if (size === undefined) return undefined
      return { size, read: (start, length) => withOpen(path, (file) => file.read(start, length)) }
    },
  }
}

/** @param copies - those that were asked. The error of one of them becomes the cause. */
export function noIntactCopy(path: string, copies: readonly Copy[], reason = 'has no intact copy'): VerificationError {
  return new VerificationError('ERR_TRAIL_BACKFILL', `${path} ${reason}; fetch it from another replica or mirror.`, {
    cause: copies.findLast(({ fault }) => fault !== undefined)?.fault,
    details: { path, reason },
  })
}
