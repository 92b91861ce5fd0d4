/**
 * How far the sweeps of retention have come in the trails of a node (docs/reference/formats/sweep-progress.md). It outlives
 * a restart, so that a start reads no pack again.
 *
 * Invariant: progress is stored only after the bodies that it covers are gone. Losing it only repeats work.
 */
import type { Clock, Logger } from '@cipherlog/core'
import type { SweepProgress as StoredSweeps, SweptLog, SweptTrail } from '@cipherlog/format/sweep-progress'
import type { ErasedBodies } from '@cipherlog/storage'
import type { ErasableTrail } from '../erase/erasable-trail.ts'
import { packLeaves } from '../erase/erased-leaves.ts'
import type { Marker } from '../marker.ts'
import { PackRanges } from './pack-ranges.ts'
/** The least time between two writes of the marker. Each stored entry adds a millisecond, so a large one is written rarely. */
const saveMs = 10_000

export type { StoredSweeps }

/** The bodies of a pack that may expire later. */
export interface KeptBodies {
  readonly bytes: number
  /** None of them has more than 2 to the power of this many bytes. */
  readonly sizeClass: number
}

/** The progress of one log in its own trail, or in that of a predecessor. */
export class TrailProgress {
  /** The size of an ended trail when it was scanned. Its last pack is not full. */
  size = 0
  /** The retention periods under which the packs were scanned, by namespace. */
  periods: ReadonlyMap<string, number> = new Map()
  readonly scanned: PackRanges
  /** The packs that are being scanned. A pack that is fetched meanwhile leaves this set, and its result does not count. */
  readonly scanning = new Set<number>()
  readonly #kept = new Map<number, KeptBodies>()
  /** The kept bytes, by the size class of their packs. */
  readonly #bytesByClass = Array.from({ length: 33 }, () => 0)
  keptAfterRound = 0
  /** The time up to which the last round has looked. */
  roundAt = 0
  /** The round has yet to scan the packs before this one. */
  roundEnd = 0
  /** The deletions that were applied since the last round began. */
  deletions = 0
  /** The packs in which value-sweep.ts has left no value. */
  readonly emptied: PackRanges
  /** Set while snapshots or the write-ahead log may have dropped bodies. Each drop makes a new object. */
  copies: SweptTrail['copies']
  /** The number of drops that are under way. */
  dropping = 0

  constructor(stored?: SweptTrail) {
    this.scanned = new PackRanges(stored?.scanned)
    this.emptied = new PackRanges(stored?.emptied)
    if (stored === undefined) return
    this.size = stored.size
    this.copies = stored.copies
    this.periods = new Map(stored.periods)
    this.keptAfterRound = stored.keptAfterRound
    this.roundAt = stored.roundAt
    this.roundEnd = stored.roundEnd
    this.deletions = stored.deletions
    for (const [pack, bytes, sizeClass] of stored.kept) this.#keep(pack, { bytes, sizeClass })
  }

  addCopies(leaf: number, logTime: number): void {
    this.copies = { leaf: Math.max(this.copies?.leaf ?? 0, leaf), since: this.copies?.since ?? logTime }
  }

  get keptPacks(): Iterable<number> {
    return this.#kept.keys()
  }

  get keptBytes(): number {
    return this.#bytesByClass.reduce((sum, bytes) => sum + bytes, 0)
  }

