/**
 * Repairs the tiles of a node's trails in which a read or the scrubber has met damage, one at a time. A tile for which nobody has
 * an intact copy is tried again for as long as it is damaged.
 */
import { doubledPause, errorCode, type Clock, type Logger } from '@cipherlog/core'
import { bodyPath } from '@cipherlog/merkle/verify'
import type { BodyJudge, NoteCheck, TrailCopies, TrailStore } from '@cipherlog/storage'

/** More damaged tiles are forgotten, and found again by the next reader or pass. Open tiles do not count. */
export const damagedTilesMax = 1000
const [retryMsMin, retryMsMax] = [1_000, 30_000]
/** The pause after a failed attempt is at least this many times its duration, because a pack can have gigabytes. */
const pausePerWork = 4

/** A trail on this node: of a replica, of an ended group, or of a generation before a restore. */
export interface LocalTrail {
  readonly origin: string
  readonly store: TrailStore
  readonly judge: BodyJudge | undefined
  /** Its log serves elsewhere, and tells only its members what it erases. So each scrub looks for erased bodies. */
  readonly isLeft?: boolean | undefined
  /** Set if the log has ended and has no replica here, so that its notes are never written again. */
  readonly isIntactNote?: NoteCheck | undefined
  readonly copies: (tile: number) => TrailCopies
}

export interface DamagedTile {
  readonly origin: string
  readonly tile: number
  /** The file in which the damage was met. */
  readonly path: string
}

interface Known extends DamagedTile {
  failures: number
  dueAt: number
  /** Set until an attempt ends that has begun after {@link TrailRepairs.searchAgain}. */
  search?: 'wanted' | 'begun' | undefined
  /** The files that attempts have replaced so far. They count as repaired only once the whole tile is. */
  readonly files: Set<string>
  /** The tile was open already, so this disk may not be at fault. */
  readonly wasOpen: boolean
}

export interface TrailRepairsOptions {
  readonly clock: Pick<Clock, 'monotonic'>
  readonly logger: Logger
  /** Called before files of a tile may change, because a crash may follow, and again afterwards. */
  readonly onChange: (trail: LocalTrail, tile: number) => Promise<void>
  /** Called when damaged files have been replaced. */
  readonly onRepaired: (files: number, wasOpen: boolean, repaired: DamagedTile) => void
  readonly onFatal: (error: unknown) => void
}

export class TrailRepairs {
  readonly #options: TrailRepairsOptions
  readonly #known = new Map<string, Known>()
  #working: Promise<void> | undefined
  #stopped = false

  /** @param earlier - the damage that an earlier run has left. */
  constructor(options: TrailRepairsOptions, earlier: readonly DamagedTile[]) {
    this.#options = options
    for (const damaged of earlier) this.#add(damaged)
  }

  /** The tiles that are not repaired yet. */
  get pending(): readonly DamagedTile[] {
    return [...this.#known.values()]
  }

  /** Those of them for which a repair has failed. */
  get failed(): readonly DamagedTile[] {
    return [...this.#known.values()].filter(({ failures }) => failures > 0)
  }

  /** The tiles for which {@link searchAgain} has no result yet. */
  get searching(): readonly DamagedTile[] {
    return [...this.#known.values()].filter(({ search }) => search !== undefined)
  }

  /** Tries each tile once more without a pause, because a copy may have appeared since its last attempt. */
  searchAgain(): void {
    for (const known of this.#known.values()) known.search = 'wanted'
  }

  get isWorking(): boolean {
    return this.#working !== undefined
  }

  has(origin: string, tile: number): boolean {
    return this.#known.has(`${origin} ${tile}`)
  }

  /** Searches the missing bodies of a tile again, without waiting for its turn. */
  add(origin: string, tile: number): void {
    this.#add({ origin, tile, path: bodyPath(tile) }, true)
    this.#known.get(`${origin} ${tile}`)!.dueAt = -Infinity
  }

  #add({ origin, tile, path }: DamagedTile, wasOpen = false): void {
    const name = `${origin} ${tile}`
    if (this.#known.has(name) || (!wasOpen && this.#known.size >= damagedTilesMax)) return
    this.#known.set(name, { origin, tile, path, failures: 0, dueAt: -Infinity, files: new Set(), wasOpen })
  }

  /** Collects new damage, and begins a repair that is due. @param trails - all trails that can be repaired now. */
  look(trails: () => readonly LocalTrail[]): void {
    if (this.#stopped) return
    const byOrigin = new Map(trails().map((trail) => [trail.origin, trail]))
    for (const trail of byOrigin.values()) this.#collect(trail)
    if (this.#working !== undefined) return
    const now = this.#options.clock.monotonic()
    const due = [...this.#known.values()].filter(
      ({ origin, dueAt, search }) => (dueAt <= now || search === 'wanted') && byOrigin.has(origin),
    )
    const [next] = due.sort((a, b) => a.failures - b.failures)
    if (next === undefined) return
    this.#working = this.#repair(byOrigin.get(next.origin)!, next).then(() => {
      this.#working = undefined
      this.look(trails)
    })
  }

  #collect({ origin, store }: LocalTrail): void {
    for (const [tile, path] of store.takeDamage())
      this.#add({ origin, tile, path }, store.marks.marked.get(tile) === 'open')
  }

  /** Makes a first attempt at a tile, if it is damaged, ahead of the others. */
  async hurry(trail: LocalTrail, tile: number): Promise<void> {
    this.#collect(trail)
    const known = this.#known.get(`${trail.origin} ${tile}`)
    if (known?.failures === 0 && !this.#stopped) await this.#repair(trail, known)
  }

  /** Forgets the damage of trails that this node no longer has. */
  keepOnly(origins: ReadonlySet<string>): void {
    for (const [name, { origin }] of this.#known) if (!origins.has(origin)) this.#known.delete(name)
  }

  async #repair(trail: LocalTrail, known: Known): Promise<void> {
    const { clock, logger, onChange, onRepaired, onFatal } = this.#options
    const { origin, tile } = known
    const start = clock.monotonic()
    let hasChanged = false
    known.search &&= 'begun'
    try {
      await onChange(trail, tile)
      await trail.store.repair(tile, trail.copies(tile), (path) => {
        hasChanged = true
        known.files.add(path)
      })
      this.#known.delete(`${origin} ${tile}`)
      if (known.files.size === 0 || trail.store.marks.marked.get(tile) === 'unjudged') return
      logger.warn({ origin, files: [...known.files] }, 'damaged files of a trail were repaired')
      onRepaired(known.files.size, known.wasOpen, known)
    } catch (error) {
      const code = errorCode(error)
      const backoffMs = doubledPause(retryMsMin, retryMsMax, known.failures)
      known.dueAt = clock.monotonic() + Math.max(backoffMs, pausePerWork * (clock.monotonic() - start))
      if (this.#stopped || code === 'ERR_STORAGE_CLOSED') return
      if (code !== 'ERR_TRAIL_BACKFILL' && code !== 'ERR_UNAVAILABLE') return onFatal(error)
      if (known.failures++ === 0)
        logger.warn({ err: error, origin }, 'a damaged file of a trail cannot be repaired yet')
    } finally {
      if (known.search === 'begun') known.search = undefined
      if (hasChanged) await onChange(trail, tile).catch(onFatal)
    }
  }

  /** Begins no further repair. Closing a trail waits for the one in progress. */
  stop(): void {
    this.#stopped = true
  }
}
