/**
 * Keeps local state equal to the log. It hands proven leaves to a view or a replicated machine, and offers barriers.
 *
 * Invariants: a batch has whole leaves and whole transactions. Its cursor lies before every leaf that has not been handed over.
 * Across groups it can also lie before some that have, so a reader that resumes there must await a barrier before it answers.
 */
import { CipherlogError, Semaphore } from '@cipherlog/core'
import { parsePosition } from '@cipherlog/format'
import { retryTransient } from '../../transport/read-retries.ts'
import { publishingMs } from '../../transport/replicas.ts'
import { joinPositions, positionsOf } from '../cursor.ts'
import { requireSize, verifiedSize } from '../follow-log.ts'
import type { LogContext } from '../log-entry.ts'
import type { Reading } from '../reading.ts'
import { followWith } from '../watch.ts'
import { leafReading, type FollowedLeaf, type FollowedScope, type LeafStep } from './leaf-reading.ts'
import type { Passed } from './proven-leaves.ts'
import { WholeTransactions } from './whole-transactions.ts'

export type { FollowedLeaf, FollowedScope } from './leaf-reading.ts'

/** After this time, a barrier opens the stream again. Its replica may be cut off, or another may have named leaves that do not exist. */
const barrierMsMax = 1000
/** After this time, the follower checks whether the lacking parts of a transaction exist. */
const partsMsMax = 500
/** A faulty replica can keep a stream open and silent. Only a barrier notices that. */
const withoutBarrierMsMax = 5000

type Apply = (leaves: readonly FollowedLeaf[], cursor: string) => void | Promise<void>

/** The end of a log as a replica claims it, and as the handle had verified it before. */
interface End {
  readonly origin: string
  readonly size: number
  readonly verified: number
}

export class Follower {
  /** Resolves when the follower has stopped, and `apply` has returned. */
  readonly ended: Promise<void>
  readonly #context: LogContext
  readonly #scope: FollowedScope
  readonly #reading: Reading<LeafStep>
  readonly #apply: Apply
  readonly #queue = new WholeTransactions<LeafStep & { readonly before: string | undefined }>()
  readonly #turns = new Semaphore(1)
  readonly #stopped = new AbortController()
  /** The leaves that have reached the queue, or are of no use. */
  readonly #received = new Map<string, number>()
  /** By origin. Such a claim holds once `proven` leaves are received. */
  readonly #passed = new Map<string, Passed>()
  /** By origin: the size up to which a proof shows that the passed leaves have no entry. */
  readonly #checked = new Map<string, number>()
  #cursor: string | undefined
  #appliedCursor: string | undefined
  #stream = new AbortController()
  /** Streams are numbered from 1. */
  #streams = 0
  #caughtUpStream = 0
  /** Wakes the running barrier. */
  #wake = (): void => undefined
  #lastBarrier: Promise<unknown> = Promise.resolve()
  #nextBarrier: Promise<void> | undefined
  #cancelPartsTimer: (() => void) | undefined
  #cancelBarrierTimer: (() => void) | undefined

  /** A proven cursor near the present, and not after it. */
  static present(context: LogContext, scope: FollowedScope, signal?: AbortSignal): Promise<string> {
    return retryTransient(context.replicas, { signal }, async () => {
      await context.view.refresh()
      const logs = await leafReading(context, scope).contexts()
      const positions = logs.map(async ({ view }) => {
        if (view !== context.view) await view.refresh()
        return { position: `${view.lineage.origin}#${view.trusted.head!.treeSize - 1}` }
      })
      return joinPositions(await Promise.all(positions))
    })
  }