  /** The most bytes that the deletions since the last round can have freed. The state does not know the sizes of values. */
  get deletedBytesMax(): number {
    let [deletions, sum] = [this.deletions, 0]
    for (let sizeClass = this.#bytesByClass.length - 1; sizeClass >= 0 && deletions > 0; sizeClass--) {
      const bytes = Math.min(this.#bytesByClass[sizeClass]!, deletions * 2 ** sizeClass)
      deletions -= bytes / 2 ** sizeClass
      sum += bytes
    }
    return sum
  }

  /** Records a pack whose outdated bodies are gone, unless it was fetched since its scan began. */
  finish(pack: number, kept: KeptBodies): void {
    if (!this.scanning.delete(pack)) return
    this.scanned.add(pack)
    this.#keep(pack, kept)
  }

  /** Makes packs count as never scanned. `to` is exclusive. @returns whether any was scanned. */
  forget(from: number, to: number): boolean {
    for (const pack of this.scanning) if (from <= pack && pack < to) this.scanning.delete(pack)
    const end = Math.min(to, this.scanned.ranges.at(-1)?.[1] ?? 0)
    if (!this.scanned.remove(from, to)) return false
    for (let pack = from; pack < end; pack++) this.#keep(pack, undefined)
    return true
  }

  #keep(pack: number, kept: KeptBodies | undefined): void {
    const before = this.#kept.get(pack)
    if (before !== undefined) this.#bytesByClass[before.sizeClass]! -= before.bytes
    if (kept === undefined || kept.bytes === 0) return void this.#kept.delete(pack)
    this.#kept.set(pack, kept)
    this.#bytesByClass[kept.sizeClass]! += kept.bytes
  }

  stored(generation: number): SweptTrail {
    const { size, keptAfterRound, roundAt, roundEnd, deletions } = this
    return {
      generation,
      size,
      periods: [...this.periods],
      scanned: this.scanned.ranges.map(([from, to]) => [from, to]),
      kept: Array.from(this.#kept, ([pack, { bytes, sizeClass }]) => [pack, bytes, sizeClass]),
      keptAfterRound,
      roundAt,
      roundEnd,
      deletions,
      emptied: this.emptied.ranges.map(([from, to]) => [from, to]),
      ...(this.copies && { copies: this.copies }),
    }
  }
}

/** The progress of one log in all the trails that it sweeps. */
export class LogProgress {
  /** Call this after a change, so that it is stored. */
  readonly changed: () => void
  readonly #save: (() => Promise<void>) | undefined
  readonly #trails: Map<number, TrailProgress>
  /** The last round of value-sweep.ts. */
  valueRound: SweptLog['valueRound']
  /** Counts the calls of {@link invalidate}, so that a round notices one. */
  invalidations = 0
  /** Whether every drop so far was recorded in {@link TrailProgress.copies}. */
  tracksCopies: boolean
  /** The answers that former-members.ts has got. */
  clearNodes: SweptLog['clearNodes']

  constructor(changed: () => void = () => {}, stored?: SweptLog, save?: () => Promise<void>) {
    this.#save = save
    this.changed = changed
    this.tracksCopies = stored?.tracksCopies !== undefined
    this.clearNodes = stored?.clearNodes
    this.#trails = new Map(stored?.trails.map((trail) => [trail.generation, new TrailProgress(trail)]))
    this.valueRound = stored?.valueRound ?? { conditions: '', logTime: 0, publishedSize: 0, nextPacks: 0 }
  }

  /** The log and its predecessors each have another generation. */
  of(generation: number): TrailProgress {
    let trail = this.#trails.get(generation)
    if (trail === undefined) this.#trails.set(generation, (trail = new TrailProgress()))
    return trail
  }

