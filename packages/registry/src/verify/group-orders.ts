/** Orders of the root log to groups, and their effects. The root log and the group compute the same results. */
import { compareBytes, decode, encode, equalBytes, majorityOf, RefusedError, toHex } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import {
  cosignerMember,
  cosignersMax,
  leafKinds,
  leafRecord,
  orderAnswer,
  unsignedLeaf,
  type CosignerMember,
  type CosignerSet,
  type GroupCheckpoints,
  type GroupEntry,
  type GroupOrder,
  type OrderAnswer,
  type Seen,
} from '@cipherlog/format'
import { emptyRoot, leafHash, verifyConsistency, verifyInclusion } from '@cipherlog/merkle/verify'
import { zonesOf } from '../events/check-groups.ts'
import { successorId, verifyGroupCheckpoint } from './group-directory.ts'
import type { Registry } from '../registry.ts'

/** The most bytes of a blinded key in a split key. With more, the split could divide a partition. */
const splitKeyBytesMax = 16

type OpenOrder = NonNullable<GroupEntry['order']>

/** The identity and key range of a successor. */
export type SuccessorParts = Pick<GroupEntry, 'group' | 'generation' | 'height' | 'from' | 'to'>

/**
 * Says why a group cannot get this order; undefined if it can.
 * @param neighbour - the group with which it is to be merged.
 */
export function problemOfOrder(
  entry: GroupEntry,
  order: GroupOrder,
  registry: Registry,
  neighbour?: GroupEntry,
): string | undefined {
  const { change } = order
  if (entry.successors !== undefined) return 'The group has ended'
  if (entry.order !== undefined) return `The group has not answered order ${entry.order.number} yet`
  if (change.type === 'move') return problemOfMove(entry, openedOrder(order, registry), registry)
  if (change.type === 'merge') return problemOfMerge(entry, neighbour)
  const { at } = change
  if (compareBytes(entry.from, at) >= 0 || (entry.to !== undefined && compareBytes(at, entry.to) >= 0)) {
    return 'The split key does not lie inside the range of the group'
  }
  if (alignSplitKey(at, registry).length === at.length) return undefined
  return `The split key has more than ${splitKeyBytesMax} bytes of a blinded key, which would cut a partition`
}

/** A replica of the successor needs the data of both groups, so both must have the same members. */
function problemOfMerge(left: GroupEntry, right: GroupEntry | undefined): string | undefined {
  if (right === undefined) return 'There is no such group to merge with'
  if (right.successors !== undefined) return 'The group to merge with has ended'
  if (right.order !== undefined) return `The group to merge with has not answered order ${right.order.number} yet`
  if (left.to === undefined || !equalBytes(left.to, right.from)) {
    return 'The range of the second group does not begin where that of the first one ends'
  }
  const [a, b] = [left, right].map(({ members: { members, quorum } }) => {
    return [quorum, ...members.map((member) => toHex(encode(cosignerMember, member))).sort()].join(' ')
  })
  return a === b ? undefined : 'The two groups have other members; move one of them first'
}

/**
 * An order in the form that the group's directory entry stores. It includes the keys of a joining node, so that the
 * group and the root log agree on them.
 * @param generation - the generation of the first successor. It is unique in the cluster, so after a merge it
 *   identifies the log of each command.
 */
export function openedOrder(
  { number, change }: Pick<GroupOrder, 'number' | 'change'>,
  registry: Registry,
  generation?: number,
): OpenOrder {
  if (change.type !== 'move') return { number, change, ...(generation === undefined ? {} : { generation }) }
  const member = change.comes === undefined ? undefined : nodeNamed(change.comes, registry)
  return { number, change, ...(member === undefined ? {} : { member }) }
}

/** Whether an order merges a group into the one before it in order of range. Such a group answers and ends first. */
export function isRightOf({ change }: Pick<OpenOrder, 'change'>, group: Uint8Array): boolean {
  return change.type === 'merge' && equalBytes(change.with, group)
}

/** A node that can become a member of a group. */
export function nodeNamed(id: Uint8Array, registry: Registry): CosignerMember | undefined {
  const node = registry.nodes().find(({ member }) => equalBytes(member.peerId, id))
  if (node !== undefined) return node.retired ? undefined : node.member
  return registry.presentCosignerSets.at(-1)!.set.members.find(({ peerId }) => equalBytes(peerId, id))
}

