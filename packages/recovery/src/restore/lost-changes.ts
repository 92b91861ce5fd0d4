/** Collects what a restore of a cluster must repeat, from the old nodes and the given sources, and says what stays unknown. */
import { planRepeats, targetOf, type Copy, type Erasure, type Repeat } from '../rescued-logs/index.ts'
import { UsageError } from '@cipherlog/common/exit-codes'
import { splitOrigin } from '@cipherlog/format'
import type { Ledger } from '@cipherlog/machine'
import { erasuresSince } from '@cipherlog/registry'
import { changesInSource, changesOnNodes, findUnverified, type EndOf } from './changes-since.ts'
import { readFormerChanges } from './delete-former.ts'
import { checkGroups, joinChanges, type Changes, type SearchedLog } from './erasure-list.ts'
import { readRepeated } from './repeated-erasures.ts'

/** A generation or a group begins with these, before anybody has written to it. */
const leavesOfStart = 2

export interface SearchOptions {
  /** Exported lists, and folders of newer backups or nodes, that know later erasures and revocations. */
  readonly erasures?: readonly string[]
  /** Further such folders. One that cannot be read counts for nothing. */
  readonly newerBackups?: readonly string[]
  /** The folders that are restored. */
  readonly sources?: readonly { readonly folder: string }[]
}

export interface LostChanges extends Omit<Changes, 'erasures'> {
  readonly repeats: readonly Repeat[]
  readonly doubts: readonly Erasure[]
  /** The newest generation of the root log that any source has. */
  readonly generation: number
  /** The kinds of changes that may be undone if they came after `searchedUntil`. */
  readonly mayHaveReturned: readonly ('revocations' | 'erasures')[]
  /** The position of the first later leaf of each log that no copy has intact. */
  readonly unverified: readonly string[]
  /** The log time at which the backup ends, or the newest source. */
  readonly searchedUntil: number
  /** The number of leaves that the nodes of the cluster directory have beyond the restored logs. */
  readonly laterLeavesHere: number
  /** The searched logs whose later leaves this restore leaves out, rather than an earlier one. */
  readonly cut: readonly SearchedLog[]
}

/**
 * Searches the sources that the user has named.
 * @param origin - that of any log of the cluster.
 * @throws UsageError if one cannot be read, or is of another cluster.
 */
export async function changesInNamed(sources: readonly string[], endOf: EndOf, origin: string): Promise<Changes[]> {
  const found: Changes[] = []
  for (const source of sources) {
    const changes = await changesInSource(source, endOf)
    if (changes === undefined) {
      throw new UsageError(`${source} is neither a list of erasures nor the folder of a backup or a node.`)
    }
    if (
      changes.ends.length > 0 &&
      !changes.ends.some((end) => splitOrigin(end.origin).prefix === splitOrigin(origin).prefix)
    ) {
      throw new UsageError(`${source} is of another cluster; give --erasures a list, backup or node of this one.`)
    }
    found.push(changes)
  }
  return found
}

/** @param leftOut - the erasures that a rescue has found in its sources. */
export async function lostChanges(
  directory: string,
  copy: Copy,
  { registry, logTime, origin }: Ledger,
  { erasures: named = [], newerBackups = [], sources = [] }: SearchOptions,
  leftOut: readonly Erasure[] = [],
): Promise<LostChanges> {
  const held = new Map(copy.logs.map((log) => [log.origin, log.held]))
  const found = await changesInNamed(named, (log) => held.get(log) ?? 0, origin)
  // A damaged checkpoint can name another cluster, and its trail is then not searched.
  const endOfOwn: EndOf = (log) =>
    splitOrigin(log).prefix === splitOrigin(origin).prefix ? (held.get(log) ?? 0) : Infinity
  // An earlier restore has searched the local nodes for what was lost at the ends that it gave the logs.
  const isOpen = (log: string): boolean => !held.has(log) || log === origin || copy.serving.includes(log)
  const endOf: EndOf = (log) => (isOpen(log) ? endOfOwn(log) : Infinity)
  for (const backup of newerBackups) {
    const changes = await changesInSource(backup, endOfOwn)
    if (changes !== undefined) found.push(changes)
  }
  found.push(...(await readFormerChanges(directory, registry.generation)))
  const local = await changesOnNodes(directory, endOf, registry)
  const { erasures, events, ends } = joinChanges([...found, local].map((each) => checkGroups(each).changes))
  const { prefix, group } = splitOrigin(origin)
  const unverified = findUnverified({ ends })
  const isRoot = (log: string): boolean => log.startsWith(`${prefix}/${group}/`)
  const hasAllEvents = local.hasAllEvents && !unverified.some((each) => isRoot(each.origin))
  const hasAllErasures = local.hasAllErasures && unverified.length === 0
  const roots = ends.filter((end) => isRoot(end.origin))
  // A later generation says nothing about the end of the backup's own.
  const times = roots.filter((end) => end.origin === origin).map((end) => end.logTime)
  const canErase = registry.rulesVersion >= erasuresSince
  const planned = canErase
    ? await plan(copy, [...leftOut, ...erasures], await readRepeated(directory, origin), sources)
    : { repeats: [], doubts: [] }
  const later = new Map<string, number>()
  for (const { origin: log, size } of local.ends)
    later.set(log, Math.max(later.get(log) ?? 0, size - (endOf(log) || leavesOfStart)))
  return {
    laterLeavesHere: [...later.values()].reduce((sum, count) => sum + count, 0),
    cut: ends.filter((end) => isOpen(end.origin)),
    ...planned,
    events,
    ends: joinChanges([...found, local]).ends,
    generation: Math.max(registry.generation, ...roots.map((end) => splitOrigin(end.origin).generation)),
    mayHaveReturned: [
      ...(hasAllEvents ? [] : (['revocations'] as const)),
      ...(hasAllErasures && (canErase || erasures.length === 0) ? [] : (['erasures'] as const)),
    ],
    unverified: unverified.map((each) => `${each.origin}#${each.leaf}`),
    searchedUntil: hasAllEvents || unverified.length > 0 ? logTime : Math.max(logTime, ...times),
  }
}

/** The copy's own erasures take a search of all its leaves, so they are read only if they can change the plan. */
async function plan(
  copy: Copy,
  found: readonly Erasure[],
  repeated: Awaited<ReturnType<typeof readRepeated>>,
  sources: NonNullable<SearchOptions['sources']>,
): Promise<ReturnType<typeof planRepeats>> {
  const first = planRepeats(copy, { found, repeated })
  const repetitions = first.repeats
    .map(({ erasure }) => erasure)
    .filter(({ carrier, position }) => carrier !== undefined || position?.leaf === 0)
  const open = new Set([...first.doubts, ...repetitions].map(targetOf))
  if (open.size === 0) return first
  const own: Changes[] = []
  for (const { folder } of sources) own.push(...[await changesInSource(folder, () => 0)].flatMap((each) => each ?? []))
  const alike = joinChanges(own).erasures.filter((each) => open.has(targetOf(each)))
  return planRepeats(copy, { found: [...found, ...alike], repeated })
}
