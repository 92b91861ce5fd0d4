/**
 * The applied commands of each namespace in the logs of a node, for `GET /namespaces` (docs/reference/telemetry.md
 * "Namespaces"). Everything here follows from the public part of the trail.
 *
 * The counts are kept in memory only. New leaves are counted as they are applied. Older leaves are read from the trail,
 * once, and only while somebody asks for the counts.
 *
 * Invariant: a tally holds exactly the commands of its leaves `from` to `to - 1`. Only namespaces of the registry have
 * applied commands, so no client can make a tally grow without an operator.
 */
import { decode, sleep, type Logger, type TimedClock } from '@cipherlog/core'
import { leafKinds, leafRecord, verdicts } from '@cipherlog/format'
import { bundleOfLeaf, type TrailReader } from '@cipherlog/storage'
import type { AppliedEntry } from '../../pipeline/apply/apply-loop.ts'

const minuteMs = 60_000
/** Older leaves are read for this long after a request. */
const wantedMs = 60_000
/** Reading pauses after each slice, so that it takes a small share of the time. */
const sliceMs = 4
const pauseMs = 16
/** An answer names the largest namespaces of each log. */
export const namespacesMax = 1_000

export type CountedLeaf = Pick<AppliedEntry, 'leafIndex' | 'logTime' | 'heads' | 'verdicts'>
export type CountedTrail = Pick<TrailReader, 'size' | 'trailFrom' | 'isArchived' | 'readEntry' | 'readSigned'>

export interface NamespaceFigures {
  /** A namespace with applied commands in this log. */
  readonly name: string
  /** The number of those commands, including the ones that store key envelopes. */
  readonly commands: number
  /** The total length of their ciphertexts. It includes values that were later replaced or erased, so it is not the space on a disk. */
  readonly bytes: number
  /** Their rate, as an estimate for the last minute. */
  readonly commandsPerSecond: number
}

export interface LogFigures {
  /** The name of the log. */
  readonly origin: string
  /** The number of its leaves on this node. */
  readonly leaves: number
  /** The number of oldest leaves that the figures do not include. The node never counts leaves in its archive. */
  readonly uncountedLeaves: number
  /** True while the node is reading more of those, as after a restart. Repeat the request until it is false. */
  readonly isCounting: boolean
  /** The 1,000 largest namespaces, the largest first. */
  readonly namespaces: readonly NamespaceFigures[]
  /** The number of further namespaces. */
  readonly omittedNamespaces: number
}

export interface NamespaceCountsOptions {
  readonly clock: TimedClock
  readonly logger: Logger
}

export class NamespaceCounts {
  readonly #options: NamespaceCountsOptions
  /** By origin. */
  readonly #tallies = new Map<string, Tally>()
  #trails: ReadonlyMap<string, CountedTrail> = new Map()
  #wantedUntil = -Infinity
  #reading: Promise<void> | undefined
  #isStopped = false

  constructor(options: NamespaceCountsOptions) {
    this.#options = options
  }

  /** Call this for every leaf of a log except its batch records. */
  applied(origin: string, leaf: CountedLeaf): void {
    const tally = this.#tallyAt(origin, leaf.leafIndex)
    tally.add(leaf)
    tally.to = leaf.leafIndex + 1
  }

