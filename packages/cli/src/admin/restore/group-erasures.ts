/**
 * Finds the erasures that a lost group has applied after a copy of it was made. Its own log is often gone, but the
 * erasure of a subject goes to every group, so the other logs know it too.
 *
 * Invariant: an erasure that the copy has is not repeated, because its subject may have been written again.
 */
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { equalBytes, toHex } from '@cipherlog/core'
import { group0 } from '@cipherlog/format'
import { changesIn, changesInLogs, changesInSource, dataDirectoriesIn, type EndOf } from './changes-since.ts'
import { joinChanges, type Erasure } from './erasure-list.ts'
import { changesInNamed } from './lost-changes.ts'
import type { Sources } from './opened-sources.ts'
import { findUnpublishedErasure } from './unpublished-erasures.ts'

/** Groups erase a subject one after the other. This is the longest time between them that is recognised. */
const spreadMsMax = 600_000

/** The copy from which a group is restored. */
export interface GroupCopy {
  /** The end of the lost group's log in the copy. */
  readonly origin: string
  readonly treeSize: number
  readonly logTime: number
  /** Folders of the trails of the lost group and its predecessors. */
  readonly trails: readonly string[]
  /** Where a backup ends the other logs. A node's copy has no such ends, so log time decides. */
  readonly endOf: EndOf | undefined
}

export interface GroupErasures {
  /** The known erasures that the copy lacks. */
  readonly erasures: readonly Erasure[]
  /** They name the write-ahead logs that have a further erasure, which cannot be repeated, or that cannot be read. */
  readonly warnings: readonly string[]
}

/**
 * @param local - the cluster directory, which need not exist, and the data of the node that gets the group.
 * @throws UsageError if a source that the user has named cannot be read.
 */
export async function erasuresOfGroup(
  local: { readonly directory: string; readonly dataDir: string },
  sources: Sources,
  copy: GroupCopy,
): Promise<GroupErasures> {
  const from: EndOf = (origin) => (isRoot(origin) || copy.endOf?.(origin) === Infinity ? Infinity : 0)
  const found = [
    await changesInLogs(local.directory, local.dataDir, from),
    ...(await changesInNamed(sources.erasures, from, copy.origin)),
  ]
  const newer = await Promise.all(sources.newerBackups.map((backup) => changesInSource(backup, from)))
  const own = await Promise.all(copy.trails.map((trail) => changesIn(trail, () => 0)))
  const erasuresOf = (all: typeof own) => joinChanges(all.filter((each) => each !== undefined)).erasures
  const ends = [...found, ...newer].flatMap((each) => each?.ends ?? []).filter(({ origin }) => origin === copy.origin)
  const nodes = [local.dataDir, ...(await dataDirectoriesIn(join(local.directory, 'nodes'))), ...sources.erasures]
  const warnings: string[] = []
  const crashed = await findUnpublishedErasure(nodes, [copy, ...ends], tmpdir(), (message) => warnings.push(message))
  if (crashed !== undefined)
    warnings.push(
      `The write-ahead log in ${crashed} has an erasure that no trail has yet, so its data may return. Repeat the last erasures afterwards, or restore the whole cluster from its nodes with \`cipherlog restore\`.`,
    )
  return { erasures: erasedAfter(copy, erasuresOf([...found, ...newer]), erasuresOf(own)), warnings }
}

/** The root log lists only what the restores of other groups have repeated. */
const isRoot = (origin: string): boolean => origin.split('/').at(-2) === toHex(group0)

/** @param own - the erasures that the copy has. */
export function erasedAfter(
  copy: Omit<GroupCopy, 'trails'>,
  found: readonly Erasure[],
  own: readonly Erasure[],
): Erasure[] {
  return found.filter(({ subject, position, logTime }) => {
    if (position === undefined) return true
    if (position.origin === copy.origin) return position.leaf >= copy.treeSize
    // The names and partitions of another log are in another range.
    if (subject === undefined) return false
    const isLater = copy.endOf ? position.leaf >= copy.endOf(position.origin) : (logTime ?? 0) > copy.logTime
    if (isLater || logTime === undefined || logTime < copy.logTime - spreadMsMax) return isLater
    // The copy may have ended before the erasure reached its group.
    return !own.some(
      (each) => each.subject && equalBytes(each.subject, subject) && each.logTime! >= logTime - spreadMsMax,
    )
  })
}
