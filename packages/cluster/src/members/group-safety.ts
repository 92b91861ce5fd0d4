/**
 * Keeps the groups whole while nodes join and leave. It orders the moves that a change needs, whether or not automatic
 * placement runs, and decides only by what the cluster reports. So a second call continues an interrupted one.
 *
 * Invariant: a node is given up only while a majority of each group's members, without it, has state and history.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cipherlog } from '@cipherlog/client'
import { CipherlogError, errorCode, fromHex, RefusedError } from '@cipherlog/core'
import type { ClusterAdmin } from './admin.ts'
import { isEarlier, type Progress } from './change-members.ts'
import {
  answers,
  isMajority,
  lackOf,
  surveyGroups,
  warningsOf,
  type Survey,
  type SurveyedGroup,
} from './group-survey.ts'

/** Time without progress after which a command gives up, by what it waits for. A group declines a move that stalls for 10 minutes. */
const stallMsMax = { node: 15_000, damage: 35_000, history: 120_000, order: 660_000 } as const
/** Each move copies a group, so only a few run at a time. */
const ordersMax = 4
const pollMs = 250
/** Time between two questions for the progress of moves, each of which goes to all nodes. */
const movesMs = 10_000

export const forcedWarning =
  'The groups were not checked. Run `cipherlog status` before you stop or replace another node.'

export interface Obstacle {
  readonly kind: keyof typeof stallMsMax
  readonly says: string
}

/** Peer ids. */
export interface Move {
  readonly group: string
  readonly comes?: string | undefined
  readonly goes?: string | undefined
}

export interface GroupSession {
  readonly log: Cipherlog
  readonly admin: ClusterAdmin
  readonly progress: Progress
}

/** The obstacles to running the cluster without a node. */
export function obstaclesToLoss(survey: Survey, peerId: string): Obstacle[] {
  const damaged = [...survey.nodes].find(([other, { damagedTiles = 0 }]) => other !== peerId && damagedTiles > 0)?.[0]
  if (damaged !== undefined) {
    return [{ kind: 'damage', says: `it may have the only intact copy of files that are damaged on node ${damaged}` }]
  }
  const open = [...survey.nodes.keys()].flatMap((other) => (other === peerId ? [] : openOn(survey, other)))
  const ofGroups = survey.groups.flatMap(({ group, members, hasOrder }): Obstacle[] => {
    const others = members.filter((member) => member !== peerId && answers(survey, member))
    if (!isMajority(others, members)) {
      // The node may hold the trail of a group that it has left, but one that is down holds nothing that helps.
      if (!members.includes(peerId) && !answers(survey, peerId)) return []
      const silent = members.find((member) => member !== peerId && !others.includes(member))
      const move = `cipherlog cluster groups move ${group}`
      const advice =
        silent === undefined
          ? `give it more members with \`${move} --to NODE\``
          : survey.nodes.has(silent)
            ? `start node ${silent}, or restore the group`
            : `finish the replacement of ${silent} by repeating its command, or with \`${move} --from ${silent} --to NODE\``
      return [{ kind: 'node', says: `group ${group} would have no majority; ${advice}` }]
    }
    if (hasOrder && members.includes(peerId)) return [busy(group)]
    const lacks = others.flatMap((member) => lackOf(survey, group, member) ?? [])
    return isMajority(others.slice(lacks.length), members) ? [] : [{ kind: 'history', says: lacks[0]! }]
  })
  // A group without a majority gives no verdicts, so it is the cause to name.
  return ofGroups.length > 0 ? ofGroups : open
}

/** Until its zeros are explained, a node may depend on the copy of any other. */
function openOn({ nodes }: Survey, peerId: string): Obstacle[] {
  if (!nodes.get(peerId)?.held?.leavesOpen) return []
  return [
    { kind: 'damage', says: `node ${peerId} may lack values; keep all disks, and run \`cipherlog cluster losses\`` },
  ]
}

/**
 * Waits until the groups can do without a node.
 * @throws CipherlogError `ERR_MEMBERSHIP_GROUPS`, `ERR_MEMBERSHIP_TRAIL`
 */
export async function requireGroupsWithout(session: GroupSession, peerId: string): Promise<void> {
  const { obstacle } = await waitFor(session, (survey) => obstaclesToLoss(survey, peerId))
  if (obstacle === undefined) return
  throw new CipherlogError(
    obstacle.kind === 'history' || obstacle.kind === 'damage' ? 'ERR_MEMBERSHIP_TRAIL' : 'ERR_MEMBERSHIP_GROUPS',
    `The cluster still needs ${peerId}: ${obstacle.says}. Nothing was changed. If that data is lost anyway, add --force.`,
    { details: { peerId } },
  )
}

