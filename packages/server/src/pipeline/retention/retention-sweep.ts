/**
 * Drops the bodies whose retention has expired (machine/src/state/retention.ts), in the background. Values that stay
 * for a while after their end are left to value-sweep.ts.
 *
 * Each pack of 256 leaves is scanned once, soon after the kept snapshots have passed it, and the bytes of the bodies
 * that must stay are counted. A round scans the packs that still have such bodies again. It begins when that count has doubled,
 * when deletions may have halved it, when enough time has passed, or when space is short. So a trail holds about twice what
 * its namespaces retain, and a write costs the same however long the trail is.
 *
 * A round ends with the packs that the snapshots have not passed, in which it drops only overdue bodies (overdue-bodies.ts).
 *
 * The newest packs come first, so that a long trail does not delay them. A pack that cannot be read is tried again later.
 *
 * Invariant: a body is dropped only after a published checkpoint covers the command that replaced it, so that a copy of
 * the trail shows why it is missing.
 */
import type { Logger } from '@cipherlog/core'
import { expiryOf, trailFromOf } from '@cipherlog/format'
import type { Ledger } from '@cipherlog/machine'
import { zeroedInLeaf, type ErasedBodies, type TrailStore } from '@cipherlog/storage'
import { packLeaves } from '../erase/erased-leaves.ts'
import type { OwnSnapshots } from '../snapshots/own-snapshots.ts'
import type { DiskReserve } from '../space/disk-reserve.ts'
import type { ErasableTrail } from '../erase/erasable-trail.ts'
import { PackRanges } from './pack-ranges.ts'
import type { KeptBodies, LogProgress, TrailProgress } from './sweep-progress.ts'
import { groupByLeaf, isClosed, isUnreadable, readEach, SweptPack, type BundleLeaf } from './swept-pack.ts'
import { logTimeAt } from '../trail-leaves.ts'
import { OverdueBodies, overdueMs, type OverdueBody } from './overdue-bodies.ts'
import { RoundTimer, type SweepTime } from './round-timer.ts'

/** The number of packs whose bodies are dropped together. Each drop waits for a checkpoint. */
const packsAtOnce = 16
/** Neither growth nor deletions begin a round for less than this. */
const keptBytesMin = 16 * 1024 * 1024
/** After this fraction of the shortest retention time a round begins anyway, and a snapshot is requested. */
const roundShare = 1 / 8
const roundMsMin = 3_600_000
/** The time between rounds if a namespace keeps only the newest values. */
const roundMsNewest = 86_400_000
/** Ticks until an idle log is checked again. */
const pauseTicks = 10
/** Ticks until a pack that could not be read is tried again. */
export const retryTicks = 600
/** A round that deletions or a lack of space ask for waits this many times as long as the last one took. */
export const restFactor = 4

export interface SweptLog {
  readonly ledger: Pick<Ledger, 'retention' | 'erasures' | 'treeSize' | 'logTime' | 'successors' | 'generation'>
  readonly trail: ErasableTrail & Partial<Pick<TrailStore, 'held'>>
  /** The trail is that of an earlier log, whose last pack never fills. */
  readonly isEnded?: boolean
  readonly replica: { readonly deletions: number; readonly publishedSize: number }
  readonly ownSnapshots: Pick<OwnSnapshots, 'oldestTreeSize' | 'request' | 'renew'>
  readonly areVotersConnected: boolean
}

export interface RetentionSweepOptions {
  readonly progress: LogProgress
  /** Default: only writes move the time. */
  readonly time?: SweepTime | undefined
  readonly reserve: Pick<DiskReserve, 'isShort' | 'worthwhileBytes'>
  readonly logger: Logger
  readonly onFatal: (error: unknown) => void
}

interface LookedAt {
  readonly pack: number
  readonly outdated: readonly ErasedBodies[]
  readonly outdatedBytes: number
  readonly kept: KeptBodies
}

/** `newest`: the packs that snapshots still contain, or have not passed. */
type Purpose = 'scan' | 'round' | 'newest'

interface Found {
  readonly packs: readonly LookedAt[]
  readonly size: number
  readonly purpose: Purpose
}