  /**
   * The figures so far. Starts to read the leaves that they lack.
   * @param trails - all trails of the node, by origin.
   */
  answer(trails: ReadonlyMap<string, CountedTrail>): { readonly logs: readonly LogFigures[] } {
    const { clock } = this.#options
    for (const origin of this.#tallies.keys()) if (!trails.has(origin)) this.#tallies.delete(origin)
    const logs = [...trails].map(([origin, trail]): LogFigures => {
      const tally = this.#tallyAt(origin, trail.size)
      const all = tally.figures(clock.now()).sort((a, b) => b.bytes - a.bytes)
      return {
        origin,
        leaves: trail.size,
        uncountedLeaves: tally.from,
        isCounting: hasLeafBefore(tally, trail),
        namespaces: all.slice(0, namespacesMax),
        omittedNamespaces: Math.max(0, all.length - namespacesMax),
      }
    })
    this.#trails = trails
    this.#wantedUntil = clock.monotonic() + wantedMs
    this.#reading ??= this.#readOlder().finally(() => {
      this.#reading = undefined
      this.#trails = new Map()
    })
    return { logs }
  }

  /** Resolves when no trail is being read. */
  async stop(): Promise<void> {
    this.#isStopped = true
    await this.#reading
  }

  /** The tally that ends at a leaf. One leaf between them is a batch record. A longer gap comes from a snapshot. */
  #tallyAt(origin: string, leaf: number): Tally {
    let tally = this.#tallies.get(origin)
    if (tally === undefined || leaf < tally.to || leaf > tally.to + 1) {
      tally = new Tally(leaf)
      this.#tallies.set(origin, tally)
    }
    return tally
  }

  async #readOlder(): Promise<void> {
    const { clock, logger } = this.#options
    let pauseAt = clock.monotonic() + sliceMs
    for (const [origin, trail] of this.#trails) {
      const tally = this.#tallies.get(origin)
      try {
        while (tally !== undefined && tally === this.#tallies.get(origin) && hasLeafBefore(tally, trail)) {
          if (this.#isStopped || clock.monotonic() > this.#wantedUntil) return
          const leaf = await readBundle(trail, tally.from - 1)
          if (leaf !== undefined) tally.add(leaf)
          tally.from--
          if (clock.monotonic() < pauseAt) continue
          await sleep(clock, pauseMs)
          pauseAt = clock.monotonic() + sliceMs
        }
      } catch (error) {
        // A trail may be replaced or deleted while it is read. The next request continues at the same leaf.
        logger.debug({ err: error, origin }, 'the namespaces of a trail could not be counted')
      }
    }
  }
}

/** Statistics are no reason to download an archive. */
function hasLeafBefore({ from }: Tally, trail: CountedTrail): boolean {
  return from > trail.trailFrom && !trail.isArchived(from - 1)
}

async function readBundle(trail: CountedTrail, leafIndex: number): Promise<CountedLeaf | undefined> {
  const entry = await trail.readEntry(leafIndex)
  // Both formats of records begin with a small map whose first value is the kind.
  if (entry[2] !== leafKinds.commandBundle) return undefined
  const { logTime, verdicts: decided = [] } = decode(leafRecord, entry)
  const heads = bundleOfLeaf({ entry, signed: await trail.readSigned(leafIndex) })?.heads
  return { leafIndex, logTime, heads, verdicts: decided }
}

interface Count {
  commands: number
  bytes: number
  /** The newest minute with a command, since the Unix epoch. */
  minute: number
  inMinute: number
  inMinuteBefore: number
}

class Tally {
  from: number
  to: number
  readonly #counts = new Map<string, Count>()

  constructor(leaf: number) {
    this.from = this.to = leaf
  }

  /** Leaves may come in any order. This runs for each write, so it allocates nothing. */
  add({ heads, verdicts: decided, logTime }: CountedLeaf): void {
    if (heads === undefined) return
    const minute = Math.floor(logTime / minuteMs)
    let name: string | undefined
    let count: Count | undefined
    for (let i = 0; i < heads.length; i++) {
      if (decided[i] !== verdicts.applied) continue
      const { namespace, ciphertext } = heads[i]!
      if (count === undefined || namespace !== name) count = this.#countAt((name = namespace), minute)
      count.commands++
      count.bytes += ciphertext?.bytes ?? 0
      if (minute === count.minute) count.inMinute++
      else if (minute === count.minute - 1) count.inMinuteBefore++
    }
  }

  #countAt(name: string, minute: number): Count {
    let count = this.#counts.get(name)
    if (count === undefined) {
      count = { commands: 0, bytes: 0, minute, inMinute: 0, inMinuteBefore: 0 }
      this.#counts.set(name, count)
    } else if (minute > count.minute) {
      count.inMinuteBefore = minute === count.minute + 1 ? count.inMinute : 0
      count.inMinute = 0
      count.minute = minute
    }
    return count
  }

  figures(now: number): NamespaceFigures[] {
    // The share of a calendar minute that is less than a minute ago, as if its commands were evenly spread.
    const share = (minute: number): number => Math.max(0, Math.min(1, minute + 2 - now / minuteMs))
    return [...this.#counts].map(([name, { commands, bytes, minute, inMinute, inMinuteBefore }]) => {
      const recent = inMinute * share(minute) + inMinuteBefore * share(minute - 1)
      return { name, commands, bytes, commandsPerSecond: Math.round((recent / minuteMs) * 1e6) / 1000 }
    })
  }
}
