/**
 * Reads the signed bytes of the leaves that a monitor has not read yet, and turns them into entries of the timeline.
 *
 * Invariant: a leaf enters the timeline once, and only after its record is proven. So another host, or a later run, can continue at
 * the very leaf at which a host has failed.
 */
import type { TimelineEntry } from '@cipherlog/audit'
import { Timeline, type TimelineState } from '@cipherlog/audit/timeline'
import { BoundedCache, fromBase64, toBase64, utf8ToString } from '@cipherlog/core'
import { splitOrigin, verifyLeaf, type Seen, type VerifiedLeaf } from '@cipherlog/format'
import { CompactRange, consistencyProof, type ReadTile } from '@cipherlog/merkle/tree'
import { checkpointIn, leafHash, noteBytesMax, tileWidthMax, verifyConsistency } from '@cipherlog/merkle/verify'
import type { PolicyView } from '@cipherlog/registry'
import { atOnceMax, fault, recordingFaults, tilesOf, type Faults, type LogToRead } from './followed-log.ts'
import type { RemoteTrail } from './remote-trail.ts'

export interface EventsState extends TimelineState {
  /** By origin: base64 of the compact range of the leaves that were read. */
  readonly read: Readonly<Record<string, string>>
  /** The origins of the ended logs that the last run could not read to their end. */
  readonly missed?: readonly string[]
}

/** Leaves that no host has served. Each run asks for them again. */
export interface UnreadLeaves {
  readonly origin: string
  /** The index of the first, and their number. */
  readonly from: number
  readonly count: number
  /** A restore, a split or a merge has ended the log, so that no node may have it any more. */
  readonly hasEnded: boolean
  /** The log had ended and was not read in the run before either. */
  readonly wasMissed: boolean
  readonly problem: string
}

export interface FollowedEvents {
  readonly state: EventsState
  readonly timeline: readonly TimelineEntry[]
  readonly unread: readonly UnreadLeaves[]
}

interface ClusterToRead {
  readonly policy: PolicyView
  readonly root: LogToRead
  readonly groups: readonly LogToRead[]
  /** Some groups are unknown, or show no checkpoint. */
  readonly lacksGroups: boolean
}

/** The tiles on the paths to the root and along the right edge. */
const tilesHeldMax = 32

export async function followEvents(
  { policy, root, groups, lacksGroups }: ClusterToRead,
  before: EventsState | undefined,
): Promise<FollowedEvents> {
  const timeline = new Timeline({ state: before })
  timeline.seeRestores(policy)
  const older = policy.groupStarts.map(({ start: { oldOrigin: origin, end } }): LogToRead => {
    const hosts = root.hosts.map(({ trail }) => ({ trail: trail.beside(splitOrigin(origin).folder) }))
    return { origin, end, hasEnded: true, hosts }
  })
  const read = { ...before?.read }
  const unread: UnreadLeaves[] = []
  const follow = async ({ origin, end, hasEnded, hosts }: LogToRead): Promise<void> => {
    const range = read[origin] === undefined ? new CompactRange() : CompactRange.fromBytes(fromBase64(read[origin]))
    const faults: Faults = new Map()
    for (const { trail, size } of hosts) {
      if (range.size >= end.treeSize) break
      await recordingFaults(faults, trail.url, async () => {
        const host = { trail, size: size ?? (await sizeOf(trail)) }
        await readLeaves(host, range, end, (index, leaf) => timeline.see(origin, index, leaf))
      })
    }
    read[origin] = toBase64(range.toBytes())
    if (range.size >= end.treeSize) return
    const [problem = 'no host has its trail'] = Array.from(faults, (each) => each.join(': '))
    const wasMissed = before?.missed?.includes(origin) === true
    unread.push({ origin, from: range.size, count: end.treeSize - range.size, hasEnded, wasMissed, problem })
  }
  for (const log of [...older, root]) await follow(log)
  for (let at = 0; at < groups.length; at += atOnceMax) await Promise.all(groups.slice(at, at + atOnceMax).map(follow))
  const entries = timeline.take(lacksGroups || unread.length > 0)
  const missed = unread.flatMap(({ origin, hasEnded }) => (hasEnded ? [origin] : []))
  return { state: { ...timeline.state, read, ...(missed.length > 0 && { missed }) }, timeline: entries, unread }
}

/** Not verified, because it only names the partial tiles. The trail of an old node can go on after the end of its log. */
async function sizeOf(trail: RemoteTrail): Promise<number> {
  const note = await trail.get('checkpoint', noteBytesMax)
  if (note === undefined) throw fault('lacks this log')
  return checkpointIn(utf8ToString(note)).size
}

/** Appends each leaf to `range` once `see` has taken it. @throws CipherlogError if the host lacks a file, or serves a wrong one. */
async function readLeaves(
  { trail, size }: { readonly trail: RemoteTrail; readonly size: number },
  range: CompactRange,
  { treeSize: size2, rootHash: root2 }: Seen,
  see: (index: number, leaf: VerifiedLeaf) => void,
): Promise<void> {
  if (size < size2) throw fault(`shows only ${size} of ${size2} leaves`)
  const readTile = holding(tilesOf(trail, size))
  while (range.size < size2) {
    const index = Math.floor(range.size / tileWidthMax)
    const first = index * tileWidthMax
    const [from, to] = [range.size - first, Math.min(tileWidthMax, size2 - first)]
    const records = (await trail.readEntries(index, Math.min(tileWidthMax, size - first))).slice(0, to)
    if (records.length < to) throw fault('lacks records of its tree')
    const grown = CompactRange.fromBytes(range.toBytes())
    for (const record of records.slice(from)) grown.append(leafHash(record))
    const proof = await consistencyProof(grown.size, size2, readTile)
    verifyConsistency({ size1: grown.size, root1: grown.root(), size2, root2, proof })
    for await (const signed of trail.readSigned(index, from, to)) {
      const entry = records[range.size - first]!
      see(range.size, verifyLeaf({ entry, signed }, 'proven'))
      range.append(leafHash(entry))
    }
  }
}

function holding(readTile: ReadTile): ReadTile {
  const held = new BoundedCache<string, Awaited<ReturnType<ReadTile>>>(tilesHeldMax)
  return async (level, index, width) => {
    const tile = held.get(`${level}/${index}`) ?? (await readTile(level, index, width))
    held.set(`${level}/${index}`, tile)
    return tile
  }
}