export class RetentionSweep {
  readonly #log: SweptLog
  readonly #generation: number
  readonly #options: RetentionSweepOptions
  readonly #progress: TrailProgress
  /** The packs that the round has yet to scan, the newest last. */
  #round: number[]
  /** Whether a round has begun since the start, and has not ended. */
  #isInRound = false
  readonly #timer: RoundTimer
  /** The result of a scan, which waits for a checkpoint of its size. */
  #found: Found | undefined
  /** The packs that could not be read, and the ticks before which neither they nor any others are scanned. */
  #failed = { packs: new PackRanges(), retryAt: 0, scanAt: 0 }
  /** The deletions of this replica object that are counted. */
  #counted: { readonly replica: object; readonly deletions: number } | undefined
  /** The sizes of the tree at the last round and at the last look at the newest packs. */
  readonly #sizeAt = { round: 0, newest: 0 }
  /** Log time of the last request for a snapshot. */
  #requestedAt: number
  #ticks = 0
  #roundBegan = 0
  /** The ticks before which deletions or a lack of space begin no round, and no look at the newest packs. */
  readonly #restsUntil = { round: 0, newest: 0 }
  #working: Promise<void> | undefined
  #pause = 0
  #stopped = false

  /** @param generation - the generation of the log whose trail it sweeps. */
  constructor(log: SweptLog, generation: number, options: RetentionSweepOptions) {
    this.#log = log
    this.#generation = generation
    this.#options = options
    this.#progress = options.progress.of(generation)
    this.#round = this.#restOfRound()
    this.#timer = new RoundTimer(() => log.ledger.logTime, options.time)
    this.#requestedAt = log.ledger.logTime
  }

