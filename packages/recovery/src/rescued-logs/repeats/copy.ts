/** Describes the logs that a restore continues, as far as they decide which erasures it repeats. */
import { decode, emptyBytes, equalBytes, toHex } from '@cipherlog/core'
import { successorStart, type GroupEntry, type ListedErasures, type SuccessorStart } from '@cipherlog/format'
import {
  decodeKeyEvent,
  originOfGroup,
  tailOf,
  type KeyRange,
  type PolicyView,
  type Registry,
} from '@cipherlog/registry'
import { erasuresInList, type Erasure } from './erasure.ts'

export interface CopiedLog {
  readonly origin: string
  readonly range: KeyRange
  /** The logs whose data it has inherited, by origin. Groups name no root log, because root logs precede all of them. */
  readonly predecessors: readonly string[]
  /**
   * The copy has the commands below this leaf. It is infinite if the log has handed its data over, and undefined if the copy
   * is that of a node, which says nothing about the end of this log.
   */
  readonly held: number | undefined
  /** The log time at `held`, in milliseconds. Every serving log has one. */
  readonly logTime?: number | undefined
  /** The time of the restore that has begun this log, or the root log that has handed its data over to it. */
  readonly restoredAt?: number | undefined
}

export interface Copy {
  /** The root logs of all generations, and the groups. */
  readonly logs: readonly CopiedLog[]
  /** The origins of the logs whose data the restore continues. */
  readonly serving: readonly string[]
  /** Erasures that the copy has. Evidence from below `held` adds to them. */
  readonly erasures: readonly Erasure[]
  /** The copy is the running cluster itself, whose serving logs have lost nothing since they began. */
  readonly isRunning?: boolean
}

export type CopiedGroup = Pick<GroupEntry, 'group' | 'generation' | 'from' | 'to' | 'successors' | 'recorded'>

export const wholeRange: KeyRange = { from: emptyBytes }

/**
 * @param root - the root log of the copy.
 * @param options.ends - where the copy ends the root log and the groups that have not ended, by origin.
 * @param options.groups - default: those in the directory of the root log.
 * @param options.events - the signed key events after the genesis, which a client's registry does not keep.
 */
export function describeCopy(
  {
    registry,
    directory,
  }: { readonly registry: Registry; readonly directory?: { readonly entries: readonly GroupEntry[] } | undefined },
  policy: Pick<PolicyView, 'groupStarts' | 'originOf'>,
  options: {
    readonly ends: ReadonlyMap<string, Pick<CopiedLog, 'held' | 'logTime'>>
    readonly serving: readonly string[]
    readonly groups?: readonly CopiedGroup[] | undefined
    readonly events?: readonly Uint8Array[]
  },
): Copy {
  const { ends, serving, groups = directory?.entries.slice(1) ?? [] } = options
  const starts = policy.groupStarts.map(({ start }) => start)
  const startedAtOf = (generation: number | undefined) =>
    starts.find((start) => start.generation === generation)?.startedAt
  /** By origin: where a restore has ended the log, and when. */
  const abandoned = new Map<string, { readonly held: number; readonly time: number }>()
  const abandon = (origin: string, size: number, time: number) =>
    abandoned.set(origin, { held: tailOf(policy, origin)?.held ?? size, time })
  const lists: [origin: string, time: number, ListedErasures | undefined][] = []
  const byId = new Map(groups.map((entry) => [toHex(entry.group), entry]))
  for (const { oldOrigin, end, generation, startedAt, erasures, groups: ended = [] } of starts) {
    abandon(oldOrigin, end.treeSize, startedAt)
    for (const each of ended) {
      const entry = byId.get(toHex(each.group))
      if (entry !== undefined) abandon(originOfGroup(registry, entry), each.end.treeSize, startedAt)
    }
    lists.push([policy.originOf(generation), startedAt, erasures])
  }
  const restoredGroups = restoredGroupsOf(
    options.events ?? Array.from({ length: registry.head.number }, (_, at) => registry.event(at + 1)!.signed),
  )
  const predecessors = new Map(groups.map(({ group }) => [toHex(group), new Array<string>()]))
  for (const entry of groups) {
    const { successors = [], recorded } = entry
    const origin = originOfGroup(registry, entry)
    for (const id of successors) predecessors.get(toHex(id))?.push(origin)
    const restored = successors[0] && restoredGroups.get(toHex(successors[0]))
    if (restored === undefined) continue
    const { start, listed } = restored
    abandon(origin, recorded!.treeSize, start.startedAt)
    for (const list of listed) lists.push([originOfGroup(registry, start), start.startedAt, list])
  }
  const endOf = (origin: string, hasEnded: boolean) =>
    hasEnded ? { held: abandoned.get(origin)?.held ?? Infinity } : (ends.get(origin) ?? { held: 0 })
  const roots = [0, ...starts.map(({ generation }) => generation)].map((generation, i): CopiedLog => {
    const origin = policy.originOf(generation)
    const before = i === 0 ? [] : [starts[i - 1]!.oldOrigin]
    const restoredAt = startedAtOf(generation)
    return { origin, range: wholeRange, predecessors: before, restoredAt, ...endOf(origin, i < starts.length) }
  })
  const others = groups.map((entry): CopiedLog => {
    const { group, from, to, successors } = entry
    const [origin, before] = [originOfGroup(registry, entry), predecessors.get(toHex(group))!]
    const restoredAt =
      before.length === 0 ? startedAtOf(directory?.entries[0]!.generation) : abandoned.get(before[0]!)?.time
    const end = endOf(origin, successors !== undefined && !serving.includes(origin))
    return { origin, range: { from, to }, predecessors: before, restoredAt, ...end }
  })
  const erasures = lists.flatMap(([origin, logTime, list]) =>
    (list === undefined ? [] : erasuresInList(list)).map((each) => ({
      ...each,
      position: { origin, leaf: 0 },
      logTime,
    })),
  )
  return { logs: [...roots, ...others], serving, erasures }
}

/** The first leaves of the groups that key events have restored, and their listed erasures, by their ids in hex. */
function restoredGroupsOf(events: readonly Uint8Array[]) {
  const restored = new Map<string, { start: SuccessorStart; listed: (ListedErasures | undefined)[] }>()
  const lists: { readonly group: Uint8Array; readonly erasures: ListedErasures }[] = []
  for (const signed of events) {
    const { operation } = decodeKeyEvent(signed).event
    if (operation.type === 'listErasures') lists.push(operation)
    if (operation.type !== 'restoreGroup') continue
    const start = decode(successorStart, operation.start)
    const earlier = lists.flatMap(({ group, erasures }) => (equalBytes(group, start.group) ? erasures : []))
    restored.set(toHex(start.group), { start, listed: [...earlier, operation.erasures] })
  }
  return restored
}
