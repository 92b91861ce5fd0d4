/**
 * A cursor records how far a reader is in each group. It is one position, or several separated by commas.
 *
 * A position also implies that the reader has read all predecessors of its log. A group without a position has not been
 * read since it began.
 */
import { parsePosition } from '@cipherlog/format'
import type { LogContext } from './log-entry.ts'
import type { LogRange } from './log-range.ts'

const separator = ','

export function joinPositions(logs: readonly { readonly position: string }[]): string {
  return logs.map(({ position }) => position).join(separator)
}

/** The positions in a cursor. */
export const positionsOf = (cursor: string): readonly string[] => cursor.split(separator)

/**
 * Looks up the logs that a range names, because a cursor may come from a client that knew more groups.
 * @throws RangeError if a part of a cursor is not a position.
 */
export async function learnLogs({ view }: LogContext, { after, until }: LogRange): Promise<void> {
  for (const cursor of [after, until]) {
    if (typeof cursor !== 'string') continue
    const origins = positionsOf(cursor).map((position) => parsePosition(position).origin)
    for (const origin of origins) await view.logs.lookUp(origin)
  }
}
