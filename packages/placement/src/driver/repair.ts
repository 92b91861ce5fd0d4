/**
 * Repairs groups: replaces members on lost and retired nodes, and adds members to reach the minimum of members and zones.
 */
import { textOf, type Draft, type DraftGroup, type DraftNode } from './draft.ts'
import { findRoom, shareOf, zonesOf, least } from './room.ts'
import type { Move, Goal } from './view.ts'

export function repair(draft: Draft): void {
  const all = draft.groups.map((group) => {
    const alive = group.members.filter(({ alive }) => alive).length
    return { group, spare: alive - group.members.length / 2 }
  })
  // Groups that can lose the fewest nodes come first.
  for (const { group, spare } of all.sort((a, b) => a.spare - b.spare)) repairGroup(draft, group, spare > 0)
}

function repairGroup(draft: Draft, group: DraftGroup, hasQuorum: boolean): void {
  const { view, members, leader, order } = group
  const { membersMin, zonesMin } = draft.settings
  const about = { group: view.id }
  // Lost members are replaced first, because a retired one still votes. The leader is replaced last.
  const goes = least(
    members.filter(({ leaves }) => leaves !== undefined),
    (member) => (member.alive ? 1 : 0) + (member === leader ? 0.5 : 0),
  )
  const goal: Goal | undefined =
    goes !== undefined
      ? 'replace'
      : members.length < membersMin
        ? 'add'
        : zonesOf(members) < zonesMin
          ? 'zones'
          : undefined
  if (goal === undefined) {
    const silent = members.find(({ alive }) => !alive)
    if (silent !== undefined) draft.not('replace', 'away', about, awayText(draft, silent))
    return
  }
  if (order !== undefined) return draft.not(goal, 'orderOpen', about, `It is asked to ${textOf(order)}.`)
  if (!hasQuorum) {
    return draft.not(goal, 'noQuorum', about, 'Most of its members are gone. Restore it with restoreGroup.')
  }
  const leaves = goes ?? (goal === 'zones' ? doubled(group) : undefined)
  const staying = members.filter((member) => member !== leaves)
  const comes = findRoom(draft, group, staying, goal === 'zones')
  const why =
    goes !== undefined
      ? `${goes.view.id} is ${goes.leaves}`
      : goal === 'add'
        ? `it has ${members.length} of ${membersMin} members`
        : `it is in ${zonesOf(members)} of ${zonesMin} zones`
  const move = (change: Omit<Move, 'kind' | 'group'>): boolean =>
    draft.order(group, { kind: 'move', group: view.id, ...change }, { goal, why }, true)
  const gone = leaves === undefined ? {} : { goes: leaves.view.id }
  if (!('obstacle' in comes)) move({ comes: comes.view.id, ...gone })
  // A retired node is drained even if no other node can replace it.
  else if (goes?.leaves === 'retired' && staying.length >= membersMin && zonesOf(staying) >= zonesMin) move(gone)
  else draft.not(goal, comes.obstacle, about, `It should get a member, because ${why}. ${comes.says}`)
}

/** The busiest follower among the members that share a zone. */
function doubled({ members, leader }: DraftGroup): DraftNode | undefined {
  const shared = members.filter((one) => members.some((other) => other !== one && other.view.zone === one.view.zone))
  return least(shared, (member) => (member === leader ? 0 : -1 - shareOf(member)))
}

function awayText({ view, settings }: Draft, { view: node }: DraftNode): string {
  const [silent, lost] = [view.nowMs - node.seenMs, settings.lostMs].map((ms) => `${Math.round(ms / 1000)} s`)
  return `${node.id} has been silent for ${silent}. It is replaced after ${lost}.`
}
