/** Splits groups that have become too large, and merges neighbours that have long been cold. */
import { textOf, type Draft, type DraftGroup } from './draft.ts'
import { gibibytes } from './room.ts'

/** A member without room for new states and their first snapshots. Those of the ended groups stay for a while. */
const crampedMember = ({ members }: DraftGroup, stateBytes: number): string | undefined =>
  members.find(({ view }) => view.freeBytes > 0 && view.freeBytes < 2 * stateBytes)?.view.id

export function splitLarge(draft: Draft): void {
  const { stateBytesMax } = draft.settings
  for (const group of draft.groups.filter(({ view }) => view.stateBytes > stateBytesMax)) {
    const why = `it holds ${gibibytes(group.view.stateBytes)}, and the limit is ${gibibytes(stateBytesMax)}`
    split(draft, group, why)
  }
}

/** @returns whether the group is split. If not, the reason is added to the draft. */
export function split(draft: Draft, group: DraftGroup, why: string): boolean {
  const { view, order, members } = group
  const about = { group: view.id }
  const silent = members.find(({ alive }) => !alive)
  const cramped = crampedMember(group, view.stateBytes)
  if (order !== undefined) draft.not('split', 'orderOpen', about, `It is asked to ${textOf(order)}. Besides, ${why}.`)
  else if (view.splitAt === undefined) {
    draft.not(
      'split',
      'noSplitPoint',
      about,
      `It cannot be divided, though ${why}. One partition stays together, and so does an indexed namespace below the size limit.`,
    )
  } else if (silent !== undefined) {
    draft.not('split', 'away', about, `${silent.view.id} is silent, and both halves would miss a member. But ${why}.`)
  } else if (cramped !== undefined) {
    draft.not('split', 'noRoom', about, `The disk of ${cramped} has no room for both halves. But ${why}.`)
  } else {
    return draft.order(group, { kind: 'split', group: view.id, at: view.splitAt }, { goal: 'split', why })
  }
  return false
}

export function mergeCold(draft: Draft): void {
  const { settings, groups, usable, view } = draft
  const isCold = (group: DraftGroup): boolean => {
    const { coldSinceMs } = view.memory?.groups[group.view.id] ?? {}
    const isNow = group.view.leaderLoad < settings.coldLoad
    return isNow && coldSinceMs !== undefined && view.nowMs - coldSinceMs >= settings.coldMs
  }
  let count = groups.length
  const countMin = settings.groupsPerNodeMin * usable.length
  const cold = count > countMin ? groups.filter(isCold) : []
  const rightOf = new Map(cold.map((group) => [group.view.from, group]))
  for (const left of cold.sort((a, b) => (a.view.from < b.view.from ? -1 : 1))) {
    if (count <= countMin) return
    const right = left.view.to === undefined ? undefined : rightOf.get(left.view.to)
    if (right === undefined) continue
    // The limit is half of the size at which a group is split, so that the merged group is not split again soon.
    if (left.view.stateBytes + right.view.stateBytes > settings.stateBytesMax / 2) continue
    const about = { group: left.view.id }
    const [id, other] = [left.view.id, right.view.id]
    const busy = left.order ?? right.order
    if (busy !== undefined) {
      // A group may belong to two cold pairs. If it is already being merged, this pair waits and no reason is reported.
      if (busy.kind !== 'merge') draft.not('merge', 'orderOpen', about, `${busy.group} is asked to ${textOf(busy)}.`)
    } else if (
      left.members.length !== right.members.length ||
      !left.members.every((one) => right.members.includes(one))
    ) {
      draft.not('merge', 'otherMembers', about, `It and its neighbour ${other} are cold, but have different members.`)
    } else if (left.members.some(({ alive }) => !alive)) {
      draft.not('merge', 'away', about, `It and its neighbour ${other} are cold, but a member is silent.`)
    } else if (crampedMember(left, left.view.stateBytes + right.view.stateBytes) !== undefined) {
      draft.not('merge', 'noRoom', about, `It and its neighbour ${other} are cold, but a member's disk is too full.`)
    } else {
      const why = `both have hardly had any load for ${Math.round(settings.coldMs / 3_600_000)} h`
      if (!draft.order(left, { kind: 'merge', group: id, with: other }, { goal: 'merge', why })) return
      right.order = left.order
      count--
    }
  }
}
