/**
 * Overwrites bodies of a pack with zeros. Offsets and lengths stay, so the pack keeps its table and every other body.
 * No digest of a leaf covers a body, so all roots and signatures hold.
 *
 * A pack from which much is erased is rewritten with holes where blocks are zero, so that they take no space.
 */
import { keepsProof, type CommandBundle, type CommandHead } from '@cipherlog/format'
import { type Disk, type DiskFile, parentOf, withFile } from '../disk/disk.ts'
import { filledParts, inPieces, isZero, writeWithHoles } from '../disk/holes.ts'
import { StorageFailedError, TrailDamagedError } from '../errors.ts'
import { PackTable, packTableBytes, readSlot } from './pack.ts'

/** Bytes that are written at once. */
const pieceBytes = 1024 * 1024
/** The copy of a pack takes at most this share of the free space. */
const copyShareMax = 0.9
/** A pack above `packBytesMin` is sampled in `count` locations before it is read whole. */
const samples = { count: 32, bytes: 16, packBytesMin: 4096 }
/** No pack is rewritten for less than this share of its size. */
const gainMin = 1 / 8
const zeros = Buffer.alloc(pieceBytes)

/** A part of the bodies of a leaf. */
export interface BodyRange {
  readonly start: number
  readonly length: number
}

/**
 * The byte ranges that the erasure of some commands covers within the bodies of their bundle.
 * @param decided - the verdicts of the bundle, which say whether a proof stays.
 */
export function rangesOf(
  heads: readonly CommandHead[],
  decided: readonly number[],
  commands: readonly number[],
): BodyRange[] {
  const wanted = new Set(commands)
  const ranges: BodyRange[] = []
  let start = 0
  for (const [command, head] of heads.entries()) {
    const [ciphertextBytes, proofBytes] = [head.ciphertext?.bytes ?? 0, head.proof?.bytes ?? 0]
    const length = ciphertextBytes + (keepsProof(head, decided[command]) ? 0 : proofBytes)
    if (length > 0 && wanted.has(command)) ranges.push({ start, length })
    start += ciphertextBytes + proofBytes
  }
  return ranges
}

/** A copy of the bodies of a leaf with zeros in these ranges. */
export function withZeros(body: Uint8Array, ranges: readonly BodyRange[]): Uint8Array {
  if (ranges.length === 0) return body
  const copy = body.slice()
  for (const { start, length } of ranges) copy.fill(0, start, start + length)
  return copy
}

/** The bodies of a bundle with zeros for some commands. */
export function withoutBodies(
  { bundle, decided }: { readonly bundle: CommandBundle; readonly decided: readonly number[] },
  body: Uint8Array,
  commands: readonly number[],
): Uint8Array {
  return withZeros(body, rangesOf(bundle.heads, decided, commands))
}

/**
 * Overwrites the ranges of each slot, and syncs the file.
 * @param leaves - the number of leaves in the pack.
 * @returns the number of erased bytes.
 * @throws TrailDamagedError before any write, if the table could lead to the bodies of other leaves.
 */
export async function eraseInPack(
  disk: Disk,
  path: string,
  slots: ReadonlyMap<number, readonly BodyRange[]>,
  leaves: number,
): Promise<number> {
  return withFile(disk, path, async (file) => {
    const table = await file.read(0, packTableBytes)
    const end = table.length === packTableBytes ? PackTable.prefix(table, leaves)?.end : undefined
    if (end === undefined || end > (await file.size())) throw new TrailDamagedError(path, 'has a malformed table')
    const inFile = [...slots].flatMap(([number, ranges]) => {
      const { offset, length: slotBytes } = readSlot(table, number)
      return ranges.map(({ start, length }) => {
        if (start + length > slotBytes) throw new TrailDamagedError(path, `has too few bytes in slot ${number}`)
        return { start: offset + start, length }
      })
    })
    let erased = 0
    for (const { start, length } of joined(inFile)) {
      for (let at = 0; at < length; at += pieceBytes) {
        await file.write(zeros.subarray(0, Math.min(pieceBytes, length - at)), start + at)
      }
      erased += length
    }
    if (erased > 0) await file.datasync()
    return erased
  })
}

/** Ranges that touch become one, so that they take one write. */
function joined(ranges: readonly BodyRange[]): BodyRange[] {
  const all: { start: number; length: number }[] = []
  for (const { start, length } of ranges.toSorted((a, b) => a.start - b.start)) {
    const last = all.at(-1)
    if (last === undefined || start > last.start + last.length) all.push({ start, length })
    else last.length = Math.max(last.length, start + length - last.start)
  }
  return all
}

/**
 * Rewrites a pack without its blocks of zeros, if that is worth it: each time that its bodies have shrunk by three
 * tenths, whether at once or in many erasures. After a crash the old or the new file is there. The pack stays as it is if
 * the disk has no room for its copy.
 * @param erased - bytes that have just become zeros.
 */
export async function reclaimSpace(disk: Disk, path: string, erased: number): Promise<void> {
  const temporary = `${path}.tmp`
  const isWritten = await withFile(disk, path, async (from) => {
    const size = await from.size()
    if (size > samples.packBytesMin && erased < size * gainMin && (await isNearlyFull(from, size))) return false
    const content = () => inPieces(size, (start, length) => from.read(start, length))
    let left = 0
    for await (const piece of content()) for (const { bytes } of filledParts(piece, 0)) left += bytes.length
    const stepOf = (bytes: number): number => Math.floor(2 * Math.log2(bytes))
    if (left === size || stepOf(left + erased) === stepOf(left)) return false
    // The write-ahead log must never find the disk full.
    if (left > ((await disk.freeBytes?.()) ?? Infinity) * copyShareMax) return false
    try {
      await withFile(disk, temporary, async (to) => {
        await writeWithHoles(to, content())
        await to.datasync()
      })
      return true
    } catch (error) {
      if (new StorageFailedError('the trail', error).problem !== 'full') throw error
      await disk.remove(temporary)
      return false
    }
  })
  if (!isWritten) return
  await disk.rename(temporary, path)
  await disk.syncDirectory(parentOf(path))
}

/** Without this estimate, the erasure of a few records in each pack would read the bodies of everybody else. */
async function isNearlyFull(file: DiskFile, size: number): Promise<boolean> {
  const stride = (size - packTableBytes) / samples.count
  let empty = 0
  for (let sample = 0; sample < samples.count; sample++) {
    const bytes = await file.read(packTableBytes + Math.floor((sample + 0.5) * stride), samples.bytes)
    if (isZero(bytes) && ++empty > samples.count * gainMin) return false
  }
  return true
}
