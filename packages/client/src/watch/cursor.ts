/**
 * A place: how far a reader is in each group. It is the text of one position, or of several with commas between them.
 *
 * A position also says that the reader has read all logs that its own goes on from. Of a group that no position is about,
 * nothing was read since it began.
 */
import { parsePosition } from '../verify/positions.ts'
import { type LogContext } from './log-entry.ts'
import { type LogRange } from './read-log.ts'

const separator = ','

export function joinPositions(logs: readonly { readonly position: string }[]): string {
  return logs.map(({ position }) => position).join(separator)
}

/** The positions of a place. */
export const positionsOf = (cursor: string): readonly string[] => cursor.split(separator)

/**
 * A position may come from a client that knew more groups.
 * @throws RangeError if a part of the place is no position.
 */
export async function learnLogs({ view }: LogContext, { after, until }: LogRange): Promise<void> {
  for (const cursor of [after, until]) {
    if (typeof cursor !== 'string') continue
    const origins = positionsOf(cursor).map((position) => parsePosition(position).origin)
    for (const origin of origins) await view.logs.lookUp(origin)
  }
}
