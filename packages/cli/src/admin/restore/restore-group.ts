/**
 * Rebuilds a group that has permanently lost its majority, on one node. Its data come from the published trail of a
 * surviving node, or from a backup. That copy is audited first.
 */
import { ReplayStore, type Tables } from '@cipherlog/audit/store'
import { CipherlogError, encode, equalBytes, systemRandom, toHex } from '@cipherlog/core'
import { parsePosition, successorStart, type GroupEntry, type KeyOperation, type TrustPolicy } from '@cipherlog/format'
import { Ledger, successorBy, takeRootRegistry } from '@cipherlog/machine'
import { originOfGroup } from '@cipherlog/registry'
import type { Backup, RestoredGroup } from '@cipherlog/server'
import { UsageError } from '../../exit-codes.ts'
import { checkpointOfTrail, type EndOf } from './changes-since.ts'
import type { GroupCopy, GroupErasures } from './group-erasures.ts'
import { countListed, inLists } from './erasure-list.ts'
import { withinScope, withoutAbsentPartitions, type ScopedErasures } from './erasure-scope.ts'
import { ledgerOptions } from './ledger-options.ts'
import { machinesOf } from '../backup/named-files.ts'
import { replayBackup } from '../backup/rebuild-backup.ts'

/** The group follows the root log by one entry with all these lists, and perhaps with those of an attempt that has failed. */
const listsMax = 7

/** A rebuilt group, ready to start. */
export interface RestorableGroup extends Pick<ScopedErasures, 'partlyErased'>, Pick<GroupErasures, 'warnings'> {
  /** For the operators to sign, in this order. The last one begins the group. */
  readonly operations: readonly KeyOperation[]
  readonly group: RestoredGroup
  /** Trails of the copy in which its values are proven: those of the lost group, and of the groups before that. */
  readonly trails: Backup['groupTrails']
  /** Number of names, subjects and partitions that were erased after the copy, and stay erased. */
  readonly erased: number
  /** The positions of the values that those trails lack without a reason. */
  readonly holes: readonly string[]
  /** Leaves of the lost group in the copy, and its log time there in milliseconds. */
  readonly treeSize: number
  readonly logTime: number
}

/**
 * @param entries - the present directory.
 * @param peerId - the id of the node that gets the group.
 * @throws CipherlogError `ERR_AUDIT_INVALID` if the copy does not verify, or lacks the group; UsageError if more was erased
 *   since than operators can list, or if a backup is to go to a node that is joining the group.
 */
export async function rebuildGroup(
  lost: GroupEntry,
  entries: readonly GroupEntry[],
  options: {
    readonly copy: Backup
    /** They hold the state of the group. */
    readonly tables: Tables
    readonly trustPolicy: TrustPolicy
    readonly peerId: Uint8Array
    /** False: the copy is that of a node, whose logs end at different moments. */
    readonly isBackup: boolean
    /** Returns the known erasures that the copy lacks. */
    readonly erasedAfter: (copy: GroupCopy) => Promise<GroupErasures>
  },
): Promise<RestorableGroup> {
  const { copy, trustPolicy, peerId, isBackup, erasedAfter } = options
  const comes = lost.order?.change.type === 'move' ? lost.order.change.comes : undefined
  // The node resumes that move when it starts, and its joining replica then owns the trail that holds the restored values.
  if (isBackup && comes !== undefined && equalBytes(comes, peerId)) {
    throw new UsageError(
      'The lost group was being moved to this node. Restore it onto another node, which `cipherlog cluster add` can create.',
    )
  }
  const machines = await machinesOf(copy, trustPolicy.cluster)
  const { report, state, groups } = await replayBackup(new ReplayStore(options.tables), copy, {
    trustPolicy,
    machines,
    only: lost.group,
  })
  const [found] = groups
  const root = state && (await Ledger.open(state, ledgerOptions(machines)))
  if (root === undefined || found === undefined) {
    const [first] = [...report.problems, ...report.findings]
    const why = first === undefined ? 'it has no such group' : `${first.where}: ${first.message}`
    throw new CipherlogError(
      'ERR_AUDIT_INVALID',
      `The group ${toHex(lost.group)} cannot be restored from there: ${why}`,
    )
  }
  const { registry } = root
  const { from, to, height } = lost
  const group = systemRandom.bytes(16)
  const start = encode(successorStart, {
    version: 2,
    cluster: registry.cluster,
    group,
    height: height + 1,
    from,
    order: 0,
    ...(to === undefined ? {} : { to }),
    generation: Math.max(...entries.flatMap(({ generation, order }) => [generation, (order?.generation ?? 0) + 1])) + 1,
    predecessors: [{ origin: originOfGroup(registry, lost), end: found.end }],
    registryHead: registry.head,
    startedAt: Math.max(Date.now(), found.logTime),
  })
  const logs = new Set([toHex(lost.group)])
  // The directory lists a group after its predecessors.
  for (const entry of entries.toReversed()) {
    if (entry.successors?.some((next) => logs.has(toHex(next))) === true) logs.add(toHex(entry.group))
  }
  const trails = copy.groupTrails.filter((trail) => logs.has(trail.group))
  const later = await erasedAfter({
    origin: originOfGroup(registry, lost),
    treeSize: found.end.treeSize,
    logTime: found.logTime,
    trails: trails.map(({ path }) => path),
    endOf: isBackup ? await endsOfGroups(copy, root) : undefined,
  })
  const { listed, partlyErased } = withinScope(later.erasures, registry, found.logTime)
  const lists = inLists(withoutAbsentPartitions(listed, registry))
  if (lists.length > listsMax) {
    const message = `More was erased since this copy than ${listsMax} key events can list; restore the group from a newer copy.`
    throw new UsageError(message)
  }
  const [erasures, ...earlier] = lists
  const begin = {
    type: 'restoreGroup' as const,
    start,
    members: [peerId],
    ...(erasures === undefined ? {} : { erasures }),
  }
  const successor = await takeRootRegistry(found.state, state!, successorBy(begin, registry, earlier))
  const started = await Ledger.startSuccessor(found.state, successor, ledgerOptions(machines))
  return {
    operations: [...earlier.map((each) => ({ type: 'listErasures' as const, group, erasures: each })), begin],
    group: { state: found.state, started },
    trails,
    holes: (report.lostValues ?? []).filter((position) => logs.has(parsePosition(position).origin.split('/').at(-2)!)),
    partlyErased,
    warnings: later.warnings,
    erased: lists.reduce((sum, list) => sum + countListed(list), 0),
    treeSize: found.end.treeSize,
    logTime: found.logTime,
  }
}

/** Where a backup ends each group. One that had ended by then has nothing newer. */
async function endsOfGroups({ groupTrails }: Backup, { directory }: Ledger): Promise<EndOf> {
  const ends = new Map<string, number>()
  for (const { group, path } of groupTrails) {
    const { origin, size } = await checkpointOfTrail(path)
    const hasEnded = directory?.entries.some((entry) => toHex(entry.group) === group && entry.successors !== undefined)
    ends.set(origin, hasEnded === true ? Infinity : size)
  }
  return (origin) => ends.get(origin) ?? 0
}
