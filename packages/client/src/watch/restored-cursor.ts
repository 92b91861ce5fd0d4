/** Tells a reader where to continue when a restore has removed its position in one or more groups. */
import { predecessorsOf, type Lineage } from '../verify/lineage.ts'
import { type Logs } from '../verify/logs.ts'
import { joinPositions } from './cursor.ts'
import {
  backupPointBefore,
  backupPointOf,
  generationsOf,
  lineageOf,
  parsePosition,
  restored,
  type BackupPoint,
} from '../verify/positions.ts'

/**
 * @param lineages - the lineages of the serving logs. They must be those of all logs if a position is in none of the
 *   reader's own.
 * @param positions - how far the reader is in each group.
 * @throws PolicyError `ERR_POLICY_RESTORED` if a position is lost. Its `goOnAfter` keeps the other positions, because a group
 *   that it did not name would be read from its beginning.
 */
export function requireKept(logs: Logs, lineages: readonly Lineage[], positions: readonly string[]): void {
  const points = positions.map((position): readonly BackupPoint[] => {
    const lineage = lineageOf(lineages, position)
    if (lineage !== undefined) return [backupPointBefore(lineage, position) ?? []].flat()
    const isOfCluster = logs.generationOf(parsePosition(position).origin) !== undefined
    return isOfCluster ? backupPointsOfLostGroups(logs, lineages, positions) : []
  })
  const lost = points.findIndex(({ length }) => length > 0)
  if (lost === -1) return
  const kept = positions.flatMap((position, i) =>
    points[i]!.length === 0 ? [position] : points[i]!.map(({ goOnAfter }) => goOnAfter),
  )
  const goOnAfter = joinPositions([...new Set(kept)].map((position) => ({ position })))
  throw restored(positions[lost]!, { ...points[lost]![0]!, goOnAfter })
}

/**
 * The reader was in a group that began after the backup, so nothing records that group's predecessors. They are among
 * the logs of the backup in which the reader has no position, and the reader has read them to their ends. If there were
 * several restores, the first one is used: entries may then be repeated, but none is skipped.
 */
function backupPointsOfLostGroups(
  logs: Logs,
  lineages: readonly Lineage[],
  positions: readonly string[],
): BackupPoint[] {
  const restoredAt = logs.root.view.lineage.groupStarts[0]?.start.startedAt
  if (restoredAt === undefined) return []
  return lineages.flatMap((lineage) =>
    generationsOf(lineage).flatMap((generation) => {
      if (lineage.endOf(generation)?.start.startedAt !== restoredAt) return []
      const line = originsUpTo(lineage, generation)
      return positions.some((position) => line.has(parsePosition(position).origin))
        ? []
        : [backupPointOf(lineage, generation)!]
    }),
  )
}

/** The origins of a log and of all logs that it succeeds. */
function originsUpTo(lineage: Lineage, generation: number): Set<string> {
  const generations = new Set([generation])
  // A set's iterator also visits what is added meanwhile.
  for (const each of generations) for (const before of predecessorsOf(lineage, each)) generations.add(before)
  return new Set([...generations].map((each) => lineage.originOf(each)))
}
