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

export function joinPlaces(places: readonly { readonly place: string }[]): string {
  return places.map(({ place }) => place).join(separator)
}

/** The positions of a place. */
export const positionsOf = (place: string): readonly string[] => place.split(separator)

/**
 * A position may come from a client that knew more groups.
 * @throws RangeError if a part of the place is no position.
 */
export async function learnLogs({ view }: LogContext, { after, until }: LogRange): Promise<void> {
  for (const place of [after, until]) {
    if (typeof place !== 'string') continue
    const origins = positionsOf(place).map((position) => parsePosition(position).origin)
    for (const origin of origins) await view.logs.lookUp(origin)
  }
}