function problemOfMove(entry: GroupEntry, order: OpenOrder, registry: Registry): string | undefined {
  if (order.change.type !== 'move') return undefined
  const { comes, goes } = order.change
  const { members } = entry.members
  const isMember = (id: Uint8Array) => members.some(({ peerId }) => equalBytes(peerId, id))
  if (comes === undefined && goes === undefined) return 'The move names no node'
  if (goes !== undefined && !isMember(goes)) return `The node ${toHex(goes)} is not a member of the group`
  if (comes !== undefined && isMember(comes)) return `The node ${toHex(comes)} is a member of the group already`
  if (comes !== undefined && order.member === undefined) {
    return `The node ${toHex(comes)} is neither a replica of the root log nor a listed node that has not retired`
  }
  const count = members.length + (comes === undefined ? 0 : 1) - (goes === undefined ? 0 : 1)
  if (count === 0 || count > cosignersMax)
    return `The group would have ${count} members, and can have 1 to ${cosignersMax}`
  const { membersMin = 1, zonesMin = 1 } = registry.groups ?? {}
  // A group that has too few members already must be able to exchange a lost one.
  if (count < membersMin && count < members.length) {
    return `The group would have ${count} members, and the settings ask for ${membersMin}`
  }
  const zones = zonesOf(membersAfter(entry.members, order).members, registry.nodes())
  if (zones >= zonesMin || zones >= zonesOf(members, registry.nodes())) return undefined
  return `The group would be in ${zones} zones, and the settings ask for ${zonesMin}`
}

/** The members of a group once it has carried out an order. */
export function membersAfter(before: CosignerSet, { change, member }: OpenOrder): CosignerSet {
  if (change.type !== 'move') return before
  const { goes } = change
  const stay = before.members.filter(({ peerId }) => goes === undefined || !equalBytes(peerId, goes))
  const members = member === undefined ? stay : [...stay, member]
  // Operators may have asked for more than a majority.
  const more = before.quorum - majorityOf(before.members.length)
  return { members, quorum: Math.min(members.length, majorityOf(members.length) + more) }
}

/** The kind of the leaf that answers an order. */
export function answerKind({ change }: Pick<OpenOrder, 'change'>): number {
  return change.type === 'move' ? leafKinds.members : leafKinds.handOver
}

/** The greatest routing key, up to this one, at which a group can be split. */
export function alignSplitKey(routingKey: Uint8Array, registry: Pick<Registry, 'namespace'>): Uint8Array {
  const separator = routingKey.indexOf(0)
  if (separator === -1) return routingKey
  // Names of namespaces are ASCII, and these bytes are only looked up.
  const name = String.fromCharCode(...routingKey.subarray(0, separator))
  if (registry.namespace(name)?.ordered === true) return routingKey
  return routingKey.subarray(0, separator + 1 + splitKeyBytesMax)
}

/**
 * The groups that take over the data of one that has carried out its order.
 * @param right - the right group of a merge. Without it a merge has no successor, as the right group itself sees it.
 */
export function successorsOf(
  cluster: Uint8Array,
  { height, from, to, order }: Pick<GroupEntry, 'height' | 'from' | 'to' | 'order'>,
  right?: Pick<GroupEntry, 'height' | 'to'>,
): readonly SuccessorParts[] {
  if (order?.generation === undefined) return []
  const { number, change, generation } = order
  const group = successorId(cluster, number, 0)
  const endingAt = (end: Uint8Array | undefined) => (end === undefined ? {} : { to: end })
  if (change.type === 'split') {
    const next = { height: height + 1 }
    const upper = { group: successorId(cluster, number, 1), generation: generation + 1 }
    return [
      { ...next, group, generation, from, to: change.at },
      { ...next, ...upper, from: change.at, ...endingAt(to) },
    ]
  }
  if (right === undefined) return []
  return [{ group, generation, height: Math.max(height, right.height) + 1, from, ...endingAt(right.to) }]
}

