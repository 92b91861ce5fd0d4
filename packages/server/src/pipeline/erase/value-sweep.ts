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
import { decode, toHex } from '@cipherlog/core'
import { commandArguments, expiryTime, verdicts, type CommandHead } from '@cipherlog/format'
import { zeroedInLeaf } from '@cipherlog/storage'
import {
  changeablePacks,
  restFactor,
  retryTicks,
  waitMs,
  type RetentionSweepOptions,
  type SweptLog,
} from './retention-sweep.ts'
import type { ErasableTrail } from './erasable-trail.ts'
import { packLeaves } from './sweep-progress.ts'
import { isClosed, isUnreadable, readEach, SweptPack, type BundleLeaf } from './swept-pack.ts'
import { logTimeAt } from '../read/trail-leaves.ts'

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

/** One reading of the trails. */
interface Pass {
  /** The log time of the newest published leaf. */
  readonly now: number
  /** By key: a replaced value whose replacement has not been met yet. */
  readonly waiting: Map<string, Body>
  readonly outdated: Body[]
}

export class ValueSweep {
  readonly #log: SweptLog
  readonly #options: ValueSweepOptions
  #ticks = 0
  /** Ticks before which no round begins for a lack of space, and before which none begins at all. */
  #restsUntil = 0
  #retryAt = 0
  #working: Promise<void> | undefined
  #stopped = false

  constructor(log: SweptLog, options: ValueSweepOptions) {
    this.#log = log
    this.#options = options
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
    const isLate = publishedSize > last.publishedSize && (isUrgent || ledger.logTime > last.logTime + waitMs(keepMs))
    if (!isLate && !(isWhole && changeablePacks(this.#log) >= last.nextPacks)) return
    this.#working = this.#round(older, { publishedSize, keepMs, isWhole })
      .catch((error: unknown) => {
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
    const now = await logTimeAt(trail, publishedSize - 1)
    for (let rest = packs; rest.length > 0;) {
      rest = await this.#pass(rest, { now, waiting: new Map(), outdated: [] }, keepMs)
    }
    if (this.#stopped) return
    this.#restsUntil = this.#ticks + restFactor * (this.#ticks - began)
    // The values of a pack that was not read still need the writes in all later packs.
    const failedAt = packs.findIndex(({ hasFailed }) => hasFailed)
    if (failedAt !== -1) this.#retryAt = this.#restsUntil + retryTicks
    const isCurrent = isWhole && invalidations === progress.invalidations
    const read = isCurrent ? packs.slice(0, failedAt === -1 ? packs.length : failedAt) : []
    const emptied = read.filter(({ kept, mayChange }) => kept === 0 && mayChange)
    for (const { generation, number } of emptied) progress.of(generation).emptied.add(number)
    // The next round comes when there are as many new packs as old ones, so a write costs the same in any trail.
    const left = packs.filter(({ mayChange }) => mayChange).length - emptied.length
    const nextPacks = isCurrent && failedAt === -1 ? changeable + Math.max(1, left) : 0
    progress.valueRound = { ...progress.valueRound, logTime: now, publishedSize, nextPacks }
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
        if (pass.now - (await logTimeAt(pack.trail, pack.number * packLeaves)) < keepMs) pack.kept = Infinity
        else for (const leaf of await bundlesIn(pack)) this.#see(pack, leaf, pass, isJudged && pack.mayChange)
      })
      if (pass.outdated.length >= max) await this.#drop(pass.outdated.splice(0))
    }
    await this.#drop(pass.outdated)
    return packs.slice(judged)
  }

  /** @param isJudged - if false, the commands only count as replacements of earlier values. */
  #see(pack: Pack, { leaf, record, bundle }: BundleLeaf, { now, waiting, outdated }: Pass, isJudged: boolean): void {
    const { retention, erasures } = this.#log.ledger
    const erased = isJudged && erasures.newest !== undefined ? erasures.of(leaf, bundle) : []
    for (const [command, head] of bundle.heads.entries()) {
      const keepMs = retention.keepMsAfterEnd(head, bundle.generation)
      if (keepMs === undefined) continue
      const isApplied = record.verdicts![command] === verdicts.applied
      const isOld = now - record.logTime >= keepMs
      const key = `${head.namespace} ${toHex(head.key!)}`
      const replaced = isApplied && isOld ? waiting.get(key) : undefined
      if (replaced !== undefined) {
        outdated.push(replaced)
        waiting.delete(key)
      }
      if (!isJudged || (isOld && erased.includes(command))) continue
      pack.kept++
      // After the restore of a group, a trail may have later writes that were lost. So the state must agree.
      if (!isOld || !retention.isReplaced(leaf, bundle, command)) continue
      const isValue = isApplied && head.op === 'put'
      if (!isValue || now - expiryOf(head, record.logTime) >= keepMs) outdated.push({ pack, leaf, command })
      else waiting.set(key, { pack, leaf, command })
    }
  }

  async #drop(bodies: readonly Body[]): Promise<void> {
    for (const [pack, ofPack] of Map.groupBy(bodies, (body) => body.pack)) {
      if (this.#stopped) return
      await unlessUnreadable(pack, async () => {
        const files = new SweptPack(pack.trail, pack.number)
        const present = await readEach([...Map.groupBy(ofPack, ({ leaf }) => leaf)], async ([leaf, ofLeaf]) => {
          const found = (await files.mayHaveBodies(leaf)) ? await files.bundle(leaf) : undefined
          if (found === undefined) return { leaf, commands: [] }
          const zeroed = zeroedInLeaf(found.bundle, await files.body(leaf))
          const commands = ofLeaf.map(({ command }) => command).filter((command) => !zeroed.includes(command))
          return { leaf, commands: commands.sort((a, b) => a - b) }
        })
        const outdated = present.filter(({ commands }) => commands.length > 0)
        if (outdated.length > 0) await pack.trail.erase(outdated)
        pack.kept -= ofPack.length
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

async function bundlesIn({ trail, number, size }: Pack): Promise<BundleLeaf[]> {
  const pack = new SweptPack(trail, number)
  return (await readEach(pack.leaves(size), (leaf) => pack.bundle(leaf))).filter((found) => found !== undefined)
}

/** The log time at which the value of an applied put expires. */
function expiryOf({ args }: CommandHead, logTime: number): number {
  const expiry = args && decode(commandArguments, args).expiry
  return expiry === undefined ? Infinity : expiryTime(expiry, logTime)
}