  /** @param after - a cursor of whole leaves; default: the beginning. @param apply - stores the cursor together with the effects. */
  constructor(context: LogContext, scope: FollowedScope, after: string | undefined, apply: Apply) {
    this.#context = context
    this.#scope = scope
    this.#apply = apply
    this.#cursor = this.#appliedCursor = after
    this.#reading = leafReading(context, scope, (origin, passed) => {
      this.#passed.set(origin, passed)
      this.#wake()
    })
    this.ended = this.#run()
      .catch((error: unknown) => this.stop(error))
      .then(() => this.#turns.take(async () => undefined))
  }

  /** Why the follower has stopped. */
  get error(): unknown {
    return this.#stopped.signal.reason
  }

  /**
   * Resolves when everything that was acknowledged before the call is applied. Where the logs end is a replica's claim,
   * but they reach at least as far as the handle has verified them. Concurrent calls share their requests.
   */
  barrier(): Promise<void> {
    if (this.#nextBarrier === undefined) {
      this.#nextBarrier = this.#lastBarrier.then(() => {
        this.#nextBarrier = undefined
        return this.#passBarrier()
      })
      this.#lastBarrier = this.#nextBarrier.catch((error: unknown) => this.stop(error))
    }
    return this.#nextBarrier
  }

  stop(error: unknown = new CipherlogError('ERR_CLOSED', 'This handle is closed; open a new one.')): void {
    this.#stopped.abort(error)
    this.#stream.abort()
    this.#cancelPartsTimer?.()
    this.#cancelBarrierTimer?.()
    this.#wake()
  }

  async #run(): Promise<void> {
    while (this.error === undefined) {
      const number = ++this.#streams
      const { signal } = (this.#stream = new AbortController())
      this.#passed.clear()
      const range = { after: this.#cursor, caughtUp: true }
      // The replica of the last stream may be the reason why it was given up.
      const reading = { ...this.#reading, replicaOffset: number - 1 }
      for await (const step of followWith(this.#context, reading, range, signal)) {
        if (signal.aborted) break
        if (step.caughtUp === true) {
          this.#cursor = step.position
          this.#caughtUpStream = number
          for (const { origin, leaf } of positionsOf(step.position).map((each) => parsePosition(each))) {
            this.#received.set(origin, leaf + 1)
          }
        } else {
          if (step.entries.length > 0 || step.part !== undefined) this.#queue.add({ ...step, before: this.#cursor })
          this.#cursor = step.resume
          this.#received.set(step.origin, step.leaf + 1)
          if (step.hasNext === true) continue
        }
        await this.#flush()
        this.#wake()
      }
      if (!signal.aborted) this.stop()
    }
  }

  #flush(): Promise<void> {
    return this.#turns.take(async () => {
      this.#stopped.signal.throwIfAborted()
      const leaves = this.#queue.take().filter(({ entries }) => entries.length > 0)
      const [oldest] = this.#queue.held
      const cursor = oldest === undefined ? this.#cursor : oldest.before
      if (oldest !== undefined) {
        this.#cancelPartsTimer ??= this.#context.clock.after(partsMsMax, () => {
          this.#cancelPartsTimer = undefined
          if (this.#queue.held.length > 0) void this.barrier()
        })
      }
      if (leaves.length === 0 && cursor === this.#appliedCursor) return
      this.#appliedCursor = cursor
      try {
        // A part never is the first leaf that is read from the beginning, so there is a cursor.
        await this.#apply(leaves, cursor!)
      } catch (error) {
        // The next turn must not build on a batch that failed.
        this.stop(error)
        throw error
      }
    })
  }

  async #passBarrier(): Promise<void> {
    this.#cancelBarrierTimer?.()
    let owed: ReadonlySet<LeafStep> | undefined
    do {
      // A replica names the end of its log only after its locks have ended, so all parts of a known commit lie before it.
      const giveUp = this.#queue.noteLacking()
      await this.#receivePresent()
      giveUp()
      await this.#flush()
      owed ??= new Set(this.#queue.held)
    } while (this.#queue.held.some((each) => owed!.has(each)))
    this.#stopped.signal.throwIfAborted()
    this.#cancelBarrierTimer = this.#context.clock.after(withoutBarrierMsMax, () => void this.barrier())
  }

  /** Waits until the stream has reached the present ends of all logs, or a newer stream has caught up. */
  async #receivePresent(): Promise<void> {
    const current = this.#streams
    await this.#until(() => this.#caughtUpStream >= current)
    const over = new AbortController()
    let isReopened = false
    const reopen = (): void => {
      if (over.signal.aborted || isReopened) return
      isReopened = true
      this.#stream.abort()
      this.#wake()
    }
    /** Waits until `work` has succeeded and `isDone` holds, or until the stream is opened again. */
    const awaitOrReopen = async <T>(work: Promise<T>, isDone = (_result: T) => true): Promise<T | undefined> => {
      let result: T | undefined
      // A new stream deals with whatever has failed, such as a split, or else ends with that error.
      work.then((found) => {
        result = found
        this.#wake()
      }, reopen)
      await this.#until(() => isReopened || (result !== undefined && isDone(result)))
      return isReopened ? undefined : result
    }
    // On a slow line, a new stream would fetch again whatever is on its way.
    const cancel = this.#context.replicas.limitClock().after(barrierMsMax, reopen)
    try {
      const haveArrived = (ends: End[]) => ends.every(({ origin, size }) => this.#sizeOf(origin) >= size)
      const ends = await awaitOrReopen(this.#presentEnds(over.signal), haveArrived)
      if (ends !== undefined) await awaitOrReopen(Promise.all(ends.map((end) => this.#checkPassed(end))))
    } finally {
      cancel()
      over.abort()
    }
    if (isReopened) await this.#until(() => this.#caughtUpStream > current)
  }

  /** A replica could otherwise send invented leaves of other namespaces in place of a write that the handle has verified. */
  async #checkPassed({ origin, verified }: End): Promise<void> {
    if (Math.max(this.#received.get(origin) ?? 0, this.#checked.get(origin) ?? 0) >= verified) return
    requireSize(this.#sizeOf(origin), verified)
    await this.#passed.get(origin)!.prove(verified)
    this.#checked.set(origin, verified)
  }

  async #until(isDone: () => boolean): Promise<void> {
    for (;;) {
      this.#stopped.signal.throwIfAborted()
      if (isDone()) return
      await new Promise<void>((resolve) => (this.#wake = resolve))
    }
  }

  #sizeOf(origin: string): number {
    const [received = 0, passed] = [this.#received.get(origin), this.#passed.get(origin)]
    return passed?.proven === received ? passed.size : received
  }

  async #presentEnds(signal: AbortSignal): Promise<End[]> {
    const { namespaces, selection } = this.#scope
    const filters = {
      namespace: namespaces.length === 1 ? namespaces[0] : undefined,
      selection,
      bodies: { commands: [] },
    }
    const ends = (await this.#reading.contexts()).map(({ view, replicas }) => {
      const { origin, generation } = view.lineage
      const verified = verifiedSize(view)
      return replicas.read(
        async (connection) => {
          const query = { ...filters, generation, fromLeaf: this.#sizeOf(origin), lastLeaf: Number.MAX_SAFE_INTEGER }
          let size = Infinity
          for await (const { leaf, record } of connection.readLeaves(query, signal))
            if (record.length === 0) size = leaf
          requireSize(size, verified)
          return { origin, size, verified }
        },
        { worksMs: publishingMs },
      )
    })
    return Promise.all(ends)
  }
}
