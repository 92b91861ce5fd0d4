/**
 * Spreads load and leaders. It transfers leadership where that is enough, moves a member where it is not, and splits a
 * group that alone overloads its node.
 *
 * Two rules keep groups from moving back and forth. Spreading begins at a large difference and ends at a small one. And a
 * change must leave the receiving node well below the giving node's earlier load, so that the opposite change never
 * follows.
 */
import { split } from './divide.ts'
import type { Draft, DraftGroup, DraftNode } from './draft.ts'
import { averageShare, isFilling, obstacleOf, least, shareOf, zonesOf } from './room.ts'

/** `from` hands its role in `group` to `to`. If both are members, only leadership moves. */
interface Change {
  readonly group: DraftGroup
  readonly from: DraftNode
  readonly to: DraftNode
  /** By how much it evens the load. */
  readonly gain: number
}

const percent = (share: number): string => `${Math.round(share * 100)} %`

/** @returns whether spreading continues */
export function spread(draft: Draft): boolean {
  const { settings, usable, view } = draft
  if (usable.length < 2) return false
  const average = averageShare(draft)
  const begin = Math.max(settings.spreadBegin * average, settings.spreadLoadMin)
  const end = Math.max(settings.spreadEnd * average, settings.spreadLoadMin / 2)
  const offOf = (node: DraftNode): number => Math.abs(shareOf(node) - average)
  const isTooBusy = (node: DraftNode): boolean => shareOf(node) > settings.busyLoad
  let goesOn = view.memory?.spreading === true
  // A node that cannot be relieved must not cause moves between other nodes for small differences.
  const isOff = (node: DraftNode): boolean =>
    offOf(node) > (goesOn ? end : begin) || (isTooBusy(node) && shareOf(node) - average > (begin + end) / 2)

  const done = new Set<DraftNode>()
  let isUnderWay = false
  for (;;) {
    const node = least(
      usable.filter((node) => !done.has(node) && isOff(node)),
      (node) => -offOf(node),
    )
    if (node === undefined) break
    // A move copies the group, so it has to help more.
    const change = bestTransfer(draft, node, end / 2) ?? bestMove(draft, node, average, end)
    if (change === undefined) explain(draft, node, average, end / 2)
    else if (apply(draft, change, workOf(node, average), node)) {
      isUnderWay = goesOn = true
      continue
    } else if (settings.paused) break
    done.add(node)
    if (change !== undefined || waits(node)) isUnderWay = true
  }
  for (const node of usable.filter((node) => !done.has(node) && isTooBusy(node))) {
    draft.not('spread', 'noRoom', { node: node.view.id }, `${workOf(node, average)}. No node has room: add nodes.`)
  }
  return isUnderWay
}

const workOf = (node: DraftNode, average: number): string =>
  `${node.view.id} has a load of ${percent(shareOf(node))}, and the average is ${percent(average)}`

/** Whether changes of the node's groups are under way, or do not show in the load yet. */
const waits = ({ groups }: DraftNode): boolean =>
  [...groups].some(({ order, settled }) => order !== undefined || !settled)

const isFree = ({ order, settled, members }: DraftGroup): boolean =>
  order === undefined && settled && members.every(({ alive, leaves }) => alive && leaves === undefined)

/** The best leadership transfer among the node's groups. A transfer copies no data. */
function bestTransfer(draft: Draft, node: DraftNode, margin: number): Change | undefined {
  const changes = [...node.groups].filter(isFree).flatMap((group): Change[] => {
    const { leader: from } = group
    if (from === undefined) return []
    const takers = from === node ? group.members.filter((member) => member !== node) : [node]
    // A leader that is short of space would pass the leadership on to a member with more.
    const wouldStay = (to: DraftNode): boolean =>
      !isFilling(draft, to) || to.view.freeBytes >= 0.9 * from.view.freeBytes
    return takers.filter(wouldStay).map((to) => {
      const load = draft.loadOn(group, from) - draft.loadOn(group, to)
      return { group, from, to, gain: gainOf(from, to, load, margin) }
    })
  })
  return bestFirst(changes)[0]
}