/** The directory changes that an answer causes. */
export interface GroupsAfter {
  readonly changed: readonly GroupEntry[]
  /** Groups that begin. They get the next numbers. */
  readonly begun: readonly Omit<GroupEntry, 'number'>[]
}

/**
 * The directory after a group has answered its order.
 * @param neighbour - in a merge, the other group that has the order.
 * @throws RefusedError `ERR_GROUP_CHECKPOINT` if the left group of a merge has not waited for the right one.
 */
export function afterAnswer(
  cluster: Uint8Array,
  entry: GroupEntry,
  { accepted, answeredAt }: { readonly accepted: boolean; readonly answeredAt: number },
  neighbour?: GroupEntry,
): GroupsAfter {
  const order = entry.order!
  const isRight = isRightOf(order, entry.group)
  const both = neighbour === undefined ? [entry] : [entry, neighbour]
  if (order.change.type === 'merge' && !isRight && (!accepted || neighbour?.endedAt === undefined)) {
    throw refused('In a merge the right group must answer first, and only that group may decline')
  }
  if (!accepted) return { changed: both.map((each) => ({ ...each, order: undefined })), begun: [] }
  if (order.change.type === 'move') {
    return { changed: [{ ...entry, members: membersAfter(entry.members, order), order: undefined }], begun: [] }
  }
  const ended = { ...entry, endedAt: answeredAt }
  if (isRight) return { changed: [ended], begun: [] }
  const next = successorsOf(cluster, entry, neighbour)
  const successors = next.map(({ group }) => group)
  return {
    // Ended groups keep their order, which says how their data was divided.
    changed: [ended, ...both.slice(1)].map((each) => ({ ...each, successors })),
    begun: next.map((parts) => ({ ...parts, members: entry.members })),
  }
}

/** A checkpoint of a group that the root log may record, with the group's answer to its order. */
export interface CheckedCheckpoint {
  readonly recorded: Seen
  readonly answer: OrderAnswer | undefined
  /** Log time of the answer. */
  readonly answeredAt?: number
}

/**
 * Checks a new checkpoint of a group as a witness does: its members have signed it, and its tree begins with the one
 * that was recorded last. An answer that ends the group must be followed by its batch record and nothing else. New
 * members must have signed the tree with their answer too.
 * @throws VerificationError, PolicyError, DecodeError; RefusedError `ERR_GROUP_CHECKPOINT`.
 */
export function checkGroupCheckpoint(
  log: Pick<Registry, 'cluster' | 'genesis'>,
  entry: GroupEntry,
  { checkpoint: note, consistency, answer }: GroupCheckpoints['checkpoints'][number],
): CheckedCheckpoint {
  const { order } = entry
  if (answer !== undefined && order === undefined) throw refused('The group has no order to answer')
  const given = answer && decode(orderAnswer, decode(unsignedLeaf, answer.signed)[0])
  const sets = given?.accepted === true ? [entry.members, membersAfter(entry.members, order!)] : [entry.members]
  const { size, rootHash } = verifyGroupCheckpoint(log, entry, note, sets)
  const { treeSize, rootHash: root1 } = entry.recorded ?? { treeSize: 0, rootHash: emptyRoot }
  if (size <= treeSize) throw refused(`The tree of ${size} leaves is not newer than the recorded one of ${treeSize}`)
  verifyConsistency({ size1: treeSize, root1, size2: size, root2: rootHash, proof: consistency })
  const recorded = { treeSize: size, rootHash }
  if (answer === undefined) return { recorded, answer: undefined }
  const { leafRecord: leaf, signed, path, leafIndex = size - 2 } = answer
  verifyInclusion({ leafIndex, treeSize: size, rootHash, leafHash: leafHash(leaf), proof: path })
  const { kind, digest, logTime: answeredAt } = decode(leafRecord, leaf)
  const isLast = leafIndex === size - 2
  if (kind !== answerKind(order!) || !equalBytes(digest, sha256(signed)) || !(isLast || kind === leafKinds.members)) {
    throw refused(`Leaf ${leafIndex} is not the expected answer to the order`)
  }
  return { recorded, answer: given, answeredAt }
}

function refused(what: string): RefusedError {
  return new RefusedError('ERR_GROUP_CHECKPOINT', `${what}; take the newest checkpoint of the group.`)
}
