/**
 * The cluster as the placement driver sees it: the directory and the lists of the root log, with the reports of the
 * nodes. Reports come from nodes that may be faulty. The driver keeps their numbers within limits, and takes everything
 * that must be consistent, such as members and orders, from the log.
 */
import { equalBytes, toHex } from '@cipherlog/core'
import type { GroupEntry, OrderedChange } from '@cipherlog/format'
import type { GroupReport, PeerHeader } from '@cipherlog/format/peer-frame'
import type { ClusterView, GroupView, Memory, NodeView, Order } from '@cipherlog/placement'
import type { Registry } from '@cipherlog/registry'

export type NodeReport = Extract<PeerHeader, { readonly type: 'nodeReport' }>

export interface ReceivedReport {
  readonly at: number
  readonly report: NodeReport
}

export interface ViewSource {
  readonly registry: Pick<Registry, 'nodes' | 'presentCosignerSets'>
  readonly entries: readonly GroupEntry[]
  /** The newest report of each node. */
  readonly reports: ReadonlyMap<string, ReceivedReport>
  /** When the driver began. */
  readonly since: number
  readonly nowMs: number
  /** The capacity of an ordinary node, in processor cores. */
  readonly nodeCores: number
  readonly memory: Memory | undefined
}

export function clusterView(source: ViewSource): ClusterView {
  const { entries, nowMs, memory } = source
  const groups = entries
    .filter(({ number, successors }) => number > 0 && successors === undefined)
    .map((entry) => groupView(entry, source))
  return { nowMs, nodes: nodesOf(source), groups, ...(memory === undefined ? {} : { memory }) }
}

/** The nodes that can be members: the replicas of the root log, and those that operators have listed. */
function nodesOf({ registry, entries, reports, since, nodeCores }: ViewSource): NodeView[] {
  const listed = registry.nodes().map(({ member, zone, retired }) => ({ id: toHex(member.peerId), zone, retired }))
  const replicas = registry.presentCosignerSets
    .at(-1)!
    .set.members.map(({ peerId }) => ({ id: toHex(peerId), zone: '', retired: false }))
    .filter(({ id }) => !listed.some((node) => node.id === id))
  const membersOf = new Map(
    entries
      .filter(({ successors }) => successors === undefined)
      .map(({ group, members }) => [toHex(group), new Set(members.members.map(({ peerId }) => toHex(peerId)))]),
  )
  // Jump hashing moves few groups only if new nodes get the last numbers, and the log lists nodes in the order of their arrival.
  const arrivals = new Map([...replicas, ...listed].map(({ id }, at) => [id, at]))
  return [...listed, ...replicas].map((node) => {
    const { at = since, report } = reports.get(node.id) ?? {}
    // A node that joins or leaves a group has load from it without being a member.
    const ofGroups = (report?.groups ?? []).filter(({ group }) => membersOf.get(toHex(group))?.has(node.id))
    const other = (report?.load ?? 0) - ofGroups.reduce((sum, { load }) => sum + load, 0)
    const otherLoad = Math.max(0, other) / 1000 / nodeCores
    return { ...node, since: arrivals.get(node.id)!, seenMs: at, freeBytes: report?.freeBytes ?? 0, otherLoad }
  })
}

/** The load of a node, from its groups and from other work. */
export interface NodeUse {
  /** A fraction of an ordinary node's capacity. */
  readonly load: number
  readonly groups: number
  readonly leads: number
}

export function nodeUses({ nodes, groups }: ClusterView): ReadonlyMap<string, NodeUse> {
  return new Map(
    nodes.map(({ id, otherLoad = 0 }) => {
      const own = groups.filter(({ members }) => members.includes(id))
      const led = own.filter(({ leader }) => leader === id)
      const load = own.reduce(
        (sum, { leader, leaderLoad, followerLoad }) => sum + (leader === id ? leaderLoad : followerLoad),
        otherLoad,
      )
      return [id, { load, groups: own.length, leads: led.length }]
    }),
  )
}

interface MemberReport extends GroupReport {
  readonly node: string
}

function groupView(entry: GroupEntry, source: ViewSource): GroupView {
  const { group, from, to, members, order } = entry
  const ids = members.members.map(({ peerId }) => toHex(peerId))
  const reports = ids.flatMap((node): MemberReport[] => {
    const found = source.reports.get(node)?.report.groups.find((each) => equalBytes(each.group, group))
    return found === undefined ? [] : [{ ...found, node }]
  })
  // After an election two members may claim to lead. The one with the newer term is right.
  const [leader] = reports.filter(({ leads }) => leads !== undefined).sort((a, b) => b.leads! - a.leads!)
  const followers = reports.filter((report) => report !== leader)
  const sum = followers.reduce((total, { load }) => total + load, 0)
  const largest = (of: (report: GroupReport) => number): number => Math.max(0, ...reports.map(of))
  const share = (load: number): number => load / 1000 / source.nodeCores
  return {
    id: toHex(group),
    from: toHex(from),
    ...(to === undefined ? {} : { to: toHex(to) }),
    members: ids,
    ...(leader === undefined ? {} : { leader: leader.node }),
    leaderLoad: share(leader?.load ?? largest(({ load }) => load)),
    followerLoad: share(followers.length === 0 ? 0 : sum / followers.length),
    stateBytes: largest(({ stateBytes }) => stateBytes),
    diskBytes: largest(({ diskBytes }) => diskBytes),
    ...(leader?.splitAt === undefined ? {} : { splitAt: toHex(leader.splitAt) }),
    ...(order === undefined ? {} : { order: orderOf(group, order.change) }),
  }
}

function orderOf(id: Uint8Array, change: OrderedChange): Order {
  const group = toHex(id)
  switch (change.type) {
    case 'split':
      return { kind: 'split', group, at: toHex(change.at) }
    case 'merge':
      return { kind: 'merge', group, with: toHex(change.with) }
    case 'move': {
      const { comes, goes } = change
      return {
        kind: 'move',
        group,
        ...(comes === undefined ? {} : { comes: toHex(comes) }),
        ...(goes === undefined ? {} : { goes: toHex(goes) }),
      }
    }
  }
}
