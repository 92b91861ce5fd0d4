/**
 * Serves `cipherlog backup --follow`. No request reads more than it returns, so the cost does not grow with the log.
 *
 * | `GET /backup/follow/…` | answer (follow-answers.ts) |
 * | --- | --- |
 * | `confirmed-heads` | the size and the newest checkpoint of each trail here |
 * | `heads` | the same without `mayLag`, which followers before 0.6.0 cannot decode |
 * | `leaves/FOLDER/FROM/SIZE` | leaves from an index on, proven against the tree of that size |
 * | `wraps/GROUP/ID,ID…` | the wraps of these envelopes in a log that serves data here |
 */
import { join } from 'node:path'
import { CipherlogError, emptyBytes, encode, fromHex, Signal, systemClock, toHex } from '@cipherlog/core'
import { group0, verifyLeaf, type SnapshotLeaf } from '@cipherlog/format'
import { storedEnvelopeOf } from '@cipherlog/machine'
import { consistencyProof, inclusionProof } from '@cipherlog/merkle/tree'
import { checkpointIn, tileWidthMax } from '@cipherlog/merkle/verify'
import type { TrailReader } from '@cipherlog/storage'
import { groupTrailName, olderTrailName } from '@cipherlog/storage/backup-folder'
import { unlessDamaged } from '../../pipeline/trail-leaves.ts'
import type { GroupMember } from '../../pipeline/group-member.ts'
import type { NodeGroups } from '../../pipeline/groups/node-groups.ts'
import { followHeads, followLeaves, followWraps, wrapsAskedMax } from './follow-answers.ts'
import { policyChainAt } from './group-backups.ts'

/** An answer ends with the leaf that reaches this size. */
const leavesBytes = 2 * 1024 * 1024
/** On a busy node each read waits for a turn of the event loop. */
const readsAtOnce = 16
/** A follower drops an answer that comes 1.5 seconds after those of a majority, with all its logs. */
const catchUpMsMax = 1_000

interface FollowSource {
  readonly dataDir: string
  readonly groups: Pick<NodeGroups, 'root' | 'find' | 'members'>
  readonly trailOf: (folder: string) => TrailReader | undefined
}

/** @returns undefined if this node does not have the answer. */
export async function answerFollower(source: FollowSource, path: string): Promise<Uint8Array | undefined> {
  if (path === 'heads') return catchUp(source).then(() => readHeads(source, undefined))
  if (path === 'confirmed-heads') {
    const heads = await readHeads(source, await catchUp(source))
    // A follower takes the absence of an answer for a node that knows only `heads`.
    if (heads === undefined) throw new CipherlogError('ERR_UNAVAILABLE', 'This node has no checkpoint yet; try again.')
    return heads
  }
  const [, folder, from, size] = /^leaves\/(.{5,45})\/(\d{1,15})\/(\d{1,15})$/.exec(path) ?? []
  if (folder !== undefined) return readLeaves(source.trailOf(folder), Number(from), Number(size))
  const [, group, list] = /^wraps\/([\da-f]{32})\/([\da-f]{64}(?:,[\da-f]{64})*)$/.exec(path) ?? []
  if (group === undefined) return undefined
  const member = group === toHex(group0) ? source.groups.root : source.groups.find(group)
  const ids = list!.split(',')
  // A log that has handed its data over deletes its envelopes, although they are still needed.
  if (member?.ledger.range === undefined || ids.length > wrapsAskedMax) return undefined
  return encode(
    followWraps,
    ids.map((id) => storedEnvelopeOf(member.state, fromHex(id))?.wraps ?? emptyBytes),
  )
}

/** Members whose last barrier has outlasted its limit. No request waits for them until it ends. */
const slowMembers = new WeakSet<GroupMember>()

/**
 * A trail grows only when its replica applies entries, which can be long after their acknowledgement.
 * @returns the members that have applied every write from before the call.
 */
