/** The table of groups, for a cluster with many logs. */
import { html, nothing, type TemplateResult } from 'lit-html'
import { toHex, utf8ToString } from '@cipherlog/core'
import { tableView } from '../shell/table.ts'
import { countText, nodeNames } from '../shell/text.ts'
import { type ClusterWatch } from '../watch/cluster-watch.ts'
import { type WatchedGroup } from '../watch/groups.ts'

export function groupsView({ groups, nodes, proof }: ClusterWatch): TemplateResult | typeof nothing {
  if (groups.length === 0) return nothing
  const names = nodeNames(nodes.map(({ client }) => client.address))
  const nameOf = (peerId: string): string => {
    const node = nodes.find(({ status }) => status?.peerId === peerId)
    return node === undefined ? peerId.slice(0, 8) : names.get(node.client.address)!
  }
  const isOrdered = (name: string): boolean => proof?.proven?.registry.namespace(name)?.ordered === true
  const largest = Math.max(1, ...groups.map(({ checkpoint }) => checkpoint?.size ?? 0))
  return html`<section aria-labelledby="groups-title">
    <h2 id="groups-title">Groups</h2>
    <p class="about">
      Each group has its own log and leader, and serves one key range. The root log holds the key events.
    </p>
    ${tableView(
      ['Range start', 'Leader', 'Nodes', 'Records', 'Group'],
      groups.map((group) => [
        rangeStartText(group.entry.from, isOrdered),
        leaderText(group, nameOf),
        membersText(group, nodes.length, nameOf),
        recordsView(group, largest),
        html`<code title=${group.id}>${group.id.slice(0, 8)}</code>`,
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
  const width = Math.round((checkpoint.size / largest) * 100)
  return html`${countText(checkpoint.size)}
    <svg class="bar" viewBox="0 0 100 6" preserveAspectRatio="none" aria-hidden="true">
      <rect width=${width} height="6" />
    </svg>`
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
