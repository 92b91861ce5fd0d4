/**
 * Pauses a node's large snapshots while one of its logs is split, merged or handed over. Writers wait for the
 * successor, whose start takes hundreds of small disk operations. While a snapshot is written, each of them waits for a
 * batch of the snapshot's pairs.
 *
 * Invariant: a snapshot pauses for {@link pausedMsMax} at most, however many groups change.
 */
import { sleep, type TimedClock } from '@cipherlog/core'
import { type LogRole } from '@cipherlog/machine'

/** The time in which a successor should serve. */
export const pauseMs = 5_000
export const pausedMsMax = 30_000
/** A node that stops waits for one step of a pause. */
const stepMs = 50
/** The number of pairs between two checks for a pause. A smaller snapshot delays no writer. */
export const pairsAtOnce = 256

type WatchedLog = Pick<LogRole, 'hasEnded' | 'openOrder'>

/** All logs of a node share one instance. */
export class SnapshotPauses {
  readonly #clock: TimedClock
  readonly #changes = new WeakMap<WatchedLog, string>()
  #until = -Infinity

  constructor(clock: TimedClock) {
    this.#clock = clock
  }

  /** Called for each log at each tick. A new order of the log starts a pause, and so does its end. */
  watch(log: WatchedLog): void {
    const [before, change] = [this.#changes.get(log), changeOf(log)]
    if (change === before) return
    this.#changes.set(log, change)
    if (before !== undefined && change !== 'none') this.#until = this.#clock.monotonic() + pauseMs
  }

  /** The same pairs, with the pauses. */
  async *paced<Pair>(pairs: AsyncIterable<Pair>, stopped: () => boolean): AsyncGenerator<Pair> {
    let [count, pausedMs] = [0, 0]
    const isPaused = (): boolean => this.#clock.monotonic() < this.#until && pausedMs < pausedMsMax && !stopped()
    for await (const pair of pairs) {
      if (++count % pairsAtOnce === 0) for (; isPaused(); pausedMs += stepMs) await sleep(this.#clock, stepMs)
      yield pair
    }
  }
}

/** A move does not count as a change: it needs the snapshot, and no writer waits during it. */
function changeOf({ hasEnded, openOrder }: WatchedLog): string {
  if (hasEnded) return 'end'
  return openOrder === undefined || openOrder.change.type === 'move' ? 'none' : `order ${openOrder.number}`
}
