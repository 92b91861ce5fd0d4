/**
 * Reads a whole log. Returns its contents and the repairs that it needs, and changes nothing on disk. Opening the log
 * carries out the repairs (segmented-wal.ts); an offline check only reports them (fsck).
 */
import { emptyBytes } from '@cipherlog/core'
import { type Disk, writeTogether } from '../disk/disk.ts'
import { doublewriteName, recordsAfter } from './doublewrite.ts'
import { foldDamage, type ScannedDamage } from './scan-report.ts'
import { readableFile } from './readable.ts'
import { Replay } from './replay.ts'
import { scanSegment, type ScannedSegment } from './scan.ts'
import type { SegmentFiles } from './segment-bytes.ts'
import { parseSegmentName, Segment, segmentNames } from './segment.ts'
import type { WalDamage, WalIdentity, WalRepairs } from './wal.ts'

/** Largest number of reports of damage. A disk with more damage does not need more reports. */
const damageMax = 1_000

export interface SegmentPlan {
  readonly segment: Segment
  readonly scanned: ScannedSegment
  readonly hasWal: boolean
}

export interface LogPlan {
  readonly segments: readonly SegmentPlan[]
  /** First sequence numbers of empty segments: a crash interrupted their creation. */
  readonly empty: readonly number[]
  readonly replay: Replay
  readonly repairs: WalRepairs
  readonly damage: readonly WalDamage[]
}

/**
 * @param checkDigests - see {@link scanSegment}.
 * @param onSegment - called after each segment with the number of finished segments and of all.
 * @throws `ERR_WAL_CORRUPT`, `ERR_DATA_DIR_FOREIGN`.
 */
export async function readLog(
  disk: Pick<Disk, 'list' | 'open' | 'readFile'>,
  identity: WalIdentity,
  checkDigests = false,
  onSegment: (done: number, of: number) => void = () => {},
): Promise<LogPlan> {
  const firsts = await listSegments(disk)
  const segments: SegmentPlan[] = []
  const empty: number[] = []
  const repairs = { bytesCut: 0, recordsRepaired: 0, refsRepaired: 0 }
  const damage: ScannedDamage[] = []
  const replay = new Replay(identity.peerId)
  for (const [number, firstSequence] of firsts.entries()) {
    const names = segmentNames(firstSequence)
    const wal = await readableFile(disk, names.wal)
    const refs = await readableFile(disk, names.refs)
    const files = { firstSequence, endSequence: firsts[number + 1], wal, refs }
    const isLast = number === firsts.length - 1
    const found = scanSegment(files, identity, checkDigests)
    const whole = isLast ? await withDoublewrite(disk, files, found) : undefined
    const scanned = whole === undefined ? found : scanSegment(whole, identity, checkDigests)
    repairs.bytesCut += scanned.bytesCut
    repairs.recordsRepaired += scanned.recordsRepaired
    repairs.refsRepaired += scanned.refsRepaired
    for (const one of scanned.damage) damage.push(one)
    if (scanned.items.length === 0) {
      empty.push(firstSequence)
    } else {
      const segment = new Segment(firstSequence, scanned.layout, scanned.walBytes, scanned.nextSequence)
      segment.lossReported = scanned.items.some((item) => 'lost' in item)
      replay.take(segment, scanned)
      segments.push({ segment, scanned, hasWal: wal !== undefined })
    }
    onSegment(number + 1, firsts.length)
  }
  replay.finish()
  const groups = [...replay.groups.values()]
  const slots = groups.flatMap(({ log }) => [...log.damaged, ...(log.recovery?.known ?? [])])
  const votes = groups.flatMap(({ lostVote }) => lostVote ?? [])
  const missing = new Set(
    [...slots, ...votes].map(({ segment, offset }) => positionKey({ segment: segment?.name, offset })),
  )
  const isRecovering = groups.length === 0 || groups.some(({ log }) => log.recovery !== undefined)
  return {
    segments,
    empty,
    replay,
    repairs,
    damage: foldDamage(
      damage.map((one) => {
        const mayBeKnown = one.outcome === 'hole' || one.kind === 'vote'
        const isMissed = one.outcome === 'doubt' ? isRecovering : !mayBeKnown || missing.has(positionKey(one))
        return isMissed ? one : { ...one, outcome: 'unneeded' }
      }),
    ).slice(0, damageMax),
  }
}

/**
 * The last segment with the flushes that are complete only in the doublewrite file; undefined if there are none. Their
 * bytes in the segment are torn, damaged or empty, and the refs file does not have them yet.
 */
async function withDoublewrite(
  disk: Pick<Disk, 'open' | 'readFile'>,
  files: SegmentFiles,
  { lastHeader, lostTail, walBytes }: ScannedSegment,
): Promise<SegmentFiles | undefined> {
  if (lastHeader === undefined || lostTail) return undefined
  const records = recordsAfter(lastHeader, (await readableFile(disk, doublewriteName)) ?? emptyBytes)
  if (records.length === 0) return undefined
  const { wal = emptyBytes } = files
  const bytes = new Uint8Array(Math.max(wal.length, walBytes + records.length))
  bytes.set(wal)
  bytes.set(records, walBytes)
  return { ...files, wal: bytes }
}

function positionKey({ segment, offset }: { segment: string | undefined; offset: number }): string {
  return `${segment} ${offset}`
}

/** First sequence numbers of the segments that have at least one file, in order. */
async function listSegments(disk: Pick<Disk, 'list'>): Promise<number[]> {
  const entries = await disk.list('')
  const firsts = entries.map(({ name }) => parseSegmentName(name, 'wal') ?? parseSegmentName(name, 'refs'))
  return [...new Set(firsts.filter((first) => first !== undefined))].sort((a, b) => a - b)
}

/**
 * Repairs a segment's two files as the plan says. Both are open, and every write to them is durable when it returns.
 * The patches of the segment share one sync instead, because a lost segment has one for each record.
 */
export async function repairSegment(disk: Disk, { segment, scanned }: SegmentPlan): Promise<void> {
  const { walBytes, refsBytes, refsPatch } = scanned
  if (scanned.bytesCut > 0) {
    await segment.wal.truncate(walBytes)
    await segment.wal.datasync()
  }
  // These writes must be durable before the refs file holds the headers.
  await writeTogether(disk, segment.name, scanned.walPatches)
  if (scanned.refsCut > 0) {
    await segment.refs.truncate(refsBytes)
    await segment.refs.datasync()
  }
  if (refsPatch !== undefined) await segment.refs.write(refsPatch.bytes, refsPatch.position)
  await segment.refs.datasync()
}
