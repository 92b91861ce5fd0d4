/**
 * Has a node check its trails again after the restore of a group. The lost group may have dropped or erased values in the trails of
 * its predecessors, and then lost the writes that were the reason. Its successor needs those values, so "gone" is not final here.
 */
import { errorCode, toHex } from '@cipherlog/core'
import { group0, splitOrigin, type GroupEntry } from '@cipherlog/format'
import type { LocalTrail } from './trail-repairs.ts'

/** No order has ended such a group, so operators have replaced it after its loss. */
export const isLostGroup = ({ successors, order }: GroupEntry): boolean =>
  successors !== undefined && order === undefined

/** The ids in hex of these groups and of all their predecessors, which include the root log. */
function lineageOf(groups: readonly string[], entries: readonly GroupEntry[]): Set<string> {
  const lineage = new Set([toHex(group0), ...groups])
  // The directory lists a group after its predecessors.
  for (const { group, successors = [] } of entries.toReversed())
    if (successors.some((next) => lineage.has(toHex(next)))) lineage.add(toHex(group))
  return lineage
}

export interface RestoredLineageOptions {
  /** The directory of groups, if the cluster has one. */
  readonly entries: () => readonly GroupEntry[] | undefined
  readonly trails: () => readonly Pick<LocalTrail, 'origin' | 'store'>[] | undefined
  /** Whether a replica of this group runs here. @param group - its id in hex. */
  readonly runs: (group: string) => boolean
  /** Called before the tiles count as unchecked, so that no earlier verdict is used for them. */
  readonly forgetVerdicts: () => void
  readonly onFatal: (error: unknown) => void
}

export class RestoredLineage {
  readonly #options: RestoredLineageOptions
  /** The lost groups that need no further check. A node that gets its first directory has no verdict of any of them. */
  #handled: ReadonlySet<string> | undefined
  #working: Promise<void> | undefined

  constructor(options: RestoredLineageOptions) {
    this.#options = options
    this.#newlyLost()
  }

  /** Until the tiles are marked, a report must not call the trails checked. */
  get isDue(): boolean {
    return this.#newlyLost().length > 0
  }

  #newlyLost(): string[] {
    // The first entry is that of the root log.
    const lost = this.#options
      .entries()
      ?.slice(1)
      .flatMap((entry) => (isLostGroup(entry) ? toHex(entry.group) : []))
    if (lost === undefined) return []
    const handled = (this.#handled ??= new Set(lost))
    return lost.filter((group) => !handled.has(group))
  }

  look(): void {
    const { entries, trails, runs, forgetVerdicts, onFatal } = this.#options
    const lost = this.#newlyLost()
    // A surviving replica of the lost group repeats its verdicts until the node has left it.
    const all = lost.length === 0 || lost.some(runs) ? undefined : trails()
    if (all === undefined || this.#working !== undefined) return
    const lineage = lineageOf(lost, entries()!)
    forgetVerdicts()
    const inherited = all.filter(({ origin }) => lineage.has(splitOrigin(origin).group))
    this.#working = Promise.all(inherited.map(({ store }) => store.uncheck()))
      .then(() => void (this.#handled = new Set([...this.#handled!, ...lost])))
      .catch((error: unknown) => {
        // A trail was closed for a snapshot, or the disk is full. The next look tries again.
        if (errorCode(error) !== 'ERR_STORAGE_CLOSED' && errorCode(error) !== 'ERR_UNAVAILABLE') onFatal(error)
      })
      .finally(() => (this.#working = undefined))
  }
}