  /** The generations of the trails whose dropped bodies may have copies. */
  get withCopies(): number[] {
    return [...this.#trails.keys()].filter((generation) => this.of(generation).copies !== undefined)
  }

  /** Drops bodies of one pack. Their copies are recorded first, because nothing in the trail shows them afterwards. */
  async drop(
    generation: number,
    trail: ErasableTrail,
    bodies: readonly ErasedBodies[],
    logTime: number,
  ): Promise<void> {
    if (bodies.length === 0) return
    const swept = this.of(generation)
    const before = swept.copies
    swept.addCopies(Math.max(...bodies.map(({ leaf }) => leaf)), logTime)
    swept.dropping++
    this.changed()
    try {
      if (before === undefined) await this.#save?.()
      await trail.erase(bodies)
    } finally {
      swept.dropping--
    }
  }

  /** Makes packs of a trail count as never swept. `to` is exclusive. */
  invalidate(generation: number, from: number, to: number): void {
    const trail = this.#trails.get(generation)
    if (trail === undefined) return
    this.invalidations++
    const wasScanned = trail.forget(from, to)
    if (this.forgetEmptied(generation, from) || wasScanned || this.valueRound.nextPacks > 0) this.changed()
    this.valueRound = { ...this.valueRound, nextPacks: 0 }
  }

  /**
   * Forgets the emptied packs from one pack on, also in later trails: they have the writes that replaced its values.
   * @returns whether there were any.
   */
  forgetEmptied(generation = 0, pack = 0): boolean {
    const later = [...this.#trails].filter(([other]) => other >= generation)
    return later.map(([other, { emptied }]) => emptied.remove(other === generation ? pack : 0, Infinity)).includes(true)
  }

  stored(origin: string): SweptLog {
    const trails = Array.from(this.#trails, ([generation, trail]) => trail.stored(generation))
    const { valueRound, tracksCopies, clearNodes } = this
    return { origin, trails, valueRound, ...(tracksCopies && { tracksCopies: 1 }), ...(clearNodes && { clearNodes }) }
  }
}

export interface SweepProgressOptions {
  readonly marker: Marker<StoredSweeps>
  readonly clock: Pick<Clock, 'monotonic'>
  readonly logger: Logger
}

/** All logs of a node share one instance, because they share the trails of their predecessors. */
export class SweepProgress {
  readonly #options: SweepProgressOptions
  /** By origin. */
  readonly #logs = new Map<string, LogProgress>()
  #changes = 0
  #savedChanges = 0
  #saveAt = 0
  #saving: Promise<void> | undefined
  readonly #changed = (): void => void this.#changes++
  readonly #save = (): Promise<void> => this.save()

  constructor(options: SweepProgressOptions) {
    this.#options = options
    for (const log of options.marker.read()?.logs ?? [])
      this.#logs.set(log.origin, new LogProgress(this.#changed, log, this.#save))
  }

  of(origin: string): LogProgress {
    let log = this.#logs.get(origin)
    if (log === undefined) this.#logs.set(origin, (log = new LogProgress(this.#changed, undefined, this.#save)))
    return log
  }

  /** Forgets a log that no longer runs here. */
  remove(origin: string): void {
    if (this.#logs.delete(origin)) this.#changed()
  }

  /**
   * Makes every log sweep some leaves of a trail again. Call it after they were fetched or repaired, because a peer may still
   * have had bodies that were dropped here. The marker is written only if these leaves were swept before, and concurrent calls
   * share that write. Never rejects.
   * @param generation - the generation of the log whose trail it is.
   * @param to - the leaf after the last one.
   */
  async invalidate(generation: number, from: number, to: number): Promise<void> {
    const [first, end, before] = [Math.floor(from / packLeaves), Math.ceil(to / packLeaves), this.#changes]
    for (const log of this.#logs.values()) log.invalidate(generation, first, end)
    if (this.#changes > before) await this.save()
  }

  tick(): void {
    const isDue = this.#changes > this.#savedChanges && this.#options.clock.monotonic() >= this.#saveAt
    if (isDue && this.#saving === undefined) void this.save()
  }

  /** Stores all changes so far. Never rejects: after a failure, a later tick tries again. */
  async save(): Promise<void> {
    const changes = this.#changes
    await this.#saving
    if (this.#savedChanges < changes) await (this.#saving ??= this.#write().finally(() => (this.#saving = undefined)))
  }

  async #write(): Promise<void> {
    const { marker, clock, logger } = this.#options
    const changes = this.#changes
    const logs = Array.from(this.#logs, ([origin, log]) => log.stored(origin))
    const entries = logs.flatMap(({ trails }) => trails).reduce((sum, { kept }) => sum + kept.length, 0)
    this.#saveAt = clock.monotonic() + saveMs + entries
    try {
      await marker.write({ version: 1, logs })
      this.#savedChanges = changes
    } catch (error) {
      logger.warn({ err: error }, 'cannot store the progress of retention: trying again later')
    }
  }
}
