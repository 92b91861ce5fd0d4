/**
 * Moves groups off nodes whose disks are filling, one group of a node at a time.
 *
 * A node gives groups away below half of `freeBytesMin`, and gets one only if all of `freeBytesMin` remains. So no move causes the
 * opposite one.
 */
import type { Draft, DraftGroup, DraftNode } from './draft.ts'
import { findRoom, gibibytes, isFilling } from './room.ts'

/** A group below this share of `freeBytesMin` frees too little for a move, unless it is being written. */
const worthwhileShare = 1 / 256

export function relieve(draft: Draft): void {
  const filling = draft.usable.filter((node) => isFilling(draft, node, node.leavingBytes))
  for (const node of filling.sort((a, b) => a.freeBytes - b.freeBytes)) relieveNode(draft, node)
}

function relieveNode(draft: Draft, node: DraftNode): void {
  const { id, freeBytes } = node.view
  if (draft.groups.some(({ order }) => order?.kind === 'move' && order.goes === id)) return
  const why = `the disk of ${id} has only ${gibibytes(freeBytes)} left`
  const movable = [...node.groups].filter((group) => isMovable(draft, group))
  let refusal: Exclude<ReturnType<typeof findRoom>, DraftNode> | undefined
  for (const group of movable.sort((a, b) => b.view.diskBytes - a.view.diskBytes)) {
    const staying = group.members.filter((member) => member !== node)
    const comes = findRoom(draft, group, staying)
    if ('obstacle' in comes) {
      refusal = comes
      continue
    }
    const move = { kind: 'move', group: group.view.id, comes: comes.view.id, goes: id } as const
    if (draft.order(group, move, { goal: 'replace', why, node: id }, true))
      group.relief = { from: id, to: comes.view.id, atMs: draft.view.nowMs }
    return
  }
  if (refusal !== undefined)
    draft.not('replace', refusal.obstacle, { node: id }, `A group should move, because ${why}. ${refusal.says}`)
}

/** The full member may store no entries, so the move needs all others. */
function isMovable({ settings }: Draft, { view, order, settled, declined, relief, members }: DraftGroup): boolean {
  if (order !== undefined || !settled || declined !== undefined || relief !== undefined) return false
  const isWorthwhile = view.diskBytes >= settings.freeBytesMin * worthwhileShare || view.leaderLoad >= settings.coldLoad
  return isWorthwhile && members.every(({ alive }) => alive)
}
