/** The work of an instance in the background: it asks for comparisons, reports its hashes, and has its snapshots stored. */
import { ProposalOutcomeUnknownError, Semaphore, sleep } from '@cipherlog/core'
import { isLoneClaim } from '../transport/faults.ts'
import { isTransient } from '../transport/read-retries.ts'
import type { Beginning, Instance, InstanceContext } from './instance.ts'
import { keepMsOf, passesEvery, SnapshotSchedule, snapshotsPerRetention } from './snapshot-schedule.ts'
import { cannotReplay } from './snapshots.ts'

/** No command stays without a comparison for longer, however few there are. */
const intervalMsMax = 60_000
/** A starting instance lets the running ones report first, so that a faulty newcomer stops only itself. */
const [newcomerWaits, newcomerWaitMs] = [40, 25]
/** The machine stops after this many failures in a row that neither an outage nor one faulty replica explains. */
const failuresMax = 3
const announcementPauseMs = 500

type Occasion = 'start' | 'leaf' | 'timer' | 'close'

const isOutage = (error: unknown): boolean => isTransient(error) || error instanceof ProposalOutcomeUnknownError

export class Upkeep {
  readonly #context: InstanceContext
  readonly #instance: Instance
  readonly #schedule: SnapshotSchedule | undefined
  readonly #turns = new Semaphore(1)
  readonly #stopped = new AbortController()
  /** Leaves begin a round only while this is true. */
  #isIdle = false
  #failures = 0
  #cancelTimer: (() => void) | undefined

  constructor(context: InstanceContext, instance: Instance, beginning: Beginning) {
    this.#context = context
    this.#instance = instance
    this.#schedule = context.snapshots && new SnapshotSchedule(context, instance, beginning, this.#stopped.signal)
    instance.onLeaf = () => {
      this.#schedule?.take()
      this.#workIfDue()
    }
    void instance.follower.ended.then(() => {
      this.#stopped.abort()
      this.#cancelTimer?.()
    })
  }

  async start(): Promise<void> {
    await this.#inTurn(() => (this.#instance.replay.cut === undefined ? this.#announce() : this.#join()))
    this.#rest()
  }

  async close(): Promise<void> {
    await this.#instance.drain()
    await this.#inTurn(async () => {
      this.#schedule?.requestLast()
      await this.#compare('close')
      await this.#schedule?.store()
      await this.#schedule?.advance(true)
    })
  }

  #inTurn(work: () => Promise<void>): Promise<void> {
    return this.#turns.take(async () => {
      try {
        this.#instance.requireRunning()
        await work()
      } finally {
        // The reason for a stop explains more than the calls that it has cut short.
        this.#instance.requireRunning()
      }
    })
  }

  /** Starts the first instance of a version. Once that has stopped the older ones, an outage must not fail the start. */
  async #announce(): Promise<void> {
    const { log, snapshots } = this.#context
    const { signal } = this.#stopped
    await snapshots?.checkWritable(this.#instance.newId(), signal)
    this.#schedule?.request()
    for (;;) {
      try {
        await this.#compare('start')
        break
      } catch (error) {
        this.#instance.requireRunning()
        const hasStoppedOthers = this.#instance.replay.cut !== undefined
        if (!isOutage(error) && !(hasStoppedOthers && isLoneClaim(error))) throw error
        await sleep(log.clock, announcementPauseMs)
      }
    }
    try {
      await this.#schedule?.store()
      await snapshots?.deleteLost(signal)
    } catch (error) {
      this.#noteFailure(error)
    }
  }

  async #join(): Promise<void> {
    const { snapshots } = this.#context
    if (snapshots?.lost.length === 0) await this.#schedule!.requestIfOld()
    else this.#schedule?.request()
    await this.#compare('start')
    await this.#schedule?.store()
    await snapshots?.deleteLost(this.#stopped.signal)
  }

  async #round(occasion: 'leaf' | 'timer'): Promise<void> {
    const [{ log, records }, schedule] = [this.#context, this.#schedule]
    if (occasion === 'leaf') {
      // One instance stores the snapshot at once. The others look for it later, in case that one was killed.
      if (await this.#compare(occasion)) await schedule?.store()
      return
    }
    await schedule?.requestIfOld()
    await this.#compare(occasion)
    await schedule?.store()
    await schedule?.advance(false)
    if (schedule !== undefined) return
    await log.view.fresh()
    // An operator has set a retention time, after which no start could rebuild the state.
    if (keepMsOf(this.#context) < Infinity) {
      this.#instance.follower.stop(cannotReplay(records.namespace, 'pass the option snapshots'))
    }
  }

  /** @returns whether this instance has decided the last comparison. */
  async #compare(occasion: Occasion): Promise<boolean> {
    const [{ log }, instance, { replay }] = [this.#context, this.#instance, this.#instance]
    const mayHavePeers = replay.cut !== undefined
    const isAsking = () => (occasion === 'leaf' ? this.#isComparisonDue : replay.held.count !== replay.cut?.count)
    // An instance that lags would repeat what the others have done long ago.
    if (isAsking() || replay.unreported.size > 0) await instance.follower.barrier()
    // A state that has no hash must fail before the first request of its version.
    if (replay.cut === undefined) replay.held.hash(instance.cursor!)
    if (isAsking()) await instance.request()
    if (occasion === 'start' && mayHavePeers) {
      for (let i = 0; i < newcomerWaits && replay.unreported.size > 0; i++) await sleep(log.clock, newcomerWaitMs)
    }
    let hasDecided = false
    for (const [count, hash] of replay.unreported) hasDecided = await instance.report(count, hash)
    return hasDecided
  }

  #workIfDue(): void {
    if (this.#isIdle && (this.#isComparisonDue || this.#instance.replay.unreported.size > 0)) void this.#work('leaf')
  }

  async #work(occasion: 'leaf' | 'timer'): Promise<void> {
    this.#isIdle = false
    try {
      await this.#inTurn(() => this.#round(occasion))
      this.#failures = 0
      this.#rest()
    } catch (error) {
      this.#noteFailure(error)
      this.#setTimer()
    }
  }

  #noteFailure(error: unknown): void {
    if (isOutage(error) || isLoneClaim(error)) return
    if (++this.#failures >= failuresMax) this.#instance.follower.stop(error)
  }

  #rest(): void {
    this.#isIdle = true
    this.#setTimer()
    this.#workIfDue()
  }

  #setTimer(): void {
    if (this.#instance.follower.error !== undefined) return
    const ms = Math.min(intervalMsMax, keepMsOf(this.#context) / snapshotsPerRetention)
    this.#cancelTimer ??= this.#context.log.clock.after(ms, () => {
      this.#cancelTimer = undefined
      void this.#work('timer')
    })
  }

  get #isComparisonDue(): boolean {
    const { cut, held } = this.#instance.replay
    return passesEvery(this.#context.every, cut?.count ?? -1, held.count)
  }
}
