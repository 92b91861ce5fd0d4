/**
 * Judges the tiles that have a mark, and once all tiles of a trail that an earlier release or a restore has written. Replacements
 * wait for this, so it does not keep to the scrubber's rate, but works half of the time.
 */
import { doubledPause, errorCode, type Clock } from '@cipherlog/core'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import type { TrailStore } from '@cipherlog/storage'
import type { LocalTrail, TrailRepairs } from './trail-repairs.ts'

const sliceMs = 250
/** The pause of a trail whose marks stay, because a group or the archive does not answer. */
const [retryMsMin, retryMsMax] = [250, 30_000]
const pausePerWork = 4
/** At its start a node may not yet reach its peers, or know which of them keep the trail of an ended group. */
const secondSearchMs = 10_000

export interface TrailCheckerOptions {
  readonly repairs: Pick<TrailRepairs, 'has' | 'add'>
  readonly clock: Pick<Clock, 'monotonic'>
  readonly onFatal: (error: unknown) => void
}

interface Round {
  /** The marked tiles that were tried since the last pause. */
  readonly tried: Set<number>
  pauseMs: number
  workMs: number
  retryAt: number | undefined
  /** After an error no tile is tried before this time. */
  blockedUntil: number
  /** When the accepted losses are searched for the second and last time. */
  searchAt: number
}

export class TrailChecker {
  readonly #options: TrailCheckerOptions
  readonly #rounds = new WeakMap<TrailStore, Round>()
  #working: Promise<void> | undefined
  #dueAt = -Infinity
  #stopped = false

  constructor(options: TrailCheckerOptions) {
    this.#options = options
  }

  look(trails: readonly LocalTrail[]): void {
    const { clock, onFatal } = this.#options
    const start = clock.monotonic()
    if (this.#stopped || this.#working !== undefined || start < this.#dueAt) return
    for (const trail of trails) {
      const round = this.#rounds.get(trail.store)
      if (round === undefined || start < round.searchAt) continue
      round.searchAt = Infinity
      this.searchAccepted(trail)
    }
    const due = trails.filter(({ store }) => {
      const { unchecked, marked, isStored } = store.marks
      return unchecked + marked.size > 0 || !isStored || this.#rounds.get(store)?.tried.size !== 0
    })
    if (due.length === 0) return
    // A new edge must not wait for the first check of a long trail.
    due.sort((a, b) => a.store.marks.unchecked - b.store.marks.unchecked)
    const work = async (): Promise<void> => {
      for (const trail of due) await this.#check(trail, start + sliceMs)
    }
    this.#working = work()
      .catch((error: unknown) => void (this.#stopped || onFatal(error)))
      .finally(() => {
        this.#working = undefined
        this.#dueAt = clock.monotonic() + Math.min(sliceMs, clock.monotonic() - start)
      })
  }

  async #check(trail: LocalTrail, until: number): Promise<void> {
    const [{ clock }, { store, judge }] = [this.#options, trail]
    const round = this.#roundOf(trail)
    if (clock.monotonic() < round.blockedUntil) return
    try {
      while (!this.#stopped && clock.monotonic() < until) {
        const [tile, start] = [this.#next(trail, round), clock.monotonic()]
        if (tile === undefined) return await (store.marks.isStored ? undefined : store.storeMarks())
        round.tried.add(tile)
        await store.scrub(tile, { judge, isThorough: true, marksTiles: true, beforeRead: () => {} })
        if (store.marks.marked.has(tile)) round.workMs += clock.monotonic() - start
        else round.tried.delete(tile)
      }
    } catch (error) {
      // The archive is down, the disk is full, or the trail was closed for a snapshot.
      if (errorCode(error) !== 'ERR_UNAVAILABLE' && errorCode(error) !== 'ERR_STORAGE_CLOSED') throw error
      round.blockedUntil = clock.monotonic() + (round.pauseMs = doubledPause(round.pauseMs, retryMsMax))
    }
  }

  #roundOf(trail: LocalTrail): Round {
    const { store } = trail
    const searchAt = store.marks.accepted.size > 0 ? this.#options.clock.monotonic() + secondSearchMs : Infinity
    let round = this.#rounds.get(store)
    if (round !== undefined) return round
    this.#rounds.set(
      store,
      (round = {
        tried: new Set(),
        pauseMs: retryMsMin,
        workMs: 0,
        retryAt: undefined,
        blockedUntil: -Infinity,
        searchAt,
      }),
    )
    this.searchAccepted(trail)
    return round
  }

  /** Searches each accepted loss again, because a start of this node or of a peer may bring a new seed. */
  searchAccepted({ origin, store }: LocalTrail): void {
    for (const leaf of store.marks.accepted.keys()) this.#options.repairs.add(origin, Math.floor(leaf / tileWidthMax))
  }

  #next({ origin, store: { marks } }: LocalTrail, round: Round): number | undefined {
    const { repairs, clock } = this.#options
    if (clock.monotonic() >= (round.retryAt ?? Infinity)) {
      round.tried.clear()
      round.retryAt = undefined
    }
    for (const tile of marks.marked.keys()) if (!round.tried.has(tile) && !repairs.has(origin, tile)) return tile
    if (marks.unchecked > 0) return marks.unchecked - 1
    if (round.tried.size === 0) round.pauseMs = retryMsMin
    else if (round.retryAt === undefined) {
      round.retryAt =
        clock.monotonic() + Math.max(round.pauseMs, Math.min(10 * retryMsMax, pausePerWork * round.workMs))
      round.pauseMs = doubledPause(round.pauseMs, retryMsMax)
      round.workMs = 0
    }
    return undefined
  }

  stop(): void {
    this.#stopped = true
  }
}
