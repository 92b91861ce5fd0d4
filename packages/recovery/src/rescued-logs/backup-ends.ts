/**
 * Finds the logs of a backup that are valid, but older than the rest of it. An interrupted upload leaves such a mix. An audit cannot
 * see it, because the root log records the checkpoints of groups only once a minute. Every way to restore asks this function.
 */
import { readBackupPoint, type State } from '@cipherlog/machine'

/** The ends of its logs, as a backup states them. */
export interface BackupEnds {
  /** For messages. */
  readonly name: string
  /** From its manifest. */
  readonly listed: readonly { readonly origin: string; readonly size: number }[]
  /** Set if all its logs were copied at one backup point: the size of its root log. */
  readonly rootSize: number | undefined
}

export interface ReplayedEnd {
  readonly origin: string
  readonly size: number
  readonly state: Pick<State, 'get'>
}

/**
 * @param log - the root log, or a serving group.
 * @returns the evidence that the log went on, as a clause.
 */
export function findShortfall(
  log: ReplayedEnd,
  root: ReplayedEnd,
  { name, listed, rootSize }: BackupEnds,
): string | undefined {
  const longer = listed.find(({ origin, size }) => origin === log.origin && size > log.size)
  if (longer !== undefined) return `the manifest of ${name} lists ${longer.size} leaves, and its files have fewer`
  const point = readBackupPoint(root.state)
  if (point === undefined || point.size !== rootSize || (readBackupPoint(log.state)?.event ?? 0) >= point.event)
    return undefined
  return `its files in ${name} are from before that backup`
}
