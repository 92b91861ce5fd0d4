/**
 * Keeps the packs of a trail open with their tables, so that reading a value takes one system call instead of five.
 *
 * Invariant: no file stays open while packs are replaced or moved, so no reader sees a pack from before an erasure.
 */
import type { Disk, DiskFile } from '../disk/disk.ts'
import { packTableBytes, readSlot } from './pack.ts'
import { bodyPath, bundlePath } from '@cipherlog/merkle/verify'

interface OpenPack {
  readonly owner: OpenPacks
  readonly path: string
  readonly file: Promise<DiskFile>
  /** The table as it was last read. That of a growing pack lacks the newest slots. */
  table: Uint8Array | undefined
  readers: number
  opened?: DiskFile
}

/** File descriptors belong to the process, so all trails share this limit. */
export const openPacksMax = 256
/** The packs that stay open without a reader, the oldest first. */
const kept = new Set<OpenPack>()

const paths = new Map<number, string>()

/** The path of a pack. Formatting it each time would cost as much as reading a value. */
export function recentPath(kind: 'bundle' | 'body', pack: number): string {
  const key = 2 * pack + Number(kind === 'body')
  if (paths.size > 2 * openPacksMax) paths.clear()
  let path = paths.get(key)
  if (path === undefined) paths.set(key, (path = (kind === 'body' ? bodyPath : bundlePath)(pack)))
  return path
}

export class OpenPacks {
  readonly #disk: Disk
  readonly #packs = new Map<string, OpenPack>()
  #suspensions = 0

  constructor(disk: Disk) {
    this.#disk = disk
  }

  /** Up to `length` bytes of a written slot. A damaged pack gives fewer bytes, or others. */
  async read(path: string, slot: number, start: number, length: number): Promise<Uint8Array> {
    const pack = this.#packs.get(path) ?? this.#open(path)
    pack.readers++
    try {
      const file = (pack.opened = await pack.file)
      let { table } = pack
      if (table === undefined || readSlot(table, slot).length === 0) {
        table = await file.read(0, packTableBytes)
        if (table.length < packTableBytes) return new Uint8Array(0)
        pack.table = table
      }
      const stored = readSlot(table, slot)
      return await file.read(stored.offset + start, Math.max(0, Math.min(length, stored.length - start)))
    } catch (error) {
      this.#release(pack)
      throw error
    } finally {
      if (--pack.readers === 0 && !kept.has(pack)) await close(pack)
    }
  }

  /** As {@link read}, if the pack is open and the kernel has all the bytes. */
  fillAtOnce(path: string, slot: number, start: number, into: Uint8Array): boolean {
    const pack = this.#packs.get(path)
    const stored = pack?.table && readSlot(pack.table, slot)
    if (stored === undefined || start + into.length > stored.length) return false
    return pack!.opened!.fillAtOnce?.(into, stored.offset + start) ?? false
  }

  /** Closes each file after its last reader, and keeps none open until {@link resume}. */
  suspend(): void {
    this.#suspensions++
    for (const pack of this.#packs.values()) this.#release(pack)
  }

  resume(): void {
    this.#suspensions--
  }

  #open(path: string): OpenPack {
    const pack = { owner: this, path, file: this.#disk.open(path), table: undefined, readers: 0 }
    if (this.#suspensions > 0) return pack
    this.#packs.set(path, pack)
    const [oldest] = kept.add(pack)
    if (kept.size > openPacksMax) oldest!.owner.#release(oldest!)
    return pack
  }

  #release(pack: OpenPack): void {
    if (!kept.delete(pack)) return
    this.#packs.delete(pack.path)
    if (pack.readers === 0) void close(pack)
  }
}

async function close({ file }: OpenPack): Promise<void> {
  try {
    await (await file).close()
  } catch {
    // The readers have the error of opening already, and a failed close of a file that was only read loses nothing.
  }
}
