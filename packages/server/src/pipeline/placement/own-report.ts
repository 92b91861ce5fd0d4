/**
 * The report of this node to the leader of the root log: its load, its free disk space, and the cost of each of its
 * groups.
 */
import { errorCode, toHex, type Clock, type Logger } from '@cipherlog/core'
import type { GroupReport } from '@cipherlog/format/peer-frame'
import type { SplitPoint } from '@cipherlog/machine'
import type { GroupMember } from '../group-member.ts'
import type { NodeReport } from './cluster-view.ts'
import type { Limits } from './limits.ts'
import type { NodeLoad } from './node-load.ts'

/**
 * The leader searches for a split point once the group reaches this fraction of the load or size at which it is split.
 */
const nearSplit = 0.75
/**
 * The search for a split point reads all keys of the group. The leader waits this many times as long before it searches
 * again.
 */
const restFactor = 100

export interface DiskUse {
  /** Bytes that are left on the disk. */
  readonly freeBytes: number
  /** Bytes in the folder of a group. @param group - its id in hex. */
  ofGroup(group: string): number
}

export interface OwnReportOptions {
  /** The members of this node, that of the root log first. */
  readonly members: () => readonly GroupMember[]
  readonly load: NodeLoad
  readonly disk: DiskUse
  readonly clock: Pick<Clock, 'monotonic'>
  readonly logger: Logger
}

interface Looked {
  readonly splitPoint: SplitPoint | undefined
  /** The time after which the leader searches again. */
  readonly until: number
}

export class OwnReport {
  readonly #options: OwnReportOptions
  readonly #looked = new WeakMap<GroupMember, Looked>()
  #looking = false

  constructor(options: OwnReportOptions) {
    this.#options = options
  }

  make(limits: Limits): NodeReport {
    const { members, load, disk } = this.#options
    const measured = load.measure(limits.settleMs)
    const millicores = (cores: number): number => Math.round(cores * 1000)
    const groups = members()
      .slice(1)
      .filter(({ ledger }) => ledger.successors.length === 0)
      .map((member): GroupReport => {
        const { ledger, replicator, stateBytes } = member
        const name = toHex(ledger.group)
        const cores = measured.ofGroup(name)
        const report = { group: ledger.group, load: millicores(cores), stateBytes, diskBytes: disk.ofGroup(name) }
        if (replicator.leadingSince() === undefined) return report
        const { splitLoadMin, nodeCores, stateBytesMax } = limits
        const part = Math.max(cores / (splitLoadMin * nodeCores), stateBytes / stateBytesMax)
        const leading = { ...report, leads: replicator.status().term }
        const splitPoint = part < nearSplit ? undefined : this.#splitPoint(member)
        if (splitPoint === undefined) return leading
        // Load is no reason to divide an index, because each of its writes would then cost several times as much.
        if (splitPoint.dividesIndex && stateBytes <= stateBytesMax) return leading
        // Data that both halves would get, such as sessions, are no reason to split.
        return { ...leading, stateBytes: Math.min(stateBytes, splitPoint.bytes), splitAt: splitPoint.at }
      })
    return { type: 'nodeReport', freeBytes: disk.freeBytes, load: millicores(measured.all), groups }
  }

  /** The split point that the last search found. */
  #splitPoint(member: GroupMember): SplitPoint | undefined {
    const { clock } = this.#options
    const known = this.#looked.get(member)
    if (!this.#looking && clock.monotonic() >= (known?.until ?? 0)) void this.#look(member)
    return known?.splitPoint
  }

  async #look(member: GroupMember): Promise<void> {
    const { clock, logger } = this.#options
    const start = clock.monotonic()
    this.#looking = true
    try {
      const splitPoint = await member.ledger.splitPoint()
      const now = clock.monotonic()
      this.#looked.set(member, { splitPoint, until: now + (now - start) * restFactor })
    } catch (error) {
      // The group may end, or its state may be replaced, while it is read.
      if (errorCode(error) === undefined) throw error
      logger.debug({ err: error }, 'no split point was found for a group')
    } finally {
      this.#looking = false
    }
  }
}
