/**
 * A map of the groups on the nodes: a card for each node, with a tile for each of its replicas. Members, zones and orders
 * come from the verified directory and registry. Leaders are as their members report them.
 */
import { html, nothing, type TemplateResult } from 'lit-html'
import { toHex } from '@cipherlog/core'
import { countOfText } from '../shell/text.ts'
import type { WatchedGroup } from '../watch/groups.ts'

/** With more groups, a tile has room only for the id. */
const detailedMax = 24

export interface MapNode {
  readonly peerId: string
  readonly name: string
  readonly zone: string
  /** Such as `unreachable`; empty if there is nothing to say. */
  readonly state: string
}

export interface Replica {
  readonly group: WatchedGroup
  readonly role: 'leader' | 'follower' | 'joining'
  /** An order of the root log moves it away. */
  readonly isLeaving: boolean
}

/** By peer id, in the order of the groups. */
export function replicasByNode(groups: readonly WatchedGroup[]): Map<string, Replica[]> {
  const replicas = groups.flatMap((group) => {
    const { members, order } = group.entry
    const move = order?.change.type === 'move' ? order.change : undefined
    const [comes, goes] = [move?.comes && toHex(move.comes), move?.goes && toHex(move.goes)]
    const ids = members.members.map(({ peerId }) => toHex(peerId))
    return [...new Set([...ids, ...(comes === undefined ? [] : [comes])])].map((peerId) => {
      const role = peerId === group.leaderId ? 'leader' : ids.includes(peerId) ? 'follower' : 'joining'
      return { peerId, group, role, isLeaving: peerId === goes } as const
    })
  })
  return Map.groupBy(replicas, ({ peerId }) => peerId)
}

/** @param nodes - includes every node that has a replica. */
export function groupsMap(
  nodes: readonly MapNode[],
  replicas: ReadonlyMap<string, readonly Replica[]>,
  rangeOf: (group: WatchedGroup) => string,
): TemplateResult {
  const isDetailed = [...replicas.values()].every(({ length }) => length <= detailedMax)
  const tile = ({ group, role, isLeaving }: Replica): TemplateResult =>
    html`<li class=${role} title=${rangeOf(group)}>
      <code>${group.id.slice(0, 8)}</code>
      ${role === 'leader' ? html`<span aria-hidden="true">★</span><span class="only-spoken">leader</span>` : nothing}
      ${isDetailed ? html`<small>${rangeOf(group)}</small>` : nothing}
      ${role === 'joining' || isLeaving ? html`<em>${isLeaving ? 'leaving' : role}</em>` : nothing}
    </li>`
  return html`<ul class="map" aria-label="Groups on each node">
    ${nodes.map(({ peerId, name, zone, state }) => {
      const own = replicas.get(peerId) ?? []
      const leads = own.filter(({ role }) => role === 'leader').length
      return html`<li class="card">
        <h3>${name} ${state === '' ? nothing : html`<strong class="critical">${state}</strong>`}</h3>
        <p class="about">
          ${countOfText(own.length, 'group')}, leads ${leads}${zone === '' ? nothing : html` · zone <bdi>${zone}</bdi>`}
        </p>
        <ul>
          ${own.map(tile)}
        </ul>
      </li>`
    })}
  </ul>`
}