/** The best move of a member: from `node` to the idlest node that can take one, or from the busiest node to `node`. */
function bestMove(draft: Draft, node: DraftNode, average: number, margin: number): Change | undefined {
  const gives = shareOf(node) > average
  const others = draft.usable
    .filter((other) => other !== node)
    .sort((a, b) => (gives ? shareOf(a) - shareOf(b) : shareOf(b) - shareOf(a)))
  for (const other of others) {
    const [from, to] = gives ? [node, other] : [other, node]
    if (shareOf(to) > shareOf(from) - margin) return undefined
    if (to.arrivals >= draft.settings.arrivalsMax) continue
    const changes = [...from.groups]
      .filter(isFree)
      .map((group): Change => ({ group, from, to, gain: gainOf(from, to, draft.loadOn(group, from), margin) }))
    const change = bestFirst(changes).find(({ group }) => mayMove(draft, group, from, to))
    if (change !== undefined) return change
  }
  return undefined
}

/** The changes that help, largest gain first. */
const bestFirst = (changes: readonly Change[]): Change[] =>
  changes.filter(({ gain }) => gain > 0).sort((a, b) => b.gain - a.gain)

/** How much more even two nodes are after `load` moves from one to the other; 0 if the receiver would get too much. */
function gainOf(from: DraftNode, to: DraftNode, load: number, margin: number): number {
  const [fromWeight, toWeight] = [from.view.weight ?? 1, to.view.weight ?? 1]
  const after = (to.load + load) / toWeight
  if (load <= 0 || after > shareOf(from) - margin) return 0
  const squares = (a: number, b: number): number => a ** 2 / fromWeight + b ** 2 / toWeight
  return squares(from.load, to.load) - squares(from.load - load, to.load + load)
}

/** A move must keep the group's number of zones, and go to a node that the choice allows and that has capacity. */
function mayMove(draft: Draft, group: DraftGroup, from: DraftNode, to: DraftNode): boolean {
  const { movedMs = -Infinity } = group
  if (draft.view.nowMs - movedMs < draft.settings.moveAgainMs) return false
  if (obstacleOf(draft, to, group) !== undefined) return false
  const after = [...group.members.filter((member) => member !== from), to]
  return zonesOf(after) >= zonesOf(group.members) && draft.orderOf(group).includes(to)
}

function apply(draft: Draft, { group, from, to }: Change, why: string, { view: { id } }: DraftNode): boolean {
  if (group.members.includes(to)) return draft.transfer(group, to, id, why)
  const order = { kind: 'move', group: group.view.id, comes: to.view.id, goes: from.view.id } as const
  return draft.order(group, order, { goal: 'spread', why, node: id })
}

/**
 * For when nothing can be moved. Splits the largest group of a node that is too busy, or records why the node stays as it
 * is.
 */
function explain(draft: Draft, node: DraftNode, average: number, margin: number): void {
  const { busyLoad, splitLoadMin } = draft.settings
  const about = { node: node.view.id }
  const does = workOf(node, average)
  if (waits(node)) {
    // The open orders already explain the node's state.
    if ([...node.groups].some(({ order }) => order !== undefined)) return
    return draft.not('spread', 'settling', about, `${does}. A change of its groups has to show in the load first.`)
  }
  const largest = least(
    [...node.groups].filter((group) => group.leader === node && isFree(group)),
    ({ view }) => -view.leaderLoad,
  )
  if (shareOf(node) <= busyLoad || largest === undefined || largest.view.leaderLoad < splitLoadMin) {
    return draft.not(
      'spread',
      'nothingHelps',
      about,
      `${does}. Nothing that can be moved now would make that more even.`,
    )
  }
  const half = largest.view.leaderLoad / 2
  if (!draft.usable.some((other) => other !== node && gainOf(node, other, half, margin) > 0)) {
    return draft.not('spread', 'noRoom', about, `${does}. No other node has room: add nodes.`)
  }
  split(draft, largest, `${node.view.id} is too busy, and it alone takes ${percent(largest.view.leaderLoad)}`)
}
