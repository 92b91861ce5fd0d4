/**
 * Rolls back a move that is still copying.
 *
 * Members keep a cancellation only in memory. So this code repeats it until the group has declined the order, and
 * decides by the state of the cluster. A second call continues an interrupted one.
 */
import type { Cipherlog } from '@cipherlog/client'
import type { Reporter } from '@cipherlog/common/reporter'
import { CipherlogError, fromHex, pollUntil, RefusedError, systemClock, toHex, type TimedClock } from '@cipherlog/core'
import type { GroupEntry } from '@cipherlog/format'
import type { GroupInfo } from '@cipherlog/operator'
import type { ClusterAdmin, MoveReports } from '../members/admin.ts'
import { isCarriedOut, type Exchange } from './move.ts'

/** Time for an election, for the root log to record the answer, and for the new node to delete its copy. */
const cancelMsMax = 120_000

const pollMs = 250

const noLeader = 'the group has no leader that answers'

interface Move extends Exchange {
  readonly order: number
}

export interface Cancelled {
  readonly group: string
  /** The number of the order that the group has declined. */
  readonly order: number
  readonly members: readonly string[]
  /** False if the group had declined its last move before this call. */
  readonly wasMoving: boolean
  readonly warnings: readonly string[]
}

/**
 * Resolves once the directory has no such order, the group has no learner, and no other node reports a copy.
 * @throws CipherlogError `ERR_GROUP_ORDER` if there is nothing to roll back; `ERR_TIMEOUT`.
 */
export async function cancelMove(
  output: Pick<Reporter, 'progress'>,
  admin: Pick<ClusterAdmin, 'moveReports' | 'cancelMove'>,
  { view }: Pick<Cipherlog, 'view'>,
  { group }: Pick<GroupInfo, 'group'>,
  clock: TimedClock = systemClock,
): Promise<Cancelled> {
  let move: Move | undefined
  let wasMoving = false
  let obstacle = ''
  const waitFor = (what: string): undefined => void output.progress(`Waiting: ${(obstacle = what)} …`)
  const cancelled = await pollUntil(clock, { msMax: cancelMsMax, pollMs }, async () => {
    const entry = (await view.logs.renew()).entries.find((each) => toHex(each.group) === group)!
    const members = entry.members.members.map(({ peerId }) => toHex(peerId))
    const { leader, holders, answered } = await admin.moveReports(fromHex(group), entry.members.members)
    move ??= moveToCancel(entry, leader)
    if (move === undefined) return waitFor(noLeader)
    const { order, comes, goes } = move
    const stage = leader?.order === order ? leader.stage : undefined
    const isDone = (comes ?? goes) !== undefined && isCarriedOut(move, members)
    if (isDone || stage === 'switching' || stage === 'done') throw tooLate(move)
    if (entry.order?.number === order || stage === 'copying') {
      wasMoving = true
      await admin.cancelMove(fromHex(group), order)
      return waitFor(leader === undefined ? noLeader : 'the directory still has the order')
    }
    if (leader === undefined) return waitFor(noLeader)
    if (stage === 'declining' || leader.order < order) return waitFor('the group has not removed the new node')
    const next = openMoveOf(entry)
    if (comes !== undefined && next?.comes === comes) throw orderedAgain(next)
    const holder = holders.find((peerId) => !members.includes(peerId) && peerId !== next?.comes)
    if (holder !== undefined) return waitFor(`node ${holder} has not deleted its copy`)
    const warnings = [
      ...(comes === undefined || answered.includes(comes)
        ? []
        : [`Node ${comes} has not confirmed that its copy is gone. It deletes the copy by itself when it runs.`]),
      ...(entry.order === undefined ? [] : ['The group already has a new order; `cipherlog cluster groups` shows it.']),
    ]
    return { group, order, members, wasMoving, warnings }
  })
  if (cancelled !== undefined) return cancelled
  throw new CipherlogError(
    'ERR_TIMEOUT',
    `The rollback is not complete: ${obstacle}. Check \`cipherlog status\`, and repeat this command.`,
  )
}

function openMoveOf({ group, order }: GroupEntry): Move | undefined {
  if (order?.change.type !== 'move') return undefined
  const { comes, goes } = order.change
  return { group: toHex(group), order: order.number, comes: comes && toHex(comes), goes: goes && toHex(goes) }
}

/** The open move, or else the last one. Undefined until the group has a leader that knows it. */
function moveToCancel(entry: GroupEntry, leader: MoveReports['leader']): Move | undefined {
  const group = toHex(entry.group)
  if (entry.order !== undefined) {
    const open = openMoveOf(entry)
    if (open !== undefined) return open
    const message = `Group ${group} has an order to ${entry.order.change.type}, and only a move can be cancelled. Wait until \`cipherlog cluster groups\` shows its successors.`
    throw new RefusedError('ERR_GROUP_ORDER', message)
  }
  if (leader === undefined) return undefined
  if (leader.order > 0) return { group, order: leader.order, comes: leader.comes, goes: leader.goes }
  const message = `Group ${group} is not moving, and has never moved. \`cipherlog cluster groups\` shows the open orders.`
  throw new RefusedError('ERR_GROUP_ORDER', message)
}

function tooLate({ group, comes, goes }: Exchange): RefusedError {
  const options = [...(comes === undefined ? [] : ['--from', comes]), ...(goes === undefined ? [] : ['--to', goes])]
  const moveBack = `cipherlog cluster groups move ${group} ${options.join(' ')}`
  return new RefusedError(
    'ERR_GROUP_ORDER',
    `It is too late to cancel, because the group has changed its members. Once \`cipherlog cluster groups\` shows no order for it, move it back with \`${moveBack}\`.`,
    { details: { moveBack } },
  )
}

function orderedAgain({ group, comes }: Exchange): RefusedError {
  return new RefusedError(
    'ERR_GROUP_ORDER',
    `The move was cancelled, but group ${group} has been ordered to node ${comes} again. Automatic placement does that if the group needs a member and no other node has room. Run \`cipherlog cluster groups pause\`, and repeat this command.`,
  )
}
