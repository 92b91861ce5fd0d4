/**
 * Drops the values that were replaced, were deleted or have expired longer ago than their namespace keeps them.
 *
 * The state does not say when a value was replaced, but the trails do. A round reads them from the oldest leaf on,
 * those of predecessors first, and drops a value when it meets a later write of its key that is old enough. It skips
 * the packs in which an earlier round has left no value, because their writes have been met already.
 *
 * Invariant: a body is dropped only on the evidence of published leaves. A trail that is missing here can delay a drop,
 * and never hastens one.
 */
import { decode, Semaphore, toHex } from '@cipherlog/core'
import {
  batchRecord,
  commandArguments,
  expiryTime,
  leafKinds,
  leafRecord,
  verdicts,
  type CommandBundle,
  type CommandHead,
  type LeafRecord,
} from '@cipherlog/format'
import { zeroedInLeaf } from '@cipherlog/storage'
import { readLeaf } from '../read/trail-leaves.ts'
import {
  changeablePacks,
  isTransient,
  leavesAtOnce,
  packLeaves,
  waitMs,
  type RetentionSweepOptions,
  type SweptLog,
} from './retention-sweep.ts'
import type { ErasableTrail } from './erasable-trail.ts'

/** The number of bodies whose positions a round holds in memory, beyond those of one pack. */
const bodiesMax = 250_000

export interface ValueSweepOptions extends Pick<RetentionSweepOptions, 'onFatal'> {
  /** Returns the trails of the log's predecessors, oldest first. */
  readonly olderTrails: () => readonly ErasableTrail[]
  readonly bodiesMax?: number
}

interface Pack {
  readonly trail: ErasableTrail
  readonly number: number
  /** The published leaves of its trail. */
  readonly size: number
  /** False while a snapshot contains its leaves. */
  readonly mayChange: boolean
  /** Its bodies that a later round may have to drop. */
  kept: number
}

interface Body {
  readonly pack: Pack
  readonly leaf: number
  readonly command: number
}

interface BundleLeaf {
  readonly leaf: number
  readonly record: LeafRecord
  readonly bundle: CommandBundle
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
  /** The numbers of the packs that have no value left. They hold as long as {@link #conditions} stay the same. */
  #emptied = new WeakMap<ErasableTrail, Set<number>>()
  /** The retention periods, and the leaves that were here, in the last round. */
  #conditions = ''
  #last = { logTime: 0, publishedSize: 0, nextPacks: 0 }
  #working: Promise<void> | undefined
  #stopped = false

  constructor(log: SweptLog, options: ValueSweepOptions) {
    this.#log = log
    this.#options = options
  }

