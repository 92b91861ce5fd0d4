/** The map and the table of groups, for a cluster with many logs. */
import { html, nothing, type TemplateResult } from 'lit-html'
import { toHex, utf8ToString } from '@cipherlog/core'
import { fragmentOf } from '../log/filter.ts'
import { barView, tableView } from '../shell/table.ts'
import { countText, nodeNames } from '../shell/text.ts'
import type { ClusterWatch } from '../watch/cluster-watch.ts'
import type { WatchedGroup } from '../watch/groups.ts'
import { folderOf } from '../watch/known-logs.ts'
import { groupsMap, replicasByNode, type MapNode } from './groups-map.ts'
import { stateText } from './nodes-picture.ts'

export function groupsView({ groups, nodes, proof }: ClusterWatch): TemplateResult | typeof nothing {
  if (groups.length === 0) return nothing
  const names = nodeNames(nodes.map(({ client }) => client.address))
  const nameOf = (peerId: string): string => {
    const node = nodes.find(({ status }) => status?.peerId === peerId)
    return node === undefined ? peerId.slice(0, 8) : names.get(node.client.address)!
  }
  const isOrdered = (name: string): boolean => proof?.proven?.registry.namespace(name)?.ordered === true
  const largest = Math.max(1, ...groups.map(({ checkpoint }) => checkpoint?.size ?? 0))
  const replicas = replicasByNode(groups)
  const zones = new Map(proof?.proven?.registry.nodes().map(({ member, zone }) => [toHex(member.peerId), zone]))
  const peerIds = new Set([...nodes.flatMap(({ status }) => status?.peerId ?? []), ...replicas.keys()])
  const mapNodes = [...peerIds].map((peerId): MapNode => {
    const node = nodes.find(({ status }) => status?.peerId === peerId)
    const state = node === undefined ? 'unreachable here' : node.answer === 'here' ? '' : stateText(node, nodes)
    return { peerId, name: nameOf(peerId), zone: zones.get(peerId) ?? '', state }
  })
  const rangeOf = ({ entry }: WatchedGroup): string => rangeStartText(entry.from, isOrdered)
  return html`<section aria-labelledby="groups-title">
    <h2 id="groups-title">Groups</h2>
    <p class="about">
      Each group has its own log and leader, and serves one key range. The root log holds the key events. Members are
      verified in this browser. A star marks the leader that they report.
    </p>
    ${groupsMap(mapNodes, replicas, rangeOf)}
    ${tableView(
      ['Range start', 'Leader', 'Nodes', 'Records', 'Group'],
      groups.map((group) => [
        rangeOf(group),
        leaderText(group, nameOf),
        membersText(group, nodes.length, nameOf),
        recordsView(group, largest),
        idView(group),
      ]),
    )}
  </section>`
}

function membersText({ entry }: WatchedGroup, nodes: number, nameOf: (peerId: string) => string): string {
  const { members } = entry.members
  return members.length === nodes ? `all ${nodes}` : members.map(({ peerId }) => nameOf(toHex(peerId))).join(', ')
}

function recordsView({ checkpoint }: WatchedGroup, largest: number): unknown {
  if (checkpoint === undefined) return ''
  return html`${countText(checkpoint.size)} ${barView(checkpoint.size, largest)}`
}

function idView({ id, checkpoint }: WatchedGroup): TemplateResult {
  const code = html`<code title=${id}>${id.slice(0, 8)}</code>`
  return checkpoint === undefined ? code : html`<a href=${fragmentOf({ log: folderOf(checkpoint.origin) })}>${code}</a>`
}

function leaderText({ leaderId, checkpoint, problems }: WatchedGroup, nameOf: (peerId: string) => string): unknown {
  const [problem] = problems.values()
  if (checkpoint === undefined && problem !== undefined) {
    return html`<strong class="critical">not verified: ${problem.message}</strong>`
  }
  if (leaderId !== undefined) return nameOf(leaderId)
  return html`<strong class="critical">${checkpoint === undefined ? 'unreachable' : 'no leader'}</strong>`
}

/**
 * Formats the routing key at which a range begins: a namespace and a stored key.
 * @param isOrdered - whether the stored keys of a namespace are the names themselves. Otherwise they are hashes, and the
 *   start is shown as a percentage of the hash space.
 */
export function rangeStartText(from: Uint8Array, isOrdered: (namespace: string) => boolean): string {
  if (from.length === 0) return 'start'
  const end = from.indexOf(0)
  const namespace = utf8ToString(end === -1 ? from : from.subarray(0, end))
  const key = end === -1 ? new Uint8Array(0) : from.subarray(end + 1)
  if (key.length === 0) return namespace
  if (isOrdered(namespace)) return `${namespace}: ${new TextDecoder().decode(key)}`
  // The first byte is a version.
  const share = (((key[1] ?? 0) << 8) | (key[2] ?? 0)) / 65_536
  return `${namespace}, from ${Math.round(share * 100)}%`
}
