/**
 * Collects the erasures that a lost group may have applied after a copy of it was made. Its own log is often gone, but the
 * erasure of a subject goes to every group, so the other logs know it too.
 */
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { isRootLog, type Evidence } from '../../rescued-logs/index.ts'
import type { Backup } from '@cipherlog/server'
import { changesInLogs, changesInSource, changesInTrails, dataDirectoriesIn, type EndOf } from '../changes-since.ts'
import { joinChanges, type SearchedLog } from '../erasure-list.ts'
import { changesInNamed } from '../lost-changes.ts'
import type { Sources } from '../opened-sources.ts'
import { readRepeated } from '../repeated-erasures.ts'
import { findUnpublishedErasure } from '../unpublished-erasures.ts'

/** The copy from which a group is restored. */
export interface GroupCopy extends Pick<Backup, 'trail' | 'groupTrails'> {
  /** The origin of its root log. */
  readonly root: string
  /** The end of the lost group's log in the copy. */
  readonly end: Pick<SearchedLog, 'origin' | 'logTime' | 'logIndex'> & { readonly held: number }
}

export interface GroupErasures extends Evidence {
  /** They name the write-ahead logs that have a further erasure, which cannot be repeated, or that cannot be read. */
  readonly warnings: readonly string[]
  /** The data directory of a source that the user has named, if its write-ahead log has such an erasure. */
  readonly unappliedIn?: string | undefined
  /** The copies of the lost group's log, searched from the end of the restored one. */
  readonly cut: readonly SearchedLog[]
}

/**
 * @param local - the cluster directory, which need not exist, and the data of the node that gets the group, which may also be its source.
 * @throws UsageError if a source that the user has named cannot be read.
 */
export async function erasuresOfGroup(
  local: { readonly directory: string; readonly dataDir: string; readonly isSource: boolean },
  sources: Sources,
  copy: GroupCopy,
): Promise<GroupErasures> {
  // The root log lists only what other restores have repeated, and the copy has all its commands.
  const from: EndOf = (origin) => (isRootLog(origin) ? Infinity : 0)
  const trails = copy.groupTrails.map(({ path }) => path)
  const own = joinChanges(await changesInTrails(copy.trail, trails, from)).erasures
  const inOthers = async (endOf: EndOf) => {
    const newer = await Promise.all(sources.newerBackups.map((backup) => changesInSource(backup, endOf)))
    return joinChanges([
      await changesInLogs(local.directory, local.dataDir, endOf),
      ...(await changesInNamed(sources.erasures, endOf, copy.root)),
      ...newer.flatMap((each) => each ?? []),
    ])
  }
  const others = await inOthers(from)
  const { ends: cut } = await inOthers((origin) => (origin === copy.end.origin ? copy.end.held : Infinity))
  const ends = others.ends.filter(({ origin }) => origin === copy.end.origin)
  const warnings = new Set<string>()
  const search = (nodes: readonly string[]) =>
    findUnpublishedErasure(nodes, [copy.end, ...ends], tmpdir(), (message) => warnings.add(message))
  const unappliedIn = await search([...(local.isSource ? [local.dataDir] : []), ...sources.erasures])
  const crashed =
    unappliedIn ?? (await search([local.dataDir, ...(await dataDirectoriesIn(join(local.directory, 'nodes')))]))
  if (crashed !== undefined)
    warnings.add(
      `The write-ahead log in ${crashed} has an erasure that no trail has yet, so its data may return. Repeat the last erasures afterwards, or restore the whole cluster from its nodes with \`cipherlog restore\`.`,
    )
  const ofGroups = others.erasures.filter(({ position }) => position === undefined || !isRootLog(position.origin))
  const repeated = await readRepeated(local.directory, copy.root)
  return { found: [...own, ...ofGroups], repeated, warnings: [...warnings], unappliedIn, cut }
}