async function catchUp({ groups: { root, members } }: FollowSource): Promise<ReadonlySet<GroupMember>> {
  // A barrier would wake a sleeping log.
  const isAtRest = ({ replicator, ledger }: GroupMember): boolean =>
    (replicator.isAsleep && ledger.appliedIndex >= replicator.status().commitIndex) ||
    (ledger !== root.ledger && ledger.hasEnded)
  const current = new Set(members.filter(isAtRest))
  const waiting = new Set(members.filter((member) => !current.has(member) && !slowMembers.has(member)))
  const barriers = [...waiting].map(async (member) => {
    try {
      await member.replica.caughtUp()
      current.add(member)
    } catch (error) {
      if (!(error instanceof CipherlogError)) throw error
    } finally {
      waiting.delete(member)
      slowMembers.delete(member)
    }
  })
  const ended = new AbortController()
  const late = new Signal(systemClock).wait(catchUpMsMax, ended.signal)
  await Promise.race([Promise.all(barriers), late]).finally(() => ended.abort())
  for (const member of waiting) slowMembers.add(member)
  return current
}

async function readHeads(
  { dataDir, groups, trailOf }: FollowSource,
  current: ReadonlySet<GroupMember> | undefined,
): Promise<Uint8Array | undefined> {
  const { root } = groups
  const note = root.trail.checkpoint()
  const published = note === undefined ? undefined : checkpointIn(note)
  if (published === undefined || published.size > root.trail.size) return undefined
  const directory = [...(root.ledger.directory?.entries ?? [])]
  const lags = (member: GroupMember | undefined) => current !== undefined && (!member || !current.has(member))
  const folders = [
    { folder: 'trail', isLagging: lags(root) },
    ...[...root.olderTrails.keys()].map((generation) => ({ folder: olderTrailName(generation), isLagging: false })),
    ...directory.slice(1).map(({ group, successors, endedAt }) => ({
      folder: groupTrailName(toHex(group)),
      isLagging: (successors ?? endedAt) === undefined && lags(groups.find(toHex(group))),
    })),
  ]
  const trails = folders.flatMap(({ folder, isLagging }) => {
    const [trail, mayLag] = [trailOf(folder), isLagging || undefined]
    return trail === undefined ? [] : [{ folder, size: trail.size, checkpoint: trail.checkpoint(), mayLag }]
  })
  return encode(followHeads, {
    policyChain: await policyChainAt(join(dataDir, 'trail'), published),
    batchRecord: await root.trail.readEntry(published.size - 1),
    path: await inclusionProof(published.size - 1, published.size, (...tile) => root.trail.readTile(...tile)),
    directory,
    trails,
  })
}

async function readLeaves(trail: TrailReader | undefined, from: number, size: number): Promise<Uint8Array | undefined> {
  if (trail === undefined || from < trail.trailFrom || from >= size || size > trail.size) return undefined
  const end = Math.min(size, from - (from % tileWidthMax) + tileWidthMax)
  const read = async (index: number): Promise<SnapshotLeaf> => {
    const [entry, signed, body] = await Promise.all([
      trail.readEntry(index),
      trail.readSigned(index),
      trail.readBody(index),
    ])
    const { bodies } = unlessDamaged(trail, index, () => verifyLeaf({ entry, signed, body }, 'proven'))
    // This starts a repair. The leaf is sent as it is, because the follower takes its intact bodies, and judges zeros itself.
    if (bodies.includes('damaged')) trail.damaged(index, new Error('A body does not have the digest in its head.'))
    return { entry, signed, body }
  }
  const leaves: SnapshotLeaf[] = []
  for (let bytes = 0, next = from; next < end && bytes < leavesBytes; next = from + leaves.length) {
    // Large leaves are read in smaller runs, so that few are read in vain.
    const fitting = next === from ? 1 : Math.ceil((leavesBytes - bytes) / (bytes / leaves.length))
    const length = Math.min(readsAtOnce, end - next, fitting, leaves.length + 1)
    for (const leaf of await Promise.all(Array.from({ length }, (_, i) => read(next + i)))) {
      if (bytes >= leavesBytes) break
      leaves.push(leaf)
      bytes += leaf.entry.length + leaf.signed.length + leaf.body.length
    }
  }
  const consistency = await consistencyProof(from + leaves.length, size, (...tile) => trail.readTile(...tile))
  return encode(followLeaves, { leaves, consistency })
}
