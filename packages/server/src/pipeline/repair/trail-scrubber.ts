/**
 * Rereads all trails of a node at a bounded rate, so that damage is found while other nodes still have intact copies, and has it
 * repaired. A marker keeps the position and the unrepaired damage across a restart, because one pass can take weeks.
 */
import { BoundedCache, errorCode, toHex, utf8, type Clock } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { isBodyGone, type CommandHead } from '@cipherlog/format'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import type { TrailScrubbing } from '@cipherlog/storage'
import type { TrailHealth } from '../../node-api.ts'
import type { Marker } from '../marker.ts'
import { AbortedBodies } from '../transactions/aborted-bodies.ts'
import { CuttingLosses } from './cutting-losses.ts'
import { RestoredLineage, type RestoredLineageOptions } from './restored-lineage.ts'
import { TrailChecker } from './trail-checker.ts'
import { lossOf, lostIn } from './trail-losses.ts'
import {
  damagedTilesMax,
  TrailRepairs,
  type DamagedTile,
  type LocalTrail,
  type TrailRepairsOptions,
} from './trail-repairs.ts'

/** The time between two checks for new damage. */
const lookMs = 250
// Pauses last as long as reading these bytes would: by default a minute after a start, and an hour between two passes.
const [startBytes, pauseBytes] = [60 * 1024 * 1024, 3600 * 1024 * 1024]
/** Small reads cost system calls rather than bytes. */
const readBytesMin = 4096
/** The position is stored this often. */
const markMs = 60_000
/** Enough for the zeros of 16 million leaves with one command each. */
const explainedMax = 65_536

export interface ScrubPosition {
  /** Trails are scrubbed in the order of their origins. Empty before the first of a pass. */
  readonly origin: string
  readonly tile: number
  /** When the last pass ended, in milliseconds since the Unix epoch; 0: none has. It decides nothing. */
  readonly passedAt: number
  readonly damaged: DamagedTile[]
}

const firstPosition: ScrubPosition = { origin: '', tile: 0, passedAt: 0, damaged: [] }

export interface TrailScrubberOptions extends TrailRepairsOptions {
  /** For a cluster that can have groups. */
  readonly groups?: Pick<RestoredLineageOptions, 'entries' | 'runs'>
  /** Undefined while the node has not opened all its logs, or a ledger does not yet know what its trail has erased. */
  readonly trails: () => readonly LocalTrail[] | undefined
  /** 0 turns scrubbing off. Damage that reads meet is still repaired. */
  readonly bytesPerSecond: number
  readonly marker: Marker<ScrubPosition>
  readonly canErase: (head: CommandHead) => boolean
  readonly clock: Pick<Clock, 'monotonic' | 'now'>
}

export class TrailScrubber {
  readonly #options: TrailScrubberOptions
  readonly cuts: CuttingLosses
  readonly #repairs: TrailRepairs
  readonly #checker: TrailChecker
  readonly #restored: RestoredLineage
  readonly #aborted: AbortedBodies
  /** Digests of the questions about bodies that were all gone. Only the restore of a group changes that, so later passes need not ask. */
  #explained = new BoundedCache<string, true>(explainedMax)
  #position: Omit<ScrubPosition, 'damaged'>
  #dueAt: number
  #lookAt = -Infinity
  #marked = { at: -Infinity, damaged: '' }
  #marking: Promise<void> | undefined
  #working: Promise<void> | undefined
  /** Lets the read that waits for its turn continue. */
  #resume: (() => void) | undefined
  /** The ended logs whose notes have been verified in this pass. */
  #notesScrubbed = new WeakSet<object>()
  #scrubbingNotes: Promise<void> | undefined
  #readingLosses: Promise<void> | undefined
  #counts = { scrubbedBytes: 0, repairedFiles: 0 }
  #stopped = false

  constructor(options: TrailScrubberOptions) {
    this.#options = options
    const { marker, clock, logger, onChange, onRepaired, onFatal } = options
    const { damaged, ...position } = marker.read() ?? firstPosition
    const counted: typeof onRepaired = (files, wasOpen, repaired) => {
      this.#counts.repairedFiles += files
      onRepaired(files, wasOpen, repaired)
    }
    this.#repairs = new TrailRepairs({ clock, logger, onChange, onRepaired: counted, onFatal }, damaged)
    this.#checker = new TrailChecker({ repairs: this.#repairs, clock, onFatal })
    const { entries = () => undefined, runs = () => false } = options.groups ?? {}
    const forgetVerdicts = (): void => void (this.#explained = new BoundedCache(explainedMax))
    this.#restored = new RestoredLineage({ entries, runs, trails: options.trails, forgetVerdicts, onFatal })
    this.#aborted = new AbortedBodies(clock, (error) => this.#failed(error))
    this.cuts = new CuttingLosses(options.canErase)
    this.#position = position
    this.#marked = { at: clock.monotonic(), damaged: namesOf(damaged) }
    this.#dueAt = clock.monotonic() + this.#msOf(startBytes)
  }

  get damaged(): readonly DamagedTile[] {
    return this.#repairs.pending
  }

  /** The damaged tiles that no source could supply. */
  get unrepaired(): readonly DamagedTile[] {
    return this.#present(this.#repairs.failed)
  }

  /** A group that has left this node takes its damage along. The record stays until the pass ends, because a trail may only be reopening. */
  #present(tiles: readonly DamagedTile[]): readonly DamagedTile[] {
    const trails = tiles.length === 0 ? undefined : this.#options.trails()
    const origins = new Set(trails?.map(({ origin }) => origin))
    return trails === undefined ? tiles : tiles.filter(({ origin }) => origins.has(origin))
  }