/** The obstacles to a group's move, and to serving after it. */
export function obstaclesToMove(survey: Survey, { group, comes, goes }: Move): Obstacle[] {
  const members = survey.groups.find((each) => each.group === group)?.members
  // The root log refuses an order that names an unknown group or node, and says why.
  if (members === undefined) return []
  const after = [...members.filter((member) => member !== goes), ...(comes === undefined ? [] : [comes])]
  const silent = (peers: readonly string[]): string[] => peers.filter((peerId) => !answers(survey, peerId))
  if (comes !== undefined && survey.nodes.has(comes) && !answers(survey, comes)) {
    return [{ kind: 'node', says: `node ${comes} does not answer` }]
  }
  const short = [members, after.filter((peerId) => peerId !== comes || survey.nodes.has(peerId))].find(
    (peers) => peers.length > 0 && 2 * silent(peers).length >= peers.length,
  )
  if (short === undefined) return []
  return [{ kind: 'node', says: `it would have no majority, because node ${silent(short).join(', ')} does not answer` }]
}

/** @throws CipherlogError `ERR_GROUP_ORDER` */
export async function requireMovable(session: GroupSession, move: Move): Promise<void> {
  const { obstacle } = await waitFor(session, (survey) => obstaclesToMove(survey, move))
  if (obstacle === undefined) return
  const message = `The group cannot move: ${obstacle.says}. Nothing was changed. Start the node, or add --force.`
  throw new RefusedError('ERR_GROUP_ORDER', message)
}

export interface Settling {
  /** A new node. It gets the places of nodes that have left, and must have the whole root log too. */
  readonly joined?: string | undefined
  /** A retired node that must not stay in any group. */
  readonly leaving?: string | undefined
  /** Default: all groups. */
  readonly group?: string | undefined
}

const isGone = ({ nodes }: Survey, peerId: string, { leaving }: Settling): boolean =>
  !nodes.has(peerId) || peerId === leaving

/** The moves that give a group its members again, the best first. The root log may refuse one for its zones. */
function repairsOf(survey: Survey, { group, members }: SurveyedGroup, settling: Settling): Move[] {
  const { nodes, groups, membersMin } = survey
  const goes = members.find((member) => isGone(survey, member, settling))
  if (goes === undefined && members.length >= membersMin) return []
  const rank = (peerId: string): number => {
    if (goes !== undefined && isEarlier(fromHex(goes), fromHex(peerId))) return -2
    return peerId === settling.joined ? -1 : groups.filter((each) => each.members.includes(peerId)).length
  }
  const free = [...nodes].flatMap(([peerId, { isActive }]) =>
    isActive && answers(survey, peerId) && !members.includes(peerId) ? [peerId] : [],
  )
  const moves = free.sort((a, b) => rank(a) - rank(b)).map((comes): Move => ({ group, comes, goes }))
  return goes !== undefined && members.length > membersMin ? [...moves, { group, goes }] : moves
}

/**
 * Gives each group its members, and waits until all members that run have its state and history.
 * @returns warnings about what this change cannot repair, such as other nodes that are down.
 * @throws CipherlogError `ERR_TIMEOUT` that names the obstacle.
 */
export async function settleGroups(session: GroupSession, settling: Settling = {}): Promise<string[]> {
  const { survey, obstacle } = await waitFor(session, (found) => settleStep(session.admin, found, settling))
  if (obstacle === undefined) return warningsOf(survey)
  const message = `The change is not finished: ${obstacle.says}. Do not stop or replace another node. Check \`cipherlog status\`, and repeat this command; --force ends it without waiting.`
  throw new CipherlogError('ERR_TIMEOUT', message)
}

