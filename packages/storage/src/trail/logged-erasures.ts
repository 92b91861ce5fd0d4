/**
 * Reads the erasures and key events in a trail, for a restore from an older backup. It only reads, so the replica may run. The caller
 * trusts the trail that it names, but not its disk.
 *
 * Invariant: each leaf is either verified against the trail's hashes, or reported as unread.
 */
import { decode, DecodeError, emptyBytes, equalBytes, toHex, unlessThrown } from '@cipherlog/core'
import {
  checkSigned,
  erasuresOf,
  groupCheckpoints,
  leafKinds,
  recordIn,
  signedLeafBytesMax,
  unsignedLeaf,
  verdicts,
  verifyLeaf,
  type ListedErasures,
  type VerifiedLeaf,
} from '@cipherlog/format'
import { bundlePath, entryBytesMax, leafHash, tileWidthMax } from '@cipherlog/merkle/verify'
import type { Disk } from '../disk/disk.ts'
import { findTiles } from '../fsck/check-trail.ts'
import { Copy, diskSource, PackCopy } from './fill/copies.ts'
import { readPublished } from './published-notes.ts'
import { parseTile } from './recover-trail.ts'
import { entriesRow, hashRow, type TileRowFormat } from './tile-row.ts'
import { archivedDisk } from '../archive/open-archive.ts'

/** The erasures in one leaf. */
export interface LoggedErasures extends ListedErasures {
  readonly leaf: number
}

/** A command erases a subject only in the keyset of its namespace. */
interface SubjectScope {
  readonly namespace: string
  readonly keyset: Uint8Array
  readonly client: Uint8Array
}

interface ScopedErasures extends ListedErasures {
  /** One for each subject. Absent in the list of a restore, which erases in all keysets. */
  readonly scopes?: readonly SubjectScope[]
}

/** The changes in a trail from a leaf on. Times are log times in milliseconds. */
export interface LoggedChanges {
  readonly erasures: (LoggedErasures & ScopedErasures & { readonly logTime: number; readonly kind: number })[]
  /** Those that were applied. */
  readonly keyEvents: { readonly leaf: number; readonly signed: Uint8Array }[]
  /** By namespace: the number of applied appends in the leaves that were read. */
  readonly appends: ReadonlyMap<string, number>
  /** The number of leaves that the trail has or has published, and the latter alone. */
  readonly size: number
  readonly publishedSize: number
  /** The time of the last leaf before the first unread one; 0 if it is unknown. */
  readonly logTime: number
  /** The index of the entry that made the same leaf; 0 if it is unknown. */
  readonly logIndex: number
  /** The leaves that are missing or damaged, in order. Any of them may be an erasure or a key event. */
  readonly unread: readonly LeafRange[]
  /** The end of the log's origin, `GROUP/GENERATION`, if a bundle was read. */
  readonly log: string | undefined
  /** The groups of which the root log has recorded a checkpoint, by their ids in hex. Their erasures are in their own trails. */
  readonly groups: ReadonlySet<string>
}

/** `to` is the first leaf after the range. */
export interface LeafRange {
  readonly from: number
  readonly to: number
}

/** A running replica replaces its partial tiles, also between a listing and a read. */
const listingsMax = 8

/**
 * @param trail - the folder of a trail, whose old files may be in an archive, or its disk.
 * @param from - first leaf to read.
 * @param options.erasures - false: only key events are read, which is much faster.
 * @throws errors of the file system, if a folder cannot be listed.
 */
