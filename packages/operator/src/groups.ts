/**
 * Enables many logs in a cluster, and lists its groups. Once they are enabled, the root log keeps only key events and
 * the directory, and refuses data. So a client that still asks the root log gets an error, and never a false "absent".
 */
import type { Cipherlog, Connection, ReplicaStatus } from '@cipherlog/client'
import { noResult, withDeadline } from '@cipherlog/client/internal'
import { CipherlogError, toHex } from '@cipherlog/core'
import type { GroupEntry, KeyOperation, PlacementLimits } from '@cipherlog/format'
import { hasDirectory, type Registry } from '@cipherlog/registry'
import type { AppliedEvent, Operator } from './operator.ts'

/** Time for each replica to answer. */
const answerMsMax = 5_000

/** The settings of a cluster with many logs. A later call keeps the settings that it omits. */
export interface GroupsOptions {
  /** The minimum number of members of a group, 1 to 7. Default: 3, or the size of the root log if that is smaller. */
  readonly membersMin?: number | undefined
  /** The minimum number of zones that a group's members are in, 1 to 7. Default: 1. */
  readonly zonesMin?: number | undefined
  /**
   * How long a group keeps working without contact to the root log, in milliseconds, 60,000 to 86,400,000. Default:
   * 60,000. A revoked client can keep writing for this long to a group that has lost contact.
   */
  readonly registryAgeMsMax?: number | undefined
}

/** A log that serves a range of names, or served it until it ended. */
export interface GroupInfo {
  /** 32 hex digits. */
  readonly group: string
  readonly generation: number
  /**
   * The first routing key of the range, as namespace ‖ 00 ‖ stored key. `to` is exclusive, and undefined if the range
   * has no end.
   */
  readonly from: Uint8Array
  readonly to: Uint8Array | undefined
  /** The peer ids of the nodes that sign for it. */
  readonly members: readonly string[]
  /** The groups that have taken over its data. Empty while it is serving. */
  readonly successors: readonly string[]
  /** The leader, as one member claims. Undefined if no member answers, or if the group has ended. */
  readonly leaderId: string | undefined
  readonly treeSize: number | undefined
}

/** Throws as {@link Operator.enableGroups}. */
export async function enableGroups(operator: Operator, log: Cipherlog, options: GroupsOptions): Promise<AppliedEvent> {
  await log.view.refresh()
  return operator.submit(() => Promise.resolve(groupsOperation(log.view.current.registry, options)))
}

function groupsOperation(registry: Registry, options: GroupsOptions): KeyOperation {
  const { members } = registry.cosignerSets.at(-1)!.set
  const {
    membersMin = Math.min(3, members.length),
    zonesMin = 1,
    registryAgeMsMax = 60_000,
    ...present
  } = registry.groups ?? {}
  return {
    ...present,
    type: 'groups',
    membersMin: options.membersMin ?? membersMin,
    zonesMin: options.zonesMin ?? zonesMin,
    registryAgeMsMax: options.registryAgeMsMax ?? registryAgeMsMax,
  }
}

/** Throws as {@link Operator.setPlacement}. */
export async function setPlacement(
  operator: Operator,
  { view }: Cipherlog,
  limits: PlacementLimits,
): Promise<AppliedEvent> {
  const { registry } = await view.refresh()
  if (registry.groups === undefined) {
    throw new CipherlogError('ERR_REGISTRY_UNKNOWN', 'The cluster has one log; enable groups first.')
  }
  return operator.submit(() => {
    const { placement, ...settings } = view.current.registry.groups!
    return Promise.resolve({ type: 'groups', ...settings, placement: { ...placement, ...limits } })
  })
}

/** All groups, in the order in which they began; none in a cluster with one log. */
export async function listGroups(log: Cipherlog): Promise<GroupInfo[]> {
  const { batchRecord } = await log.view.refresh()
  if (!hasDirectory(batchRecord)) return []
  const { entries } = await log.view.logs.renew()
  return Promise.all(entries.map((entry) => groupInfo(log, entry)))
}

async function groupInfo(log: Cipherlog, entry: GroupEntry): Promise<GroupInfo> {
  const { group, generation, from, to, members, successors = [] } = entry
  const status = successors.length > 0 ? undefined : await statusOf(log, entry).catch(noResult)
  return {
    group: toHex(group),
    generation,
    from,
    to,
    members: members.members.map(({ peerId }) => toHex(peerId)),
    successors: successors.map(toHex),
    leaderId: status?.leaderId,
    treeSize: status?.treeSize,
  }
}

async function statusOf({ view, clock }: Cipherlog, entry: GroupEntry): Promise<ReplicaStatus> {
  const { replicas } = await view.logs.of(entry)
  const ask = async (replica: Connection): Promise<ReplicaStatus> => {
    const status = await replica.status()
    if (entry.members.members.some(({ peerId }) => toHex(peerId) === status.peerId)) return status
    // A node that was moved out may still run its replica, which gets no news and so keeps naming the last leader.
    throw new CipherlogError('ERR_UNAVAILABLE', `Node ${status.peerId} is not a member of the group; ask another one.`)
  }
  return withDeadline(clock, { timeoutMs: answerMsMax }, () => replicas.read(ask))
}