  /** As {@link RestoredLineage.isDue}. */
  get isRecheckDue(): boolean {
    return this.#restored.isDue
  }

  /** As {@link TrailRepairs.searching}. */
  get searching(): readonly DamagedTile[] {
    return this.#repairs.searching
  }

  /** As {@link TrailRepairs.searchAgain}, for accepted losses too. */
  searchAgain(): void {
    for (const trail of this.#options.trails() ?? []) this.#checker.searchAccepted(trail)
    this.#repairs.searchAgain()
  }

  get health(): Omit<TrailHealth, 'missingLeaves'> {
    const { origin, tile, passedAt } = this.#position
    let [leaves, scrubbedLeaves] = [0, 0]
    for (const trail of this.#options.trails() ?? []) {
      const { size } = trail.store
      leaves += size
      scrubbedLeaves += trail.origin < origin ? size : trail.origin === origin ? Math.min(size, tile * tileWidthMax) : 0
    }
    const damagedTiles = this.#present(this.#repairs.pending).length
    return { ...this.#counts, leaves, scrubbedLeaves, scrubbedAt: passedAt || undefined, damagedTiles }
  }

  /** Verifies a tile at full speed, and tries to repair it. A backup needs that, because it takes whole files from one replica. */
  async mend(origin: string, tile: number): Promise<void> {
    const trail = this.#options.trails()?.find((each) => each.origin === origin)
    if (trail === undefined) return
    await trail.store
      .scrub(
        tile,
        this.#scrubbing(trail, () => {}),
      )
      .catch(unlessUnavailable)
    await this.#repairs.hurry(trail, tile)
    if (this.#hasGroups) await this.#aborted.catchUp(trail.store)
  }

  /** Only groups prepare transactions. */
  get #hasGroups(): boolean {
    return this.#options.groups?.entries() !== undefined
  }

  #scrubbing({ origin, judge, isLeft }: LocalTrail, beforeRead: TrailScrubbing['beforeRead']): TrailScrubbing {
    if (judge === undefined || isLeft === true) return { judge, isThorough: isLeft, marksTiles: true, beforeRead }
    const cached: typeof judge = async (asked) => {
      const name = toHex(
        sha256(utf8([origin, ...asked.map(({ leaf, commands }) => `${leaf} ${commands.join()}`)].join(';'))),
      )
      // A scrub asks only about missing bodies, for which both reasons mean the same.
      if (this.#explained.get(name)) return asked.map(({ commands }) => commands.map(() => 'expired'))
      const verdicts = await judge(asked)
      if (verdicts.flat().every(isBodyGone)) this.#explained.set(name, true)
      return verdicts
    }
    return { judge: cached, marksTiles: true, beforeRead }
  }

  /** Accepts a loss durably. Its tiles close after one more search. @returns false if this node has no loss of that name. */
  async acceptLoss(name: string): Promise<boolean> {
    const trail = this.#options.trails()?.find((each) => lossOf(each, lostIn(each)).name === name)
    if (trail === undefined) return false
    const bodies = lostIn(trail)
    await trail.store.storeMarks(bodies)
    for (const { leaf } of bodies) this.#repairs.add(trail.origin, Math.floor(leaf / tileWidthMax))
    this.#options.logger.warn({ name, origin: trail.origin }, 'an operator has accepted the loss of values')
    return true
  }

  tick(): void {
    const { trails, clock, bytesPerSecond } = this.#options
    const now = clock.monotonic()
    if (this.#stopped) return
    if (now >= this.#lookAt) {
      this.#lookAt = now + lookMs
      this.#repairs.look(() => trails() ?? [])
      this.#restored.look()
      this.#checker.look(trails() ?? [])
      if (this.#hasGroups) this.#aborted.look(trails()?.map(({ store }) => store) ?? [])
      this.#mark(now)
      this.#readingLosses ??= this.cuts
        .look(trails() ?? [])
        .catch(this.#failed)
        .finally(() => (this.#readingLosses = undefined))
      this.#scrubbingNotes ??= this.#scrubNotes()
        .catch(this.#failed)
        .finally(() => (this.#scrubbingNotes = undefined))
    }
    // A repair reads the disk too, and comes first.
    if (bytesPerSecond === 0 || now < this.#dueAt || this.#repairs.isWorking) return
    this.#resume?.()
    this.#working ??= this.#scrub()
      .catch(this.#failed)
      .finally(() => (this.#working = undefined))
  }

  readonly #failed = (error: unknown): void => {
    // A snapshot has replaced the trail, or its group has left. The position stays.
    if (!this.#stopped && errorCode(error) !== 'ERR_STORAGE_CLOSED') this.#options.onFatal(error)
  }

  /** Every proof from an ended log needs its checkpoint, so notes do not wait for their turn in a pass. */
  async #scrubNotes(): Promise<void> {
    for (const { store, isIntactNote } of this.#options.trails() ?? []) {
      if (isIntactNote === undefined || this.#notesScrubbed.has(store) || this.#stopped) continue
      await store.scrubNotes(isIntactNote)
      this.#notesScrubbed.add(store)
    }
  }

  /** Continues to the end of the pass, or until the trails cannot be judged. */
  async #scrub(): Promise<void> {
    const { trails, clock, logger } = this.#options
    for (let all = trails(); all !== undefined && !this.#stopped; all = trails()) {
      const { origin, tile, passedAt } = this.#position
      const isLeft = (each: LocalTrail): boolean =>
        each.origin > origin || (each.origin === origin && tile * tileWidthMax <= each.store.size)
      const [trail] = all.filter(isLeft).sort((a, b) => (a.origin < b.origin ? -1 : 1))
      if (trail === undefined) {
        this.#notesScrubbed = new WeakSet()
        await this.#scrubNotes()
        // A finished pass must not be reported before the damage that it has found.
        this.#repairs.look(() => trails() ?? [])
        this.#repairs.keepOnly(new Set(all.map((each) => each.origin)))
        this.#position = { origin: '', tile: 0, passedAt: Math.max(0, Math.floor(clock.now())) }
        this.#dueAt = clock.monotonic() + this.#msOf(pauseBytes)
        logger.debug({}, 'all trails were scrubbed')
        return
      }
      const next = trail.origin === origin ? tile : 0
      await trail.store
        .scrub(
          next,
          this.#scrubbing(trail, (bytes) => this.#turn(bytes)),
        )
        .catch(unlessUnavailable)
      if (this.#hasGroups) await this.#aborted.repeat(trail.store, next)
      this.#position = { origin: trail.origin, tile: next + 1, passedAt }
      // Tiles in an archive are skipped without a read, and must not hold up the event loop.
      await this.#turn(0)
    }
  }

  /** Waits until the bytes before this read have had their time. A tick can be late, so up to a second is made up for. */
  #turn(bytes: number): void | Promise<void> {
    const now = this.#options.clock.monotonic()
    const isDue = this.#stopped || this.#dueAt <= now
    this.#dueAt = Math.max(this.#dueAt, now - 1000) + this.#msOf(Math.max(bytes, readBytesMin))
    this.#counts.scrubbedBytes += bytes
    if (isDue) return undefined
    return new Promise((resolve) => (this.#resume = resolve))
  }

  #msOf(bytes: number): number {
    return (1000 * bytes) / Math.max(1, this.#options.bytesPerSecond)
  }

  /** Stores new unrepaired damage at once, and the position from time to time. */
  #mark(now: number, isLast = false): void {
    const { marker, logger } = this.#options
    const damaged = this.#repairs.pending
      .slice(0, damagedTilesMax)
      .map(({ origin, tile, path }) => ({ origin, tile, path }))
    const stored = marker.read() ?? firstPosition
    const hasMoved = (['origin', 'tile', 'passedAt'] as const).some((field) => stored[field] !== this.#position[field])
    const isDue = namesOf(damaged) !== this.#marked.damaged || (hasMoved && (isLast || now >= this.#marked.at + markMs))
    if (!isDue || this.#marking !== undefined) return
    this.#marked = { at: now, damaged: namesOf(damaged) }
    this.#marking = marker
      .write({ ...this.#position, damaged })
      // Losing the marker only repeats work, so a full disk must not stop the node here.
      .catch((error: unknown) => logger.warn({ err: error }, 'the position of the trail scrubber could not be stored'))
      .finally(() => (this.#marking = undefined))
  }

  /** Begins no further work. */
  halt(): void {
    this.#stopped = true
    this.#repairs.stop()
    this.#checker.stop()
    this.#aborted.stop()
    this.#resume?.()
  }

  /** Resolves when the position is stored. A read in progress ends when its trail is closed. */
  async stop(): Promise<void> {
    const wasHalted = this.#stopped
    this.halt()
    await this.#marking
    if (!wasHalted) this.#mark(this.#options.clock.monotonic(), true)
    await this.#marking
  }
}

const namesOf = (damaged: readonly DamagedTile[]): string =>
  damaged.map(({ origin, tile }) => `${origin} ${tile}`).join()

/** The archive is down, or a full disk has refused the marker file. Both have findings of their own, and the next pass returns. */
function unlessUnavailable(error: unknown): void {
  if (errorCode(error) !== 'ERR_UNAVAILABLE') throw error
}
