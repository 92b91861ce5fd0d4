/**
 * Drops the values that were replaced, were deleted or have expired longer ago than their namespace keeps them.
 *
 * The state does not say when a value was replaced, but the trails do. A round reads them from the oldest leaf on,
 * those of predecessors first, and drops a value when it meets a later write of its key that is old enough. It skips
 * the packs in which an earlier round has left no value, because their writes have been met already.
 *
 * Invariant: a body is dropped only on the evidence of published leaves. A pack that is missing or damaged can delay a
 * drop, and never hastens one.
 */
import { toHex } from '@cipherlog/core'
import { expiryOf, verdicts } from '@cipherlog/format'
import { packLeaves } from '../erase/erased-leaves.ts'
import {
  changeablePacks,
  restFactor,
  retryTicks,
  waitMs,
  type RetentionSweepOptions,
  type SweptLog,
} from './retention-sweep.ts'
import type { ErasableTrail } from '../erase/erasable-trail.ts'
import { groupByLeaf, isClosed, isUnreadable, SweptPack, type BundleLeaf } from './swept-pack.ts'
import { logTimeAt } from '../trail-leaves.ts'
import { RoundTimer } from './round-timer.ts'

/** The number of bodies whose positions a round holds in memory, beyond those of one pack. */
const bodiesMax = 250_000
/** Ticks between two calls of {@link ValueSweep.tick}. */
export const valueTicks = 10

export interface ValueSweepOptions extends RetentionSweepOptions {
  /** Returns the trails of the log's predecessors by generation, oldest first. */
  readonly olderTrails: () => ReadonlyMap<number, ErasableTrail>
  /** Whether the trails of all predecessors are here. Default: they are. */
  readonly hasOlderTrails?: () => boolean
  readonly bodiesMax?: number
}

interface Pack {
  readonly trail: ErasableTrail
  readonly generation: number
  readonly number: number
  /** The published leaves of its trail. */
  readonly size: number
  /** False while a snapshot contains its leaves. */
  readonly mayChange: boolean
  /** Its bodies that a later round may have to drop. */
  kept: number
  hasFailed: boolean
}

interface Body {
  readonly pack: Pack
  readonly leaf: number
  readonly command: number
}

/** A body with the log time at which its retention ends. */
type DueBody = Body & { readonly at: number }

/** One reading of the trails. */
interface Pass {
  /** The log time at which the round began. */
  readonly now: number
  /** By key: a replaced value whose replacement has not been met yet. */
  readonly waiting: Map<string, Body>
  readonly outdated: DueBody[]
}

export class ValueSweep {
  readonly #log: SweptLog
  readonly #options: ValueSweepOptions
  readonly #timer: RoundTimer
  #ticks = 0
  /** Ticks before which no round begins for a lack of space, and before which none begins at all. */
  #restsUntil = 0
  #retryAt = 0
  #working: Promise<void> | undefined
  #stopped = false

  constructor(log: SweptLog, options: ValueSweepOptions) {
    this.#log = log
    this.#options = options
    this.#timer = new RoundTimer(() => log.ledger.logTime, options.time)
  }

