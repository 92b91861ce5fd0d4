/** Finds a node for a new member, or explains why no node can take one. */
import type { Draft, DraftGroup, DraftNode } from './draft.ts'
import type { Obstacle } from './view.ts'

/** Load as a share of the node's capacity. */
export const shareOf = ({ load, view }: DraftNode): number => load / (view.weight ?? 1)

/** The average share of the nodes that can host groups. */
export function averageShare({ usable }: Draft): number {
  const sum = (of: (node: DraftNode) => number): number => usable.reduce((total, node) => total + of(node), 0)
  return sum(({ load }) => load) / sum(({ view }) => view.weight ?? 1)
}

export const zonesOf = (members: readonly DraftNode[]): number => new Set(members.map(({ view }) => view.zone)).size

export const gibibytes = (bytes: number): string => `${(bytes / 2 ** 30).toFixed(1)} GiB`

/** Whether a node has reported little free space. @param gainedBytes - a change of that space that is still to come. */
export const isFilling = ({ settings }: Draft, { view }: DraftNode, gainedBytes = 0): boolean =>
  view.freeBytes > 0 && view.freeBytes + gainedBytes < settings.freeBytesMin / 2

/** The reason why a node cannot fetch a group now, or undefined. */
export function obstacleOf(draft: Draft, node: DraftNode, { members, view }: DraftGroup): string | undefined {
  const { arrivalsMax, freeBytesMin } = draft.settings
  if (members.includes(node)) return 'members already'
  if (node.leaves !== undefined) return node.leaves
  if (!node.alive) return 'silent'
  if (node.freeBytes - view.diskBytes < freeBytesMin) return 'without space'
  return node.arrivals >= arrivalsMax ? fetching : undefined
}

const fetching = 'fetching other groups'

/**
 * Picks the node for a new member beside `staying`. It prefers a new zone, and then follows the choice among the nodes
 * that would not exceed their fair share.
 * @param newZone - only a node in a new zone is acceptable
 */
export function findRoom(
  draft: Draft,
  group: DraftGroup,
  staying: readonly DraftNode[],
  newZone = false,
): DraftNode | { readonly obstacle: Obstacle; readonly says: string } {
  const { settings } = draft
  const taken = new Set(staying.map(({ view }) => view.zone))
  const addsZone = ({ view }: DraftNode): boolean => !taken.has(view.zone)
  const needsZone = newZone || taken.size < settings.zonesMin
  const allowed = draft.orderOf(group)
  const hindranceOf = (node: DraftNode): string | undefined =>
    obstacleOf(draft, node, group) ??
    (!allowed.includes(node) ? 'not allowed by the choice' : needsZone && !addsZone(node) ? 'in its zones' : undefined)
  const able = allowed.filter((node) => hindranceOf(node) === undefined)
  // The node of a declined move is the last resort, because the group needs a member all the same.
  const fit = able.length > 1 ? able.filter(({ view }) => view.id !== group.declined?.node) : able
  const after = (node: DraftNode): number => shareOf(node) + group.view.followerLoad / (node.view.weight ?? 1)
  const apart = fit.filter((node) => addsZone(node) && after(node) < settings.busyLoad)
  const among = apart.length > 0 ? apart : fit
  const part = averageShare(draft) * (1 + settings.spreadEnd)
  const node = among.find((node) => after(node) <= part) ?? least(among, after)
  if (node !== undefined) return node
  const counts = new Map<string, number>()
  for (const one of draft.nodes.values()) counts.set(hindranceOf(one)!, (counts.get(hindranceOf(one)!) ?? 0) + 1)
  return {
    obstacle: counts.has(fetching) ? 'ordersMax' : 'noNode',
    says: `No node can take it: ${[...counts].map(([why, count]) => `${count} ${why}`).join(', ')}.`,
  }
}

/** The element with the least value; the first of equals. */
export function least<T>(all: readonly T[], valueOf: (one: T) => number): T | undefined {
  let best: { readonly one: T; readonly value: number } | undefined
  for (const one of all) {
    const value = valueOf(one)
    if (best === undefined || value < best.value) best = { one, value }
  }
  return best?.one
}