  /** Does the next step, if there is one. */
  tick(): void {
    this.#ticks++
    if (this.#working !== undefined || this.#stopped || this.#pause-- > 0) return
    const step = this.#nextStep()
    this.#pause = step === undefined ? pauseTicks : 0
    this.#working = step
      ?.catch((error: unknown) => {
        this.#found = undefined
        if (!this.#stopped && !isClosed(error)) this.#options.onFatal(error)
      })
      .finally(() => (this.#working = undefined))
  }

  #nextStep(): Promise<void> | undefined {
    const { ledger, trail, replica } = this.#log
    // The newest values of an ended log are in the state of its successors.
    if (ledger.successors.length > 0 || trail.size === 0) return undefined
    this.#followPeriods()
    const keepMs = ledger.retention.keepMsMin
    if (keepMs === undefined) return undefined
    const end = changeablePacks(this.#log)
    this.#followTrail(end)
    this.#countDeletions()
    if (this.#found !== undefined) {
      return replica.publishedSize < this.#found.size ? undefined : this.#drop(this.#found)
    }
    const unscanned = this.#unscanned(end)
    if (unscanned.length > 0) return this.#look(unscanned, 'scan')
    if (this.#round.length === 0 && !this.#isInRound && this.#isRoundDue(keepMs)) this.#beginRound(end)
    if (this.#round.length > 0) return this.#look(this.#round.slice(-packsAtOnce), 'round')
    // The leaves of an open batch can be old too, if the hosts have slept.
    const isPublished = replica.publishedSize >= Math.min(this.#sizeAt.round, ledger.treeSize)
    if (this.#isInRound && isPublished) return this.#endRound(end, keepMs)
    if (this.#mustSweepNewest) return this.#lookAtNewest(end)
    return this.#isSnapshotDue(keepMs) ? this.#requestSnapshot() : undefined
  }

  /** A new or shorter retention concerns bodies that no scan has counted, or that are outdated sooner. */
  #followPeriods(): void {
    const { retention, logTime } = this.#log.ledger
    const [before, { periods }] = [this.#progress.periods, retention]
    if (periods.size === before.size && [...periods].every(([name, keepMs]) => before.get(name) === keepMs)) return
    this.#progress.periods = periods
    this.#found = undefined
    this.#options.progress.changed()
    if (![...periods].some(([name, keepMs]) => keepMs < (before.get(name) ?? Infinity))) return
    this.#progress.forget(0, Infinity)
    this.#progress.roundAt = logTime
    this.#progress.roundEnd = 0
    this.#round = []
  }

  /** The last pack of an ended log may have grown, and the packs after the snapshots are written again in a rebuild. */
  #followTrail(end: number): void {
    const [{ trail, isEnded }, progress] = [this.#log, this.#progress]
    if (isEnded === true && trail.size !== progress.size) {
      const pack = Math.floor(Math.min(trail.size, progress.size) / packLeaves)
      this.#options.progress.invalidate(this.#generation, pack, Infinity)
      progress.size = trail.size
      this.#options.progress.changed()
    }
    if ((progress.scanned.ranges.at(-1)?.[1] ?? 0) > end)
      this.#options.progress.invalidate(this.#generation, end, Infinity)
  }

  #countDeletions(): void {
    const { replica } = this.#log
    const added = replica.deletions - (this.#counted?.replica === replica ? this.#counted.deletions : 0)
    this.#counted = { replica, deletions: replica.deletions }
    if (added === 0 || this.#progress.keptBytes === 0) return
    this.#progress.deletions += added
    this.#options.progress.changed()
  }

  /** The next packs that were never scanned. Those in the gap of the trail are still on their way here. */
  #unscanned(end: number): number[] {
    const failed = this.#failed
    if (this.#ticks < failed.scanAt) return []
    const packs: number[] = []
    const [{ trailFrom, held = 0 }, { scanned }] = [this.#log.trail, this.#progress]
    for (const missing of [
      scanned.missing(trailFrom / packLeaves, end),
      scanned.missing(0, Math.min(end, held / packLeaves)),
    ]) {
      for (const pack of missing) {
        if (!failed.packs.has(pack) && packs.push(pack) === packsAtOnce) return packs
      }
    }
    if (packs.length === 0 && this.#ticks >= failed.retryAt) failed.packs.remove(0, Infinity)
    return packs
  }

  #isRoundDue(keepMs: number): boolean {
    const { keptBytes, keptAfterRound, deletedBytesMax, roundAt } = this.#progress
    const { treeSize } = this.#log.ledger
    if (keptBytes === 0 && this.#log.isEnded === true) return false
    if (this.#timer.isDue(roundAt, waitMs(keepMs), this.#contents)) return true
    if (keptBytes === 0) return false
    if (keptBytes > 2 * keptAfterRound + keptBytesMin) return true
    if (this.#ticks < this.#restsUntil.round) return false
    if (this.#options.reserve.isShort && treeSize !== this.#sizeAt.round) return true
    return deletedBytesMax >= Math.max(keptBytesMin, keptBytes / 2)
  }

  get #contents(): string {
    return `${this.#log.replica.publishedSize} ${this.#log.ledger.treeSize} ${this.#options.progress.invalidations}`
  }

  #beginRound(end: number): void {
    this.#timer.begin(this.#contents)
    this.#isInRound = true
    const { logTime, treeSize } = this.#log.ledger
    this.#progress.roundAt = logTime
    this.#progress.roundEnd = end
    this.#progress.deletions = 0
    this.#round = this.#restOfRound()
    this.#sizeAt.round = treeSize
    this.#roundBegan = this.#ticks
  }

  async #endRound(end: number, keepMs: number): Promise<void> {
    const { trail, ledger, isEnded } = this.#log
    const [size, overdue] = [isEnded === true ? 0 : this.#publishedSize, new OverdueBodies(ledger.retention)]
    // A longer retention may follow while the packs are read, so the time must be of the same moment as the periods.
    const { logTime } = ledger
    for (let pack = Math.max(end, trail.trailFrom / packLeaves); pack * packLeaves < size && !this.#stopped; pack++) {
      await this.#unlessUnreadable(pack, async () => {
        const earliest = (await logTimeAt(trail, pack * packLeaves)) + keepMs + overdueMs
        if (earliest > this.#timer.horizon) return this.#timer.lookAgainAt(earliest)
        const bundles = await new SweptPack(trail, pack).bundles(size)
        await this.#dropOverdue(
          bundles.flatMap((bundle) => overdue.see(bundle)),
          logTime,
        )
      })
    }
    if (this.#stopped) return
    this.#isInRound = false
    this.#progress.roundAt = this.#timer.finishedAt
    this.#options.progress.changed()
  }

  async #dropOverdue(bodies: readonly OverdueBody[], logTime: number): Promise<void> {
    const [{ trail, ledger }, timer] = [this.#log, this.#timer]
    for (const { at } of bodies) if (at > timer.horizon) timer.lookAgainAt(at)
    const due = bodies.filter(({ at }) => at <= timer.horizon)
    for (const [pack, ofPack] of Map.groupBy(due, ({ leaf }) => Math.floor(leaf / packLeaves))) {
      const present = await new SweptPack(trail, pack).present(ofPack)
      for (const { at } of present) if (at > logTime) timer.foundDue(at)
      const { retention } = ledger
      const outdated = present.filter(
        ({ at, leaf, bundle, command }) => at <= logTime && retention.isReplaced(leaf, bundle, command),
      )
      await this.#options.progress.drop(this.#generation, trail, groupByLeaf(outdated), logTime)
    }
  }

  #restOfRound(): number[] {
    const { keptPacks, roundEnd } = this.#progress
    return [...keptPacks].filter((pack) => pack < roundEnd).sort((a, b) => a - b)
  }

  /**
   * The newest packs may hold the upload that has filled the disk, and a log that takes no writes never passes them. Dropping
   * their bodies is the last resort: until the pack is full, this replica's snapshots then differ from those of replicas that
   * kept the bodies. So no voter may be away, whose return that would delay (edge-as-of.ts).
   */
  get #mustSweepNewest(): boolean {
    const { ledger, isEnded } = this.#log
    const isNews = ledger.treeSize !== this.#sizeAt.newest && this.#ticks >= this.#restsUntil.newest
    return isEnded !== true && this.#options.reserve.isShort && isNews && this.#log.areVotersConnected
  }

  async #lookAtNewest(end: number): Promise<void> {
    const { trail, ledger } = this.#log
    const from = Math.max(end, trail.trailFrom / packLeaves)
    const [began, { treeSize }, size] = [this.#ticks, ledger, this.#publishedSize]
    await this.#look([...new PackRanges().missing(from, Math.ceil(size / packLeaves))], 'newest')
    if (size === treeSize) this.#sizeAt.newest = treeSize
    this.#restsUntil.newest = this.#ticks + pauseTicks + restFactor * (this.#ticks - began)
    const bytes = this.#found?.packs.reduce((sum, { outdatedBytes }) => sum + outdatedBytes, 0) ?? 0
    if (bytes <= this.#options.reserve.worthwhileBytes) this.#found = undefined
  }

  /** Only published leaves are known to be in the files. */
  get #publishedSize(): number {
    return Math.min(this.#log.trail.size, this.#log.replica.publishedSize)
  }

  /** A log with few writes would take snapshots too rarely. */
  #isSnapshotDue(keepMs: number): boolean {
    const { treeSize, logTime } = this.#log.ledger
    if (this.#log.isEnded === true) return false
    return treeSize >= (changeablePacks(this.#log) + 2) * packLeaves && logTime > this.#requestedAt + waitMs(keepMs)
  }

  async #requestSnapshot(): Promise<void> {
    if (await this.#log.ownSnapshots.request()) this.#requestedAt = this.#log.ledger.logTime
  }

  async #look(numbers: readonly number[], purpose: Purpose): Promise<void> {
    const size = purpose === 'newest' ? this.#publishedSize : this.#log.trail.size
    const packs: LookedAt[] = []
    this.#progress.scanning.clear()
    for (const pack of numbers) {
      if (this.#stopped) return
      if (purpose !== 'newest') this.#progress.scanning.add(pack)
      const { trailFrom, held = 0 } = this.#log.trail
      if (held <= pack * packLeaves && pack * packLeaves < trailFrom) this.#progress.forget(pack, pack + 1)
      else await this.#unlessUnreadable(pack, async () => void packs.push(await this.#lookAt(pack, size)))
    }
    // An archive that is down fails every pack. The rounds must still get their turn.
    if (packs.length === 0) this.#failed.scanAt = this.#ticks + 2 * pauseTicks
    this.#found = { packs, size: this.#log.ledger.treeSize, purpose }
  }

  async #drop({ packs, purpose }: Found): Promise<void> {
    const progress = this.#progress
    for (const { pack, outdated, kept } of packs) {
      await this.#unlessUnreadable(pack, async () => {
        await this.#options.progress.drop(this.#generation, this.#log.trail, outdated, this.#log.ledger.logTime)
        progress.finish(pack, kept)
      })
    }
    this.#found = undefined
    if (purpose === 'newest') return this.#log.ownSnapshots.renew()
    this.#options.progress.changed()
    if (purpose === 'scan') return
    this.#round.splice(-packsAtOnce)
    progress.roundEnd = (this.#round.at(-1) ?? -1) + 1
    if (this.#round.length > 0) return
    progress.keptAfterRound = progress.keptBytes
    this.#restsUntil.round = this.#ticks + restFactor * (this.#ticks - this.#roundBegan)
    this.#options.logger.debug({ keptBytes: progress.keptBytes }, 'bodies whose retention has expired were dropped')
  }

  async #unlessUnreadable(pack: number, work: () => Promise<void>): Promise<void> {
    try {
      await work()
    } catch (error) {
      if (!isUnreadable(error)) throw error
      const failed = this.#failed
      if (failed.packs.ranges.length === 0) {
        failed.retryAt = this.#ticks + retryTicks
        const fields = { err: error, generation: this.#generation, pack }
        this.#options.logger.warn(fields, 'retention cannot read a pack of the trail: trying again later')
      }
      failed.packs.add(pack)
      this.#timer.lookAgainAt(0)
      this.#progress.forget(pack, pack + 1)
    }
  }

  async #lookAt(number: number, size: number): Promise<LookedAt> {
    const { trail, ledger } = this.#log
    const pack = new SweptPack(trail, number)
    let [outdatedBytes, bytes, largest] = [0, 0, 1]
    const outdated = await readEach(pack.leaves(size), async (leaf) => {
      const found = (await pack.mayHaveBodies(leaf)) ? await pack.bundle(leaf) : undefined
      if (found === undefined) return []
      const { bundle, record } = found
      const expired = ledger.retention.outdated(leaf, bundle, ledger.logTime - record.logTime)
      const due = this.#dueByHorizon(found, expired)
      const gone = expired.length + due.length === 0 ? [] : zeroedInLeaf(bundle, await pack.body(leaf))
      for (const { command, at } of due) if (!gone.includes(command)) this.#timer.foundDue(at)
      const commands = expired.filter((command) => !gone.includes(command))
      for (const command of commands) outdatedBytes += bundle.heads[command]!.ciphertext!.bytes
      for (const [command, head] of bundle.heads.entries()) {
        if (ledger.retention.keepMs(head) === undefined || expired.includes(command)) continue
        bytes += head.ciphertext!.bytes
        largest = Math.max(largest, head.ciphertext!.bytes)
      }
      return commands.length > 0 ? [{ leaf, commands }] : []
    })
    const kept = { bytes, sizeClass: Math.ceil(Math.log2(largest)) }
    return { pack: number, outdated: outdated.flat(), outdatedBytes, kept }
  }

  /** The commands that time alone makes outdated by the horizon of the round. The timer learns of the later ones. */
  #dueByHorizon({ bundle, record }: BundleLeaf, expired: readonly number[]): { command: number; at: number }[] {
    const { retention, logTime } = this.#log.ledger
    return bundle.heads.flatMap((head, command) => {
      const keepMs = expired.includes(command) ? undefined : retention.keepMs(head)
      if (keepMs === undefined) return []
      const at = keepMs > 0 ? record.logTime + keepMs : expiryOf(head, record.logTime)
      if (at === Infinity || at <= logTime || !retention.knows(head, bundle.generation)) return []
      if (this.#isInRound && at <= this.#timer.horizon) return [{ command, at }]
      this.#timer.lookAgainAt(at)
      return []
    })
  }

  /** Resolves when the trail is not used any more. */
  async stop(): Promise<void> {
    this.#stopped = true
    await this.#working
  }
}

export const waitMs = (keepMs: number): number =>
  keepMs === 0 ? roundMsNewest : Math.max(roundMsMin, keepMs * roundShare)

/**
 * The first pack that must not be changed yet: snapshots contain the last leaves before them, with equal bytes on all
 * replicas.
 */
export function changeablePacks({ isEnded, trail, ownSnapshots }: SweptLog): number {
  if (isEnded === true) return Math.ceil(trail.size / packLeaves)
  // The snapshot of a peer is listed before it is installed.
  const size = Math.min(ownSnapshots.oldestTreeSize, trail.size)
  return size === 0 ? 0 : trailFromOf(size) / packLeaves
}
