/** The end of a log that has handed its data over to successors. */
import { decode, RefusedError } from '@cipherlog/core'
import { successorStart } from '@cipherlog/format'
import type { Ledger } from '@cipherlog/machine'

/** The size of the log at its end; undefined while it serves data. The root log has more leaves after its end. */
export function endOf({
  hasEnded,
  successors,
  origin,
  treeSize,
}: Pick<Ledger, 'hasEnded' | 'successors' | 'origin' | 'treeSize'>): number | undefined {
  if (!hasEnded) return undefined
  const [first] = successors
  // The right group of a merge does not know its successor, and has no leaf after its end.
  if (first === undefined) return treeSize
  return decode(successorStart, first.start).predecessors.find((log) => log.origin === origin)?.end.treeSize
}

export function groupEnded(): RefusedError {
  return new RefusedError(
    'ERR_GROUP_ENDED',
    'The log has handed its data over; read the directory of the root log, and continue in the group that has them.',
  )
}
