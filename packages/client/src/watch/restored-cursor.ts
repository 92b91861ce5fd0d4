/** Tells a reader where to continue when a restore has removed its position in one or more groups. */
import { PolicyError } from '@cipherlog/core'
import { parsePosition } from '@cipherlog/format'
import type { Lineage } from '../trust/lineage.ts'
import type { Logs } from '../trust/logs.ts'
import { joinPositions } from './cursor.ts'
import { backupPointBefore, backupPointOf, lineageOf, restored, type BackupPoint } from '../trust/positions.ts'

/** Its `details.goOnAfter` is a whole cursor that this client has computed. A replica can send the same code, but not this class. */
export class LostCursorError extends PolicyError {}

/**
 * @param lineages - the lineages of the serving logs. They must be those of all logs if a position is in none of the
 *   reader's own.
 * @param positions - how far the reader is in each group.
 * @throws PolicyError `ERR_POLICY_RESTORED` if a position is lost. Its `goOnAfter` keeps the other positions, because a group
 *   that it did not name would be read from its beginning.
 */
export async function requireKept(
  logs: Logs,
  lineages: readonly Lineage[],
  positions: readonly string[],
): Promise<void> {
  const pointsOf = async (position: string): Promise<readonly BackupPoint[]> => {
    const lineage = lineageOf(lineages, position)
    if (lineage !== undefined) return [(await backupPointBefore(lineage, position)) ?? []].flat()
    const isOfCluster = logs.generationOf(parsePosition(position).origin) !== undefined
    return isOfCluster ? backupPointsOfLostGroups(logs, lineages, positions) : []
  }
  const points = await Promise.all(positions.map(pointsOf))
  const lost = points.findIndex(({ length }) => length > 0)
  if (lost === -1) return
  const kept = positions.flatMap((position, i) =>
    points[i]!.length === 0 ? [position] : points[i]!.map(({ goOnAfter }) => goOnAfter),
  )
  const goOnAfter = joinPositions([...new Set(kept)].map((position) => ({ position })))
  const { code, message, details } = restored(positions[lost]!, { ...points[lost]![0]!, goOnAfter })
  throw new LostCursorError(code, message, { details })
}

/**
 * The reader was in a group that began after the backup, so nothing records that group's predecessors. They are among
 * the logs of the backup in which the reader has no position, and the reader has read them to their ends. If there were
 * several restores, the first one is used: entries may then be repeated, but none is skipped.
 */
async function backupPointsOfLostGroups(
  logs: Logs,
  lineages: readonly Lineage[],
  positions: readonly string[],
): Promise<BackupPoint[]> {
  const restoredAt = (await logs.root.view.lineage.endOf(0))?.successor.startedAt
  if (restoredAt === undefined) return []
  const points: BackupPoint[] = []
  for (const lineage of lineages) {
    for (const generation of lineage.generations) {
      if ((await lineage.endOf(generation))?.successor.startedAt !== restoredAt) continue
      const line = originsUpTo(lineage, generation)
      if (positions.some((position) => line.has(parsePosition(position).origin))) continue
      points.push((await backupPointOf(lineage, generation))!)
    }
  }
  return points
}

/** The origins of a log and of all logs that it succeeds. */
export function originsUpTo(lineage: Lineage, generation: number): Set<string> {
  const generations = new Set([generation])
  // A set's iterator also visits what is added meanwhile.
  for (const each of generations) for (const before of lineage.before(each)) generations.add(before)
  return new Set([...generations].map((each) => lineage.originOf(each)))
}