/** Orders the moves that are due. @returns what is left to wait for. */
export async function settleStep(
  admin: Pick<ClusterAdmin, 'moveGroup'>,
  survey: Survey,
  settling: Settling,
): Promise<Obstacle[]> {
  const { joined, group: only } = settling
  const obstacles: Obstacle[] = []
  if (joined !== undefined && !answers(survey, joined))
    return [{ kind: 'node', says: `node ${joined} does not answer` }]
  if (joined !== undefined && survey.nodes.get(joined)!.trailFrom > 0) {
    obstacles.push({ kind: 'history', says: `node ${joined} lacks the history of the root log` })
  }
  if (joined !== undefined) obstacles.push(...openOn(survey, joined))
  let orders = 0
  for (const entry of survey.groups.filter(({ group }) => only === undefined || group === only)) {
    const { group, members, hasOrder } = entry
    const running = members.filter((member) => answers(survey, member))
    if (!isMajority(running, members)) {
      // The node that leaves was not needed for it, as the check before has shown.
      if (settling.leaving !== undefined && !members.includes(settling.leaving)) continue
      obstacles.push({ kind: 'node', says: `group ${group} has no majority; start its nodes, or restore it` })
      continue
    }
    const repairs = repairsOf(survey, entry, settling)
    if (hasOrder && entry.comes !== undefined && entry.comes === settling.leaving) obstacles.push(busy(group))
    if (repairs.length > 0) {
      const isWaiting = orders++ >= ordersMax || hasOrder
      obstacles.push(isWaiting ? busy(group) : await order(admin, repairs))
      continue
    }
    const lacks = running.flatMap((member) => lackOf(survey, group, member) ?? [])
    obstacles.push(...lacks.map((says) => ({ kind: 'history' as const, says })))
    const gone = members.find((member) => isGone(survey, member, settling))
    if (gone !== undefined) obstacles.push({ kind: 'node', says: `no node can replace ${gone} in group ${group}` })
  }
  return obstacles
}

/** Gives the first order that the root log accepts. */
async function order(admin: Pick<ClusterAdmin, 'moveGroup'>, moves: readonly Move[]): Promise<Obstacle> {
  let refusal = ''
  for (const { group, comes, goes } of moves) {
    try {
      await admin.moveGroup(fromHex(group), {
        ...(comes === undefined ? {} : { comes: fromHex(comes) }),
        ...(goes === undefined ? {} : { goes: fromHex(goes) }),
      })
      return busy(group)
    } catch (error) {
      // Automatic placement may have been faster, which the next survey shows.
      if (errorCode(error) !== 'ERR_GROUP_ORDER') throw error
      refusal = (error as Error).message.replace(/;.*/s, '')
    }
  }
  return { kind: 'node', says: `group ${moves[0]!.group} cannot move (${refusal})` }
}

const busy = (group: string): Obstacle => ({ kind: 'order', says: `group ${group} is still moving or splitting` })

/** The values change only while a new member gets closer. */
async function progressOfMoves(admin: ClusterAdmin, { view }: Cipherlog): Promise<unknown[]> {
  const progress = []
  for (const { group, members, order } of await view.logs.servingGroups()) {
    if (order?.member === undefined) continue
    const { leader } = await admin.moveReports(group, members.members)
    if (leader !== undefined && leader.totalBytes > 0)
      progress.push([order.number, leader.copiedBytes, leader.lackingEntries])
  }
  return progress
}

/** Surveys the cluster until there is no obstacle, or until nothing has improved for too long. */
async function waitFor(
  { log, admin, progress }: GroupSession,
  obstaclesOf: (survey: Survey) => Obstacle[] | Promise<Obstacle[]>,
): Promise<{ readonly survey: Survey; readonly obstacle?: Obstacle }> {
  // A picture that returns is no progress: a group may decline the same move again and again.
  const seen = new Set<string>()
  let changedAt = performance.now()
  let most = 0
  let moves = { at: changedAt, progress: [] as unknown[] }
  for (;;) {
    const survey = await surveyGroups(log, admin)
    const obstacles = await obstaclesOf(survey)
    if (obstacles.length === 0) return { survey }
    const fetching = [...survey.nodes.values()].map(({ held, trailFrom }) => [
      held?.leavesLacking,
      held?.leavesOpen,
      trailFrom,
    ])
    if (performance.now() > moves.at + movesMs)
      moves = { progress: await progressOfMoves(admin, log), at: performance.now() }
    const picture = JSON.stringify([obstacles, fetching, moves.progress])
    if (!seen.has(picture)) changedAt = performance.now()
    seen.add(picture)
    const obstacle = obstacles.reduce((a, b) => (stallMsMax[b.kind] > stallMsMax[a.kind] ? b : a))
    if (performance.now() > changedAt + stallMsMax[obstacle.kind]) return { survey, obstacle }
    most = Math.max(most, obstacles.length)
    progress('trail', most - obstacles.length, most)
    await sleep(pollMs)
  }
}
