/**
 * Parses positions, and locates them in the logs of a cluster.
 *
 * Every generation numbers its leaves from 0, so a number alone is ambiguous after a restore. A position also names its
 * log. The proven policy chain then locates it, and no replica has to be trusted.
 */
import type { CommandPosition } from '@cipherlog/api'
import { PolicyError } from '@cipherlog/core'
import { parsePosition } from '@cipherlog/format'
import { isLostLeaf } from '@cipherlog/registry'
import type { Lineage } from './lineage.ts'

export interface Location {
  readonly generation: number
  readonly leaf: number
  readonly command?: number
}

/**
 * Locates a position in a lineage.
 * @throws RangeError if the text is not a position.
 * @throws PolicyError `ERR_POLICY_RESTORED` if a restore removed the position, `ERR_POLICY_ORIGIN` if it is of another
 *   log, `ERR_POLICY_GENERATION` if it is of a later generation than this client knows.
 */
export async function locate(lineage: Lineage, position: string): Promise<Location> {
  const { origin, ...rest } = parsePosition(position)
  const generation = generationOfOrigin(lineage, origin)
  if (generation === undefined) {
    throw new PolicyError('ERR_POLICY_ORIGIN', `${position} is a position of another log, not of ${lineage.origin}.`)
  }
  if (generation > lineage.generation) {
    throw new PolicyError(
      'ERR_POLICY_GENERATION',
      `${position} belongs to a later generation than ${lineage.generation}, which these replicas serve; ask other replicas.`,
      { details: { generation, current: lineage.generation } },
    )
  }
  const point = await backupPointBefore(lineage, position)
  if (point !== undefined) throw restored(position, point)
  return { generation, ...rest }
}

/** The logs that have served one key follow each other, so their generations order them. False without `b`. */
export const precedes = (a: CommandPosition, b: CommandPosition | undefined): boolean =>
  b !== undefined && (a.generation - b.generation || a.leaf - b.leaf || a.command - b.command) < 0

/** The point at which a backup ends in one log. */
export interface BackupPoint {
  /** The last position that was kept. */
  readonly goOnAfter: string
  readonly restoredSize: number
  /** The generation that continues from there. */
  readonly generation: number
}

/** The end of a log of the lineage; undefined if it has not ended. */
export async function backupPointOf(lineage: Lineage, generation: number): Promise<BackupPoint | undefined> {
  const end = await lineage.endOf(generation)
  if (end === undefined) return undefined
  const restoredSize = lineage.tailOf(lineage.originOf(generation))?.held ?? end.treeSize
  return {
    goOnAfter: `${lineage.originOf(generation)}#${restoredSize - 1}`,
    restoredSize,
    generation: end.successor.generation,
  }
}

/** The backup point of the restore that removed a position. Undefined if the position was kept. */
export async function backupPointBefore(lineage: Lineage, position: string): Promise<BackupPoint | undefined> {
  const { origin, leaf, command } = parsePosition(position)
  const tail = lineage.tailOf(origin)
  // A reader of the restored cluster also meets the leaves that the rescue has added, and the end of the log.
  if (tail && (!isLostLeaf(tail, leaf) || (leaf === tail.end.treeSize - 1 && command === undefined))) return undefined
  const generation = generationOfOrigin(lineage, origin)!
  // A generation that is not in the chain was removed as a whole.
  const kept = lineage.generations.findLast((known) => known <= generation)!
  const point = await backupPointOf(lineage, kept)
  return point !== undefined && (kept !== generation || leaf >= point.restoredSize) ? point : undefined
}

export function restored(position: string, point: BackupPoint): PolicyError {
  return new PolicyError(
    'ERR_POLICY_RESTORED',
    `The cluster was restored from a backup that ends before ${position}: the command there is lost, and later leaf numbers now mean other commands. To read everything written since the restore, continue after ${point.goOnAfter}.`,
    { details: { position, ...point } },
  )
}

/** The error for a name whose newest value is missing, or older than one that this client has seen. */
export function lostInRestore(position: string): PolicyError {
  return new PolicyError(
    'ERR_POLICY_RESTORED',
    `A restore has lost the value that this client wrote or read at ${position}, and the name has an older one or none now. Write the value again. To accept the loss, move this client's memory file away.`,
    { details: { position } },
  )
}

/** The first of the lineages that has the log of a position. */
export function lineageOf(lineages: readonly Lineage[], position: string): Lineage | undefined {
  const { origin } = parsePosition(position)
  return lineages.find((lineage) => generationOfOrigin(lineage, origin) !== undefined)
}

/** Undefined if the origin is of another cluster. */
export function generationOfOrigin(lineage: Pick<Lineage, 'originOf'>, origin: string): number | undefined {
  const generation = Number(/\/(0|[1-9][0-9]{0,14})$/.exec(origin)?.[1])
  return Number.isNaN(generation) || lineage.originOf(generation) !== origin ? undefined : generation
}
