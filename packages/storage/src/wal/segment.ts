/**
 * A segment of the log: the file `<16 hex of its first sequence number>.wal`, and the file `.refs` with copies of its
 * headers.
 */
import { invariant } from '@cipherlog/core'
import {
  encodeWalSegmentHeader,
  type WalLayout,
  walLayouts,
  walMagic,
  walRefsMagic,
  walSegmentHeaderBytes,
} from '@cipherlog/format/wal-record'
import type { Disk, DiskFile } from '../disk/disk.ts'
import type { WalIdentity } from './wal.ts'

/** Names of a segment's two files. */
export function segmentNames(firstSequence: number): { readonly wal: string; readonly refs: string } {
  const stem = firstSequence.toString(16).padStart(16, '0')
  return { wal: `${stem}.wal`, refs: `${stem}.refs` }
}

/** The first sequence number in a name of one of the two kinds; undefined for any other name. */
export function parseSegmentName(name: string, kind: 'wal' | 'refs'): number | undefined {
  const match = /^([0-9a-f]{16})\.(wal|refs)$/.exec(name)
  if (match === null || match[2] !== kind) return undefined
  const sequence = Number.parseInt(match[1]!, 16)
  return Number.isSafeInteger(sequence) ? sequence : undefined
}

export class Segment {
  readonly firstSequence: number
  readonly name: string
  readonly layout: WalLayout
  #files: readonly [wal: DiskFile, refs: DiskFile] | undefined
  /** Position of the next record. */
  bytes: number
  /** This process has written records or zeros up to here, so the file system has allocated the space. */
  allocatedBytes = 0
  /** Sequence number after the last record. */
  nextSequence: number
  /** Highest entry index in this segment by group (hex). Compaction needs it. */
  readonly lastIndexes = new Map<string, number>()
  /** Lost records of this segment have been reported. */
  lossReported = false
  /** A damaged payload was found in this segment. It may have been repaired since. */
  hasDamage = false

  constructor(firstSequence: number, layout: WalLayout, bytes: number, nextSequence: number) {
    this.firstSequence = firstSequence
    this.name = segmentNames(firstSequence).wal
    this.layout = layout
    this.bytes = bytes
    this.nextSequence = nextSequence
  }

  get wal(): DiskFile {
    return this.#open()[0]
  }

  get refs(): DiskFile {
    return this.#open()[1]
  }

  #open(): readonly [wal: DiskFile, refs: DiskFile] {
    invariant(this.#files !== undefined, 'The files of a segment are used while they are open', { name: this.name })
    return this.#files
  }

  attach(wal: DiskFile, refs: DiskFile): void {
    this.#files = [wal, refs]
  }

  /** Position of record `sequence`'s header in the refs file. */
  refsPosition(sequence: number): number {
    invariant(sequence >= this.firstSequence, 'A record belongs to an earlier segment', { sequence })
    return walSegmentHeaderBytes + (sequence - this.firstSequence) * this.layout.headerBytes
  }

  /** Position of the payload of a record that starts at `offset`. */
  payloadPosition(offset: number): number {
    return offset + this.layout.headerBytes
  }

  /** Records that the segment holds an entry. */
  recordEntry(groupHex: string, index: number): void {
    this.lastIndexes.set(groupHex, Math.max(index, this.lastIndexes.get(groupHex) ?? 0))
  }

  async close(): Promise<void> {
    for (const file of new Set(this.#files)) await file.close()
    this.#files = undefined
  }
}

/** Opens the two files of a segment. Every write to either returns only once it is durable. */
export async function openSegmentFiles(disk: Disk, firstSequence: number): Promise<[wal: DiskFile, refs: DiskFile]> {
  const names = segmentNames(firstSequence)
  const refs = await disk.open(names.refs, { durable: true })
  try {
    return [await disk.open(names.wal, { durable: true }), refs]
  } catch (error) {
    await refs.close()
    throw error
  }
}

/**
 * Sets the lengths of a segment's files in advance. So their metadata changes once and not with every flush. The new
 * bytes read as zeros and take no space.
 */
export async function preallocate({ wal, refs }: Segment, segmentBytes: number): Promise<void> {
  for (const [file, bytes] of [
    [wal, segmentBytes],
    [refs, Math.ceil(segmentBytes / refsShare)],
  ] as const) {
    if ((await file.size()) >= bytes) continue
    await file.truncate(bytes)
    await file.datasync()
  }
}

/** Ratio of the sizes of a segment and its refs file, with records of about 6 KiB. */
const refsShare = 64

/**
 * Creates an empty segment and makes both its names durable. Overwrites files that an interrupted attempt left.
 * @param preallocatedBytes - 0 for none.
 */
export async function createSegment(
  disk: Disk,
  identity: WalIdentity,
  firstSequence: number,
  preallocatedBytes: number,
): Promise<Segment> {
  const [wal, refs] = await openSegmentFiles(disk, firstSequence)
  const segment = new Segment(firstSequence, walLayouts.v2, walSegmentHeaderBytes, firstSequence)
  segment.attach(wal, refs)
  for (const [file, magic] of [
    [refs, walRefsMagic],
    [wal, walMagic],
  ] as const) {
    await file.truncate(0)
    await file.write(encodeWalSegmentHeader({ magic, ...identity, firstSequence }), 0)
    await file.datasync()
  }
  await preallocate(segment, preallocatedBytes)
  await disk.syncDirectory('')
  return segment
}
