/** The nodes of a cluster: the cosigner set of the root log, further nodes for groups, their zones and their retirement. */
import { CipherlogError, equalBytes, majorityOf, toHex } from '@cipherlog/core'
import type { Cipherlog } from '@cipherlog/client'
import type { EventSender } from '@cipherlog/client/internal'
import type { CosignerMember, CosignerSet } from '@cipherlog/format'
import type { Registry } from '@cipherlog/registry'
import type { AppliedEvent, Operator } from './operator.ts'

export interface NodeInfo {
  /** 32 hex digits. */
  readonly peerId: string
  /** Nodes in one zone may fail together. Undefined if operators have set no zone. */
  readonly zone: string | undefined
  /** Whether it signs for the root log. Other nodes follow the root log, and can be members of groups. */
  readonly isCosigner: boolean
  /** Whether it is permanently retired: it joins no more groups, and leaves those that it is in. */
  readonly isRetired: boolean
  /** The groups that it is a member of: 32 hex digits each. */
  readonly groups: readonly string[]
}

/** A node that can be a member of groups, but does not vote in the root log. */
export interface NewNode {
  readonly member: CosignerMember
  /** Proof of possession of its answer key for this cluster, 64 bytes. */
  readonly answerPossession: Uint8Array
  /** At most 64 characters. */
  readonly zone: string
}

/** The cosigners of the root log, and the other nodes that operators have listed. */
export async function listNodes(log: Cipherlog): Promise<NodeInfo[]> {
  const { registry } = await log.view.refresh()
  const serving = await log.view.logs.servingGroups()
  const cosigners = registry.cosignerSets.at(-1)!.set.members
  const nodes = registry.nodes()
  const others = nodes.map(({ member }) => member).filter(({ peerId }) => !includes(cosigners, peerId))
  return [...cosigners, ...others].map(({ peerId }) => {
    const node = nodes.find(({ member }) => equalBytes(member.peerId, peerId))
    return {
      peerId: toHex(peerId),
      zone: node?.zone === '' ? undefined : node?.zone,
      isCosigner: includes(cosigners, peerId),
      isRetired: node?.retired ?? false,
      groups: serving.filter(({ members }) => includes(members.members, peerId)).map(({ group }) => toHex(group)),
    }
  })
}

/** As {@link Operator.cosignerSet}. */
export async function setCosigners(
  events: EventSender,
  options: Parameters<Operator['cosignerSet']>[0],
): Promise<AppliedEvent> {
  const { members, quorum = majorityOf(members.length) } = options
  const { cluster, view } = events.log
  const { registry } = await view.refresh()
  const answerPossession = options.answerPossession ?? (({ member }) => missingPossession(member))
  const set: CosignerSet = { members: [...members], quorum }
  const possessions = await Promise.all(
    members.map(async (member, index): Promise<[number, Uint8Array]> => [
      index,
      registry.answerPossession(member.answerKey) ?? (await answerPossession({ cluster, member, index })),
    ]),
  )
  return events.submit({ type: 'cosignerSet', set, possessions }, options)
}

function missingPossession({ peerId }: CosignerMember): never {
  throw new CipherlogError(
    'ERR_REGISTRY_POSSESSION',
    `The replica ${toHex(peerId)} is new to the log; add the proof of possession that \`cipherlog-node member\` prints.`,
  )
}

/** Throws as {@link Operator.addNode}. */
export function addNode(operator: Operator, { member, answerPossession, zone }: NewNode): Promise<AppliedEvent> {
  return operator.submit({ type: 'nodes', listed: [{ member, possession: answerPossession, zone }] })
}

/** Throws as {@link Operator.setZone}. */
export async function setZone(
  operator: Operator,
  log: Cipherlog,
  peerId: Uint8Array,
  zone: string,
): Promise<AppliedEvent> {
  const { registry } = await log.view.refresh()
  const member = memberWithId(registry, peerId)
  const answerPossession = member && registry.answerPossession(member.answerKey)
  if (member === undefined || answerPossession === undefined) {
    throw new CipherlogError(
      'ERR_REGISTRY_UNKNOWN',
      `There is no node ${toHex(peerId)}; list the nodes of the cluster.`,
    )
  }
  return addNode(operator, { member, answerPossession, zone })
}

function memberWithId(registry: Registry, peerId: Uint8Array): CosignerMember | undefined {
  const members = [...registry.cosignerSets.at(-1)!.set.members, ...registry.nodes().map(({ member }) => member)]
  return members.find((member) => equalBytes(member.peerId, peerId))
}

const includes = (members: readonly CosignerMember[], id: Uint8Array): boolean =>
  members.some(({ peerId }) => equalBytes(peerId, id))
