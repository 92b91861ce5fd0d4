/**
 * Relates the end of an export to the logs of a cluster: which restores follow it, and whether earlier checkpoints bind the logs up to it.
 *
 * Operators choose the time of a restore. So only the export's own checkpoints, or the root log's time, show that one came before it.
 */
import { decode, equalBytes, toHex } from '@cipherlog/core'
import { group0, splitOrigin, successorStart, type GroupEntry } from '@cipherlog/format'
import { decodeKeyEvent, originOfGroup } from '@cipherlog/registry'
import type { AuditEnd } from '../watch.ts'
import type { ExportRange } from './excuses.ts'

interface Times {
  /** The number of leaves that were read, up to a batch record. */
  size: number
  /** Of the first batch, which a restore dates, and of the second, which the replicas date. */
  readonly first: number[]
  /** The size at the first batch record that is not before the end of the export. */
  sizeAtEnd?: number
}

export interface Restore {
  readonly startedAt: number
  /** The latest log time at which it can have happened. */
  readonly latest: number
  /** It is dated no later than the end of the export, although the export was made before it. */
  readonly isBackdated: boolean
}

export class LogTimes {
  readonly #range: ExportRange
  readonly #logs = new Map<string, Times>()

  constructor(range: ExportRange) {
    this.#range = range
  }

  seeBatch(origin: string, index: number, logTime: number): void {
    const times = this.#logs.get(origin) ?? { size: 0, first: [] }
    this.#logs.set(origin, times)
    times.size = index + 1
    if (times.first.length < 2) times.first.push(logTime)
    if (logTime >= (this.#range.asOf ?? this.#range.until)) times.sizeAtEnd ??= index + 1
  }

  /** The restores of the cluster, and of the groups that may hold records of the export. */
  restores({ policy, ledger: { registry, directory } }: AuditEnd, mayHold: (entry: GroupEntry) => boolean): Restore[] {
    const { asOf = -Infinity, origins = [] } = this.#range
    const entries = directory?.entries ?? []
    const newestOf = (isRoot: boolean): number => {
      const logs = origins.map(splitOrigin).filter(({ group }) => (group === toHex(group0)) === isRoot)
      return Math.max(-1, ...logs.map(({ generation }) => generation))
    }
    const [newestRoot, newestGroup] = [newestOf(true), newestOf(false)]
    const found = policy.groupStarts.map(({ start: { generation, startedAt, groups = [] } }): Restore => {
      const ended = entries.filter((entry) => groups.some(({ group }) => equalBytes(group, entry.group)))
      // Each later group is above all that the restore has ended.
      const isKnown = newestRoot >= generation || newestGroup > Math.max(-1, ...ended.map((entry) => entry.generation))
      const latest = this.#logs.get(policy.originOf(generation))?.first[1] ?? Infinity
      return { startedAt, latest, isBackdated: !isKnown && startedAt <= asOf }
    })
    for (let number = 1; directory !== undefined && number <= registry.head.number; number++) {
      const { signed, logTime } = registry.event(number)!
      const { operation } = decodeKeyEvent(signed).event
      if (operation.type !== 'restoreGroup') continue
      const { group, generation, startedAt } = decode(successorStart, operation.start)
      if (!entries.some((entry) => equalBytes(entry.group, group) && mayHold(entry))) continue
      const isBackdated = newestGroup < generation && startedAt <= asOf && asOf < logTime
      found.push({ startedAt, latest: Math.max(startedAt, logTime), isBackdated })
    }
    return found
  }

  /**
   * Whether these checkpoints, which the trail extends, cover every log that may hold records of the export, up to its end. The
   * first leaf of a log names the ends of its predecessors, so a checkpoint binds those too.
   */
  areBoundBy(
    earlier: readonly { readonly origin?: string | undefined; readonly treeSize: number }[],
    { policy, ledger: { registry, directory } }: AuditEnd,
    mayHold: (entry: GroupEntry) => boolean,
  ): boolean {
    const [root, ...groups] = directory?.entries ?? []
    const predecessorsOf = (origin: string): string[] => {
      const entry = groups.find((each) => originOfGroup(registry, each) === origin)
      if (entry === undefined)
        return policy.groupStarts.flatMap(({ start }) =>
          policy.originOf(start.generation) === origin ? start.oldOrigin : [],
        )
      const before = directory!.entries.filter(({ successors }) =>
        successors?.some((id) => equalBytes(id, entry.group)),
      )
      return before.filter(mayHold).map((each) => originOfGroup(registry, each))
    }
    const isBound = (origin: string, isServing: boolean): boolean => {
      const times = this.#logs.get(origin)
      const needed = times?.sizeAtEnd ?? (isServing ? times?.size : undefined)
      if (needed === undefined) return false
      if (earlier.some((seen) => (seen.origin ?? policy.origin) === origin && seen.treeSize >= needed)) return true
      const before = times!.first[0]! > (this.#range.asOf ?? this.#range.until) ? predecessorsOf(origin) : []
      return before.length > 0 && before.every((each) => isBound(each, false))
    }
    if (root?.successors === undefined) return isBound(policy.origin, true)
    const serving = groups.filter((entry) => entry.successors === undefined && mayHold(entry))
    return serving.every((entry) => isBound(originOfGroup(registry, entry), true))
  }
}