  /** Runs a round, if one is due. Never rejects. */
  async tick(): Promise<void> {
    if (this.#working !== undefined || this.#stopped) return
    const { ledger, trail, replica } = this.#log
    const periods = ledger.retention.periodsOfValues
    const publishedSize = Math.min(replica.status().publishedSize, trail.size)
    if (periods.size === 0 || ledger.successors.length > 0 || publishedSize <= trail.trailFrom) return
    const older = this.#options.olderTrails()
    const conditions = [...periods, trail.trailFrom, ...older.map((each) => [each.trailFrom, each.size])].join(' ')
    const keepMs = Math.min(...periods.values())
    const last = this.#last
    const isLate = publishedSize > last.publishedSize && ledger.logTime > last.logTime + waitMs(keepMs)
    if (conditions !== this.#conditions) this.#emptied = new WeakMap()
    else if (!isLate && changeablePacks(this.#log) < last.nextPacks) return
    this.#working = this.#round(older, publishedSize, keepMs)
      .then(() => void (this.#conditions = conditions))
      .catch((error: unknown) => {
        this.#conditions = ''
        if (!this.#stopped && !isTransient(error)) this.#options.onFatal(error)
      })
      .finally(() => (this.#working = undefined))
    await this.#working
  }

  /** Resolves when no trail is used any more. */
  async stop(): Promise<void> {
    this.#stopped = true
    await this.#working
  }

  /** @param keepMs - the shortest retention period. */
  async #round(older: readonly ErasableTrail[], publishedSize: number, keepMs: number): Promise<void> {
    const { trail } = this.#log
    const changeable = changeablePacks(this.#log)
    const packs = [
      ...older.flatMap((each) => this.#packsOf(each, each.size, Infinity)),
      ...this.#packsOf(trail, publishedSize, changeable),
    ]
    const now = await logTimeAt(trail, publishedSize - 1)
    for (let rest = packs; rest.length > 0;) {
      rest = await this.#pass(rest, { now, waiting: new Map(), outdated: [] }, keepMs)
    }
    const emptied = packs.filter(({ kept, mayChange }) => kept === 0 && mayChange)
    for (const pack of emptied) this.#emptiedOf(pack.trail).add(pack.number)
    // The next round comes when there are as many new packs as old ones, so a write costs the same in any trail.
    const left = packs.filter(({ mayChange }) => mayChange).length - emptied.length
    this.#last = { logTime: now, publishedSize, nextPacks: changeable + Math.max(1, left) }
  }

  #emptiedOf(trail: ErasableTrail): Set<number> {
    const emptied = this.#emptied.get(trail) ?? new Set<number>()
    this.#emptied.set(trail, emptied)
    return emptied
  }

  #packsOf(trail: ErasableTrail, size: number, changeable: number): Pack[] {
    const emptied = this.#emptiedOf(trail)
    const packs: Pack[] = []
    for (let number = Math.ceil(trail.trailFrom / packLeaves); number * packLeaves < size; number++) {
      if (!emptied.has(number)) packs.push({ trail, number, size, mayChange: number < changeable, kept: 0 })
    }
    return packs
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
      if (pass.now - (await logTimeAt(pack.trail, pack.number * packLeaves)) < keepMs) pack.kept = Infinity
      else for (const leaf of await bundlesIn(pack)) this.#see(pack, leaf, pass, isJudged && pack.mayChange)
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
      const { trail } = pack
      const present = await readEach([...Map.groupBy(ofPack, ({ leaf }) => leaf)], async ([leaf, ofLeaf]) => {
        const zeroed = zeroedInLeaf((await readLeaf(trail, leaf)).bundle!, await trail.readBody(leaf))
        const commands = ofLeaf.map(({ command }) => command).filter((command) => !zeroed.includes(command))
        return { leaf, commands: commands.sort((a, b) => a - b) }
      })
      const outdated = present.filter(({ commands }) => commands.length > 0)
      if (outdated.length > 0) await trail.erase(outdated)
      pack.kept -= ofPack.length
    }
  }
}

function readEach<T, R>(items: readonly T[], read: (item: T) => Promise<R>): Promise<R[]> {
  const semaphore = new Semaphore(leavesAtOnce)
  return Promise.all(items.map((item) => semaphore.take(() => read(item))))
}

async function bundlesIn({ trail, number, size }: Pack): Promise<BundleLeaf[]> {
  const first = number * packLeaves
  const leaves = Array.from({ length: Math.min(packLeaves, size - first) }, (_, slot) => first + slot)
  const found = await readEach(leaves, async (leaf) => {
    const { record, bundle } = await readLeaf(trail, leaf)
    return bundle === undefined ? [] : [{ leaf, record: decode(leafRecord, record), bundle }]
  })
  return found.flat()
}

async function logTimeAt(trail: ErasableTrail, leaf: number): Promise<number> {
  const record = await trail.readEntry(leaf)
  // Both formats begin with a small map whose first value is the kind.
  return record[2] === leafKinds.batchRecord ? decode(batchRecord, record).logTime : decode(leafRecord, record).logTime
}

/** The log time at which the value of an applied put expires. */
function expiryOf({ args }: CommandHead, logTime: number): number {
  const expiry = args && decode(commandArguments, args).expiry
  return expiry === undefined ? Infinity : expiryTime(expiry, logTime)
}
