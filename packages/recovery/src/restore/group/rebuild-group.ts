/**
 * Rebuilds a group that has permanently lost its majority, on one node. Its data come from the published trail of a
 * surviving node, or from a backup. That copy is audited first.
 */
import { describeCopy, isApplicable, planRepeats, type Copy } from '../../rescued-logs/index.ts'
import { ReplayStore, type Tables } from '@cipherlog/audit/store'
import { UsageError } from '@cipherlog/common/exit-codes'
import { CipherlogError, encode, equalBytes, systemRandom, toHex } from '@cipherlog/core'
import {
  parsePosition,
  successorStart,
  splitOrigin,
  type GroupEntry,
  type KeyOperation,
  type TrustPolicy,
} from '@cipherlog/format'
import { Ledger, successorBy, takeRootRegistry } from '@cipherlog/machine'
import { openPolicyChain, originOfGroup, type PolicyView, type Registry } from '@cipherlog/registry'
import type { Backup, RestoredGroup } from '@cipherlog/server'
import { checkpointOfTrail } from '../changes-since.ts'
import { countListed, doubtWarnings, inLists } from '../erasure-list.ts'
import { withinScope, type ScopedErasures } from '../erasure-scope.ts'
import { ledgerOptions } from '../../ledger-options.ts'
import { machinesOf } from '../../backup/named-files.ts'
import { firstObstacle, replayBackup } from '../../backup/rebuild-backup.ts'
import { describePermanentLoss, permanentLosses } from '../revocations/permanent-losses.ts'
import type { GroupCopy, GroupErasures } from './group-erasures.ts'

/** The group follows the root log by one entry with all these lists, and perhaps with those of an attempt that has failed. */
const listsMax = 7

/** A rebuilt group, ready to start. */
export interface RestorableGroup
  extends Pick<ScopedErasures, 'partlyErased'>, Pick<GroupErasures, 'warnings' | 'unappliedIn'> {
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
    /** The present one, because that of the copy may not list the node yet. */
    readonly registry: Registry
    /** The newest time of the root log that a quorum has signed. */
    readonly rootTime: number
    readonly peerId: Uint8Array
    /** False: the copy is that of a node, whose logs end at different moments. */
    readonly isBackup: boolean
    readonly findErasures: (copy: GroupCopy) => Promise<GroupErasures>
  },
): Promise<RestorableGroup> {
  const { copy, trustPolicy, peerId, isBackup, findErasures } = options
  const comes = lost.order?.change.type === 'move' ? lost.order.change.comes : undefined
  // The node resumes that move when it starts, and its joining replica then owns the trail that holds the restored values.
  if (isBackup && comes !== undefined && equalBytes(comes, peerId)) {
    throw new UsageError(
      'The lost group was being moved to this node. Restore it onto another node, which `cipherlog cluster add` can create.',
    )
  }
  const machines = await machinesOf(copy, trustPolicy.cluster)
  const { report, state, groups, policyChain } = await replayBackup(new ReplayStore(options.tables), copy, {
    trustPolicy,
    machines,
    only: lost.group,
  })
  const [found] = groups
  const root = state && (await Ledger.open(state, ledgerOptions(machines)))
  if (root === undefined || found === undefined) {
    const first = firstObstacle(report)
    const why = first === undefined ? 'it has no such group' : `${first.where}: ${first.message}`
    throw new CipherlogError(
      'ERR_AUDIT_INVALID',
      `The group ${toHex(lost.group)} cannot be restored from there: ${why}`,
    )
  }
  const { registry } = root
  const { from, to, height } = lost
  const group = systemRandom.bytes(16)
  // No group serves longer without the root log, so the lost writes are earlier. This machine's clock may be years ahead.
  const latest = options.rootTime + options.registry.groups!.registryAgeMsMax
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
    startedAt: Math.max(Math.min(Date.now(), latest), found.logTime),
  })
  const logs = new Set([toHex(lost.group)])
  // The directory lists a group after its predecessors.
  for (const entry of entries.toReversed()) {
    if (entry.successors?.some((next) => logs.has(toHex(next))) === true) logs.add(toHex(entry.group))
  }
  const trails = copy.groupTrails.filter((trail) => logs.has(trail.group))
  const end = { origin: originOfGroup(registry, lost), held: found.end.treeSize, logTime: found.logTime }
  const { appliedIndex: logIndex } = (await Ledger.open(found.state, ledgerOptions(machines)))!
  const { trail, groupTrails } = copy
  const evidence = await findErasures({ trail, groupTrails, root: root.origin, end: { ...end, logIndex } })
  const policy = openPolicyChain(policyChain!, trustPolicy)
  const described = isBackup
    ? await describeBackup(copy, root, policy, end)
    : describeNode(root, policy, end, entries, logs)
  const { repeats, doubts } = planRepeats(described, evidence)
  const due = repeats.map(({ erasure }) => erasure).filter((each) => isApplicable(each, registry))
  const { listed, partlyErased } = withinScope(due, registry)
  const lists = inLists(listed)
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
  const successor = await takeRootRegistry(found.state, state!, successorBy(begin, options.registry, earlier))
  const started = await Ledger.startSuccessor(found.state, successor, ledgerOptions(machines))
  return {
    operations: [...earlier.map((each) => ({ type: 'listErasures' as const, group, erasures: each })), begin],
    group: { state: found.state, started },
    trails,
    holes: (report.lostValues ?? []).filter((position) => logs.has(splitOrigin(parsePosition(position).origin).group)),
    partlyErased,
    unappliedIn: evidence.unappliedIn,
    warnings: [
      ...evidence.warnings,
      ...doubtWarnings(doubts),
      ...permanentLosses(options.registry, evidence.cut).map(describePermanentLoss),
    ],
    erased: lists.reduce((sum, list) => sum + countListed(list), 0),
    treeSize: found.end.treeSize,
    logTime: found.logTime,
  }
}

/** Where a copy ends the lost group. */
interface LostEnd {
  readonly origin: string
  readonly held: number
  readonly logTime: number
}

async function describeBackup({ groupTrails }: Backup, root: Ledger, policy: PolicyView, end: LostEnd): Promise<Copy> {
  const ends = new Map<string, { held: number }>([[root.origin, { held: root.treeSize }]])
  for (const { path } of groupTrails) {
    const { origin, size } = await checkpointOfTrail(path)
    ends.set(origin, { held: size })
  }
  return describeCopy(root, policy, { ends: ends.set(end.origin, end), serving: [end.origin] })
}

/**
 * The logs of a node end at different moments, so only the lost group and its predecessors have ends that mean something.
 * @param lineage - their ids in hex.
 */
function describeNode(
  root: Ledger,
  policy: PolicyView,
  end: LostEnd,
  entries: readonly GroupEntry[],
  lineage: ReadonlySet<string>,
): Copy {
  const ends = new Map<string, { held: number }>([[root.origin, { held: root.treeSize }]]).set(end.origin, end)
  const groups = entries.slice(1)
  const copy = describeCopy(root, policy, { ends, serving: [end.origin], groups })
  const others = new Set(
    groups.flatMap((entry) => (lineage.has(toHex(entry.group)) ? [] : originOfGroup(root.registry, entry))),
  )
  // The end that a restore has given a log holds for every copy.
  const isOpen = ({ origin, held }: Copy['logs'][number]) => others.has(origin) && (held === 0 || held === Infinity)
  return { ...copy, logs: copy.logs.map((log) => (isOpen(log) ? { ...log, held: undefined } : log)) }
}
