/**
 * The key event `restoreGroup` replaces a group that has permanently lost its majority. Operators must sign it, because
 * everything that the group wrote after the restored point is lost.
 */
import { decode, equalBytes, majorityOf, RefusedError, toHex } from '@cipherlog/core'
import {
  successorStart,
  type CosignerMember,
  type CosignerSet,
  type GroupEntry,
  type KeyOperation,
  type ListedErasures,
  type SuccessorStart,
} from '@cipherlog/format'
import { decodeKeyEvent, nodeNamed, originOfGroup, type Registry } from '@cipherlog/registry'
import type { Directory } from './directory.ts'
import type { Successor } from './log-role.ts'

type RestoreGroup = Extract<KeyOperation, { type: 'restoreGroup' }>

/**
 * @returns the directory entries that the event changes: the lost group, groups that shared an order with it, and its
 *   successor.
 * @throws RefusedError `ERR_GROUP_ORDER`; DecodeError.
 */
export function afterRestore(
  directory: Directory | undefined,
  registry: Registry,
  { start: startBytes, members: peers }: RestoreGroup,
  logTime: number,
): readonly GroupEntry[] {
  const start = decode(successorStart, startBytes)
  const lost = directory && lostGroup(directory, registry, start)
  if (directory === undefined || lost === undefined) {
    throw refused('The restore does not name a group that serves data, or names another range')
  }
  const { group, generation, height, from, to, predecessors, registryHead } = start
  if (generation < directory.nextGeneration || directory.present(group) !== undefined) {
    throw refused(`Generation ${generation} or the id ${toHex(group)} has been used`)
  }
  const digest = registry.eventDigest(registryHead.number)
  if (digest === undefined || !equalBytes(digest, registryHead.digest)) {
    throw refused('The root log has no such key event')
  }
  const members = membersOf(peers, registry)
  if (members.members.length < peers.length || new Set(peers.map(toHex)).size < peers.length) {
    throw refused('A member is not a node of the cluster, or is listed twice')
  }
  const together = lost.order === undefined ? [] : directory.withOrder(lost.order.number)
  return [
    ...together.filter((entry) => entry.number !== lost.number).map((entry) => ({ ...entry, order: undefined })),
    { ...lost, recorded: predecessors[0]!.end, order: undefined, successors: [group], endedAt: logTime },
    {
      number: directory.presentSize,
      group,
      generation,
      height,
      from,
      ...(to === undefined ? {} : { to }),
      members,
    },
  ]
}

/**
 * The successor that a `restoreGroup` event starts.
 * @param registry - knows its members.
 * @param listed - the erasures that earlier events have listed for it (`listErasures`).
 */
export function successorBy(
  { start, members: peers, erasures }: RestoreGroup,
  registry: Registry,
  listed: readonly ListedErasures[],
): Successor {
  const { group } = decode(successorStart, start)
  const all = [...listed, erasures ?? []].flat()
  const partitions = all.flatMap((each) => each.partitions ?? [])
  return {
    group,
    start,
    members: membersOf(peers, registry),
    addresses: [],
    cellCount: 0,
    erasures: {
      names: all.flatMap(({ names }) => names),
      subjects: all.flatMap(({ subjects }) => subjects),
      ...(partitions.length > 0 && { partitions }),
    },
  }
}

/** The group of this id, if an event of the root log has begun it. */
export function restoredSuccessor(registry: Registry, group: Uint8Array): Successor | undefined {
  const listed: ListedErasures[] = []
  for (let number = 1; number <= registry.head.number; number++) {
    const { operation } = decodeKeyEvent(registry.event(number)!.signed).event
    if (operation.type === 'listErasures' && equalBytes(operation.group, group)) listed.push(operation.erasures)
    if (operation.type !== 'restoreGroup') continue
    if (equalBytes(decode(successorStart, operation.start).group, group)) {
      // Its first members may have been replaced since.
      const members = operation.members.flatMap((peer) => everListed(peer, registry) ?? [])
      return { ...successorBy(operation, registry, listed), members: { members, quorum: majorityOf(members.length) } }
    }
  }
  return undefined
}

function everListed(peer: Uint8Array, registry: Registry): CosignerMember | undefined {
  const cosigners = registry.cosignerSets.flatMap(({ set }) => set.members)
  const listed = [...registry.nodes().map(({ member }) => member), ...cosigners]
  return nodeNamed(peer, registry) ?? listed.findLast(({ peerId }) => equalBytes(peerId, peer))
}

function membersOf(peers: readonly Uint8Array[], registry: Registry): CosignerSet {
  const members = peers.flatMap((peer) => nodeNamed(peer, registry) ?? [])
  return { members, quorum: majorityOf(members.length) }
}

/** The predecessor that a start names, if it serves data and the start fits. */
function lostGroup(
  directory: Directory,
  registry: Registry,
  { cluster, height, from, to, predecessors: [before, ...others] }: SuccessorStart,
): GroupEntry | undefined {
  const known = directory.entries.find((entry) => originOfGroup(registry, entry) === before!.origin)
  const entry = known && directory.present(known.group)
  const fits =
    entry !== undefined &&
    entry.number > 0 &&
    (entry.successors ?? entry.endedAt) === undefined &&
    others.length === 0 &&
    equalBytes(cluster, registry.cluster) &&
    height === entry.height + 1 &&
    equalBytes(from, entry.from) &&
    (to === undefined ? entry.to === undefined : entry.to !== undefined && equalBytes(to, entry.to))
  return fits ? entry : undefined
}

function refused(what: string): RefusedError {
  return new RefusedError('ERR_GROUP_ORDER', `${what}; look at the directory, and sign another event.`)
}