export async function loggedChanges(
  trail: string | Disk,
  from: number,
  { erasures = true } = {},
): Promise<LoggedChanges> {
  const disk = typeof trail === 'string' ? await archivedDisk(trail) : trail
  const publishedSize = (await readPublished(disk))?.size ?? 0
  const rows = await findTiles(disk)
  let size = publishedSize
  for (const [tile, width] of rows.get('entries') ?? []) size = Math.max(size, tile * tileWidthMax + width)
  const found: Pick<LoggedChanges, 'erasures' | 'keyEvents'> = { erasures: [], keyEvents: [] }
  const unread: LeafRange[] = []
  let next = from
  let last: VerifiedLeaf | undefined
  let log: string | undefined
  const groups = new Set<string>()
  const appends = new Map<string, number>()
  // The leaf before the first one gives the time, if no later one does.
  const first = Math.max(0, Math.min(from, size) - 1)
  const tiles = new Set(['entries', 'hashes/0'].flatMap((row) => [...(rows.get(row)?.keys() ?? [])]))
  for (const tile of [...tiles].filter((each) => (each + 1) * tileWidthMax > first).sort((a, b) => a - b)) {
    const [entries, hashes] = [await readItems(disk, entriesRow, tile), await readItems(disk, hashRow(0), tile)]
    const pack = new PackCopy(new Copy(diskSource(disk)), bundlePath(tile), signedLeafBytesMax)
    for (const [slot, entry] of entries.entries()) {
      const index = tile * tileWidthMax + slot
      if (index < first || index >= size) continue
      const hash = hashes[slot] ?? emptyBytes
      // Both formats of records begin with a small map whose first value is the kind.
      const isEvent = entry[2] === leafKinds.keyEvent
      const isSkipped = !erasures && !isEvent && index < size - 1
      const stored = { entry, signed: (isSkipped ? undefined : await pack.part(slot)) ?? emptyBytes }
      const leaf = isSkipped ? undefined : unlessThrown(DecodeError, () => verifyLeaf(stored, hash))
      if (leaf !== undefined && index <= next && unread.length === 0) last = leaf
      if (index < from) continue
      // Callers verify the signatures of a key event, so it is still of use if only its hash is lost.
      const event = isEvent ? (leaf ?? unlessThrown(DecodeError, () => checkSigned(stored))) : undefined
      if (event !== undefined && event.decided[0] !== verdicts.quarantined)
        found.keyEvents.push({ leaf: index, signed: stored.signed.slice() })
      if (isSkipped ? !equalBytes(leafHash(entry), hash) : leaf === undefined) continue
      if (index > next) unread.push({ from: next, to: index })
      next = index + 1
      if (leaf === undefined) continue
      log ??= leaf.bundle && `${toHex(leaf.bundle.group)}/${leaf.bundle.generation}`
      if (entry[2] === leafKinds.checkpoints && leaf.decided[0] !== verdicts.quarantined)
        for (const { group } of decode(groupCheckpoints, decode(unsignedLeaf, leaf.signed)[0]).checkpoints)
          groups.add(toHex(group))
      for (const [command, { op, namespace }] of leaf.bundle?.heads.entries() ?? [])
        if (op === 'append' && leaf.decided[command] === verdicts.applied)
          appends.set(namespace, (appends.get(namespace) ?? 0) + 1)
      const erased = scopedErasuresOf(leaf)
      if (erased !== undefined) found.erasures.push({ leaf: index, logTime: leaf.logTime, kind: leaf.kind, ...erased })
    }
  }
  if (next < size) unread.push({ from: next, to: size })
  const { logTime, logIndex } = last === undefined ? { logTime: 0, logIndex: 0 } : recordIn(last.entry)
  return { ...found, appends, size, publishedSize, logTime, logIndex, unread, log, groups }
}

/** The leaves that some copy of a log should have, and that none has verified. All must have been read from the same leaf on. */
export function unreadInAll(copies: readonly Pick<LoggedChanges, 'size' | 'unread'>[]): LeafRange[] {
  let left: LeafRange[] = [{ from: 0, to: Infinity }]
  for (const { size, unread } of copies) {
    const isLongest = copies.every((other) => other.size <= size)
    const lacking = isLongest ? unread : [...unread, { from: size, to: Infinity }]
    left = left.flatMap((a) =>
      lacking
        .filter((b) => a.from < b.to && b.from < a.to)
        .map((b) => ({ from: Math.max(a.from, b.from), to: Math.min(a.to, b.to) })),
    )
  }
  return left
}

/** The items in the widest file of a tile that is well-formed. */
async function readItems(disk: Disk, row: TileRowFormat, tile: number): Promise<readonly Uint8Array[]> {
  for (let listing = 0; listing < listingsMax; listing++) {
    const partial = (await disk.list(`${row.path(tile)}.p`)).map(({ name }) => Number(name))
    const widths = partial.filter((width) => Number.isInteger(width) && width > 0 && width < tileWidthMax)
    for (const width of [undefined, ...widths.sort((a, b) => b - a)]) {
      const bytes = await new Copy(diskSource(disk)).whole(row.path(tile, width), tileWidthMax * (2 + entryBytesMax))
      const items = bytes && parseTile(row, bytes)
      if (items?.length) return items.slice(0, tileWidthMax)
    }
    if (widths.length === 0) break
  }
  return []
}

/** The bytes are copied, because a view would keep a whole piece of the pack. */
function scopedErasuresOf(leaf: VerifiedLeaf): ScopedErasures | undefined {
  const { names, subjects, partitions, listed } = erasuresOf(leaf)
  if (names.length + subjects.length + partitions.length === 0) return undefined
  // The leaf of a rescue keeps only the keyset of each command. No namespace and no client have these names.
  const client = leaf.bundle?.client.slice() ?? new Uint8Array(16)
  return {
    names: names.map(({ namespace, key }) => [namespace, key.slice()]),
    subjects: subjects.map(({ subject }) => subject.slice()),
    ...(partitions.length > 0 && { partitions: partitions.map(({ namespace, key }) => [namespace, key.slice()]) }),
    ...(listed === undefined && {
      scopes: subjects.map(({ namespace = '*', keyset }) => ({ namespace, keyset: keyset!.slice(), client })),
    }),
  }
}