  /** Runs a round, if one is due. Never rejects. */
  async tick(): Promise<void> {
    this.#ticks += valueTicks
    if (this.#working !== undefined || this.#stopped || this.#ticks < this.#retryAt) return
    const { ledger, trail, replica } = this.#log
    const { progress, reserve, olderTrails, hasOlderTrails, onFatal } = this.#options
    const periods = ledger.retention.periodsOfValues
    if (periods.size === 0 || ledger.successors.length > 0) return
    const publishedSize = Math.min(replica.publishedSize, trail.size)
    if (publishedSize <= trail.trailFrom) return
    const older = olderTrails()
    const isWhole = hasOlderTrails?.() !== false && [trail, ...older.values()].every(({ trailFrom }) => trailFrom === 0)
    const conditions = [...periods, ...Array.from(older, ([generation, { size }]) => [generation, size])].join(' ')
    if (isWhole && conditions !== progress.valueRound.conditions) {
      progress.forgetEmptied()
      progress.valueRound = { ...progress.valueRound, conditions, nextPacks: 0 }
    }
    const keepMs = Math.min(...periods.values())
    const last = progress.valueRound
    const isUrgent = reserve.isShort && this.#ticks >= this.#restsUntil
    const contents = `${publishedSize} ${changeablePacks(this.#log)} ${progress.invalidations} ${conditions}`
    const isLate =
      (isUrgent && publishedSize > last.publishedSize) || this.#timer.isDue(last.logTime, waitMs(keepMs), contents)
    if (!isLate && !(isWhole && changeablePacks(this.#log) >= last.nextPacks)) return
    this.#timer.begin(contents)
    this.#working = this.#round(older, { publishedSize, keepMs, isWhole })
      .catch((error: unknown) => {
        this.#timer.lookAgainAt(0)
        if (this.#stopped || isClosed(error)) return
        if (isUnreadable(error)) this.#retryAt = this.#ticks + retryTicks
        else onFatal(error)
      })
      .finally(() => (this.#working = undefined))
    await this.#working
  }

  /** Resolves when no trail is used any more. */
  async stop(): Promise<void> {
    this.#stopped = true
    await this.#working
  }

  /** @param of.keepMs - the shortest retention period. */
  async #round(
    older: ReadonlyMap<number, ErasableTrail>,
    {
      publishedSize,
      keepMs,
      isWhole,
    }: { readonly publishedSize: number; readonly keepMs: number; readonly isWhole: boolean },
  ): Promise<void> {
    const [{ trail, ledger }, { progress }] = [this.#log, this.#options]
    const [began, changeable, { invalidations }] = [this.#ticks, changeablePacks(this.#log), progress]
    const packs = [
      ...[...older].flatMap(([generation, each]) => this.#packsOf(each, generation, each.size, Infinity)),
      ...this.#packsOf(trail, ledger.generation, publishedSize, changeable),
    ]
    const now = ledger.logTime
    for (let rest = packs; rest.length > 0;) {
      rest = await this.#pass(rest, { now, waiting: new Map(), outdated: [] }, keepMs)
    }
    if (this.#stopped) return
    this.#restsUntil = this.#ticks + restFactor * (this.#ticks - began)
    // The values of a pack that was not read still need the writes in all later packs.
    const failedAt = packs.findIndex(({ hasFailed }) => hasFailed)
    if (failedAt !== -1) this.#retryAt = this.#restsUntil + retryTicks
    if (failedAt !== -1) this.#timer.lookAgainAt(0)
    const isCurrent = isWhole && invalidations === progress.invalidations
    const read = isCurrent ? packs.slice(0, failedAt === -1 ? packs.length : failedAt) : []
    const emptied = read.filter(({ kept, mayChange }) => kept === 0 && mayChange)
    for (const { generation, number } of emptied) progress.of(generation).emptied.add(number)
    // The next round comes when there are as many new packs as old ones, so a write costs the same in any trail.
    const left = packs.filter(({ mayChange }) => mayChange).length - emptied.length
    const nextPacks = isCurrent && failedAt === -1 ? changeable + Math.max(1, left) : 0
    progress.valueRound = { ...progress.valueRound, logTime: this.#timer.finishedAt, publishedSize, nextPacks }
    progress.changed()
  }

  #packsOf(trail: ErasableTrail, generation: number, size: number, changeable: number): Pack[] {
    const { emptied } = this.#options.progress.of(generation)
    return [...emptied.missing(Math.ceil(trail.trailFrom / packLeaves), Math.ceil(size / packLeaves))]
      .reverse()
      .map((number) => ({ trail, generation, number, size, mayChange: number < changeable, kept: 0, hasFailed: false }))
  }

  /** @returns the packs whose values found no room in memory, and need another pass. */
  async #pass(packs: readonly Pack[], pass: Pass, keepMs: number): Promise<Pack[]> {
    const max = this.#options.bodiesMax ?? bodiesMax
    let judged = 0
    for (const [at, pack] of packs.entries()) {
      if (this.#stopped) return []
      const isJudged = judged === at && pass.waiting.size < max
      if (isJudged) judged++
      else if (pass.waiting.size === 0) break
      await unlessUnreadable(pack, async () => {
        const earliest = (await logTimeAt(pack.trail, pack.number * packLeaves)) + keepMs
        if (earliest > this.#timer.horizon) {
          pack.kept = Infinity
          return this.#timer.lookAgainAt(earliest)
        }
        for (const leaf of await new SweptPack(pack.trail, pack.number).bundles(pack.size))
          this.#see(pack, leaf, pass, isJudged && pack.mayChange)
      })
      if (pass.outdated.length >= max) await this.#drop(pass.outdated.splice(0), pass.now)
    }
    await this.#drop(pass.outdated, pass.now)
    return packs.slice(judged)
  }

  /** @param isJudged - if false, the commands only count as replacements of earlier values. */
  #see(pack: Pack, { leaf, record, bundle }: BundleLeaf, { now, waiting, outdated }: Pass, isJudged: boolean): void {
    const { retention, erasures } = this.#log.ledger
    const erased = isJudged ? erasures.of(leaf, bundle) : []
    for (const [command, head] of bundle.heads.entries()) {
      const keepMs = retention.keepMsAfterEnd(head, bundle.generation)
      if (keepMs === undefined) continue
      const isApplied = record.verdicts![command] === verdicts.applied
      const at = record.logTime + keepMs
      const isOld = at <= this.#timer.horizon
      if (!isOld) this.#timer.lookAgainAt(at)
      const key = `${head.namespace} ${toHex(head.key!)}`
      const replaced = isApplied && isOld ? waiting.get(key) : undefined
      if (replaced !== undefined) {
        outdated.push({ ...replaced, at })
        waiting.delete(key)
      }
      if (!isJudged || (at <= now && erased.includes(command))) continue
      pack.kept++
      if (!isOld) continue
      const dueAt = isApplied && head.op === 'put' ? Math.max(at, expiryOf(head, record.logTime) + keepMs) : at
      // After the restore of a group, a trail may have later writes that were lost. So the state must agree.
      const isReplaced = retention.isReplaced(leaf, bundle, command)
      if (dueAt > this.#timer.horizon) {
        this.#timer.lookAgainAt(dueAt)
        if (isReplaced) waiting.set(key, { pack, leaf, command })
      } else if (isReplaced || dueAt > now) outdated.push({ pack, leaf, command, at: dueAt })
    }
  }

  /** Drops the bodies that are due by the log time `now`. The others wait for an entry. */
  async #drop(bodies: readonly DueBody[], now: number): Promise<void> {
    for (const [pack, ofPack] of Map.groupBy(bodies, (body) => body.pack)) {
      if (this.#stopped) return
      await unlessUnreadable(pack, async () => {
        const present = await new SweptPack(pack.trail, pack.number).present(ofPack)
        for (const { at } of present) if (at > now) this.#timer.foundDue(at)
        const outdated = groupByLeaf(present.filter(({ at }) => at <= now))
        await this.#options.progress.drop(pack.generation, pack.trail, outdated, now)
        pack.kept -= ofPack.filter(({ at }) => at <= now).length
      })
    }
  }
}

async function unlessUnreadable(pack: Pack, work: () => Promise<void>): Promise<void> {
  try {
    await work()
  } catch (error) {
    if (!isUnreadable(error)) throw error
    pack.hasFailed = true
  }
}
