/**
 * The work of an instance in the background: it asks for comparisons, reports its hashes, and stores snapshots.
 *
 * Invariant: a snapshot is stored only after the log's first report has confirmed its state.
 */
import { ProposalOutcomeUnknownError, Semaphore, sleep } from '@cipherlog/core'
import { isTransient } from '../transport/read-retries.ts'
import type { Instance, InstanceContext } from './instance.ts'
import { cannotReplay, storeSnapshot } from './snapshots.ts'

/** No command stays without a comparison for longer, however few there are. */
const intervalMsMax = 60_000
/** A snapshot includes a command long before retention drops it. */
const snapshotsPerRetention = 10
/** A starting instance lets the running ones report first, so that a faulty newcomer stops only itself. */
const [newcomerWaits, newcomerWaitMs] = [40, 25]
/** The machine stops after this many failures in a row that no outage explains. */
const failuresMax = 3

type Occasion = 'start' | 'leaf' | 'timer' | 'close'

export class Upkeep {
  readonly #context: InstanceContext
  readonly #instance: Instance
  readonly #turns = new Semaphore(1)
  readonly #stopped = new AbortController()
  /** A snapshot that may not be stored yet. */
  #pending: { readonly count: number; readonly lines: readonly string[] } | undefined
  /** The counts of the newest snapshots of this version; -1 if there is none. */
  #takenCount: number
  #storedCount: number
  #storedAt = -Infinity
  /** Leaves begin a round only while this is true. */
  #isIdle = false
  #failures = 0
  #cancelTimer: (() => void) | undefined

  constructor(context: InstanceContext, instance: Instance) {
    this.#context = context
    this.#instance = instance
    this.#takenCount = this.#storedCount = instance.replay.cut?.count ?? -1
    instance.onLeaf = () => {
      this.#takeSnapshot()
      this.#workIfDue()
    }
    void instance.follower.ended.then(() => {
      this.#stopped.abort()
      this.#cancelTimer?.()
    })
  }

  async start(): Promise<void> {
    await this.round('start')
    this.#rest()
  }

  round(occasion: Occasion): Promise<void> {
    return this.#turns.take(async () => {
      try {
        await this.#round(occasion)
      } finally {
        // The reason for a stop explains more than the calls that it has cut short.
        this.#instance.requireRunning()
      }
    })
  }

  async #round(occasion: Occasion): Promise<void> {
    const { log, machine, records, snapshots } = this.#context
    const [instance, { replay }, { version }] = [this.#instance, this.#instance, machine]
    const mayHavePeers = replay.cut !== undefined
    const isAsking = () => (occasion === 'leaf' ? this.#isComparisonDue : replay.held.count !== replay.cut?.count)
    // An instance that lags would repeat what the others have done long ago.
    if (isAsking() || replay.unreported.size > 0) await instance.follower.barrier()
    if (isAsking()) await instance.send(['compare', instance.newId(), version, replay.held.count])
    if (occasion === 'start' && mayHavePeers) {
      for (let i = 0; i < newcomerWaits && replay.unreported.size > 0; i++) await sleep(log.clock, newcomerWaitMs)
    }
    let hasDecided = false
    for (const [count, hash] of replay.unreported) {
      hasDecided = (await instance.send(['report', instance.newId(), version, count, hash])) === true
    }
    if (snapshots === undefined && occasion === 'timer') {
      await log.view.fresh()
      // An operator has set a retention time, after which no start could rebuild the state.
      if (this.#keepMs < Infinity) instance.follower.stop(cannotReplay(records.namespace, 'pass the option snapshots'))
    }
    if (snapshots === undefined || replay.cut!.count === this.#storedCount) return
    // One instance stores the snapshot at once. The others look for it later, in case that one was killed.
    if (occasion === 'leaf' && !hasDecided) return
    // An operator may have set a retention time meanwhile.
    await log.view.fresh()
    instance.requireRunning()
    this.#takeSnapshot()
    const pending = this.#pending
    if (pending === undefined || replay.unreported.has(pending.count)) return
    const isOld = Math.abs(log.clock.now() - this.#storedAt) >= this.#keepMs / snapshotsPerRetention
    if (occasion !== 'close' && !isOld && !this.#passesEvery(this.#storedCount, pending.count)) return
    // The restore of one group can make the newest snapshots useless, and with a retention no replay could replace them.
    const olderMax = this.#keepMs === Infinity ? 0 : snapshotsPerRetention
    await storeSnapshot(snapshots, { version, ...pending }, olderMax, this.#stopped.signal)
    ;[this.#storedCount, this.#storedAt] = [pending.count, log.clock.now()]
    if (this.#pending === pending) this.#pending = undefined
  }

  /** Only the state at a cut is compared, so only that state can become a snapshot. */
  #takeSnapshot(): void {
    const { held, cut, hashedCount: count } = this.#instance.replay
    if (this.#context.snapshots === undefined || held.count !== count || count === this.#takenCount) return
    if (this.#keepMs === Infinity && !this.#passesEvery(this.#takenCount, count)) return
    this.#pending = { count, lines: held.snapshot(cut!.position) }
    this.#takenCount = count
  }

  #workIfDue(): void {
    if (this.#isIdle && (this.#isComparisonDue || this.#instance.replay.unreported.size > 0)) void this.#work('leaf')
  }

  async #work(occasion: Occasion): Promise<void> {
    this.#isIdle = false
    try {
      await this.round(occasion)
      this.#failures = 0
      this.#rest()
    } catch (error) {
      const isOutage = isTransient(error) || error instanceof ProposalOutcomeUnknownError
      if (!isOutage && ++this.#failures >= failuresMax) this.#instance.follower.stop(error)
      this.#setTimer()
    }
  }

  #rest(): void {
    this.#isIdle = true
    this.#setTimer()
    this.#workIfDue()
  }

  #setTimer(): void {
    if (this.#instance.follower.error !== undefined) return
    const ms = Math.min(intervalMsMax, this.#keepMs / snapshotsPerRetention)
    this.#cancelTimer ??= this.#context.log.clock.after(ms, () => {
      this.#cancelTimer = undefined
      void this.#work('timer')
    })
  }

  get #isComparisonDue(): boolean {
    const { cut, held } = this.#instance.replay
    return this.#passesEvery(cut?.count ?? -1, held.count)
  }

  /** Multiples count, and not distances, so that all instances want a snapshot at the same cut. */
  #passesEvery(from: number, to: number): boolean {
    const { every } = this.#context
    return Math.floor(to / every) > Math.floor(from / every)
  }

  get #keepMs(): number {
    const { log, records } = this.#context
    return log.view.current.registry.namespace(records.namespace)!.retention?.keepMs ?? Infinity
  }
}
