/**
 * Virtual time for everything in this process: a queue of events that run one at a time, in order of time and then of
 * scheduling. Between two events all promises settle.
 *
 * Every event belongs to a {@link SimulatedProcess}. Promises carry it along (AsyncLocalStorage), so the timers, disk
 * operations and messages that a replica's or client's code starts are its own. A killed process runs nothing any more,
 * at whichever `await` it was waiting. A paused one later runs the events that it missed.
 *
 * Invariant: nothing here reads a real clock, so the order of events depends only on the scheduled events.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { createHash } from 'node:crypto'
import type { TimedClock } from '@cipherlog/core'
import type { Prng } from '../../prng.ts'

/** Virtual time 0 as a date: 2023-11-14. */
export const epochMs = 1_700_000_000_000

/** A process of the operating system. A crash ends it, and a pause stops it for a while. */
export class SimulatedProcess {
  readonly name: string
  /** The source of random numbers for this process's code. */
  readonly prng: Prng
  alive = true
  paused = false
  /** Why it ended by itself. */
  fault: unknown
  /** Events during its pause. */
  readonly missed: SimulatedEvent[] = []
  readonly #onEnd: (() => void)[] = []

  constructor(name: string, prng: Prng) {
    this.name = name
    this.prng = prng
  }

  /** Called once when the process ends, for the holders of connections to it. */
  onEnd(listener: () => void): void {
    this.#onEnd.push(listener)
  }

  end(): void {
    if (!this.alive) return
    this.alive = false
    this.missed.length = 0
    for (const listener of this.#onEnd.splice(0)) listener()
  }
}

export class SimulatedEvent {
  readonly time: number
  readonly sequence: number
  readonly process: SimulatedProcess | undefined
  readonly label: string
  run: (() => void) | undefined

  constructor(time: number, sequence: number, process: SimulatedProcess | undefined, label: string, run: () => void) {
    this.time = time
    this.sequence = sequence
    this.process = process
    this.label = label
    this.run = run
  }

  cancel(): void {
    this.run = undefined
  }
}

export class Scheduler {
  /** Milliseconds of virtual time, with fractions. */
  now = 0
  /** Events run so far. */
  events = 0
  /** Called before each event. */
  onEvent: ((event: SimulatedEvent) => void) | undefined
  readonly #context = new AsyncLocalStorage<SimulatedProcess | undefined>()
  readonly #heap: SimulatedEvent[] = []
  #sequence = 0
  readonly #digest = createHash('sha256')
  #unhashed = ''

  /** The process whose code is running; undefined for the simulation's own code. */
  get current(): SimulatedProcess | undefined {
    return this.#context.getStore()
  }

  /** Runs `run` as code of `process`. */
  as<T>(process: SimulatedProcess | undefined, run: () => T): T {
    return this.#context.run(process, run)
  }

  /** Runs `run` after `delayMs`, unless its process has ended by then. */
  after(delayMs: number, process: SimulatedProcess | undefined, label: string, run: () => void): SimulatedEvent {
    const event = new SimulatedEvent(this.now + Math.max(0, delayMs), this.#sequence++, process, label, run)
    this.#push(event)
    return event
  }

  /** The clock of `process`. @param errorMs - how far its wall clock is ahead. */
  clockOf(process: SimulatedProcess, errorMs: () => number = () => 0): TimedClock {
    return {
      now: () => epochMs + Math.floor(this.now + errorMs()),
      monotonic: () => this.now,
      after: (ms, run) => {
        const event = this.after(ms, process, 'timer', run)
        return () => event.cancel()
      },
    }
  }

  /** Ends a pause. The missed events run now, in order. */
  resume(process: SimulatedProcess): void {
    process.paused = false
    for (const { run, label } of process.missed.splice(0)) {
      if (run !== undefined) this.after(0, process, label, run)
    }
  }

  /** Adds `text` to the digest of the run. */
  record(text: string): void {
    this.#unhashed += text
    if (this.#unhashed.length > 16_384) this.#hash()
  }

  /** Digest of all recorded events, lowercase hex. Ends recording. */
  digest(): string {
    this.#hash()
    return this.#digest.digest('hex')
  }

  #hash(): void {
    this.#digest.update(this.#unhashed)
    this.#unhashed = ''
  }

  /** Runs events until `done`, or until virtual time `limitMs`; false in the second case. */
  async run(done: () => boolean, limitMs: number): Promise<boolean> {
    await this.#settle()
    while (!done()) {
      const event = this.#pop()
      if (event === undefined) return false
      if (event.time > limitMs) {
        this.#push(event)
        this.now = limitMs
        return false
      }
      this.now = event.time
      const { process, run } = event
      if (run === undefined || process?.alive === false) continue
      if (process?.paused === true) {
        process.missed.push(event)
        continue
      }
      this.events++
      this.record(`${event.time} ${process?.name ?? ''} ${event.label}\n`)
      this.onEvent?.(event)
      this.#context.run(process, run)
      await this.#settle()
    }
    return true
  }

  /** Lets all promises settle. None waits for a thread or a real timer. */
  #settle(): Promise<void> {
    return new Promise((resolve) => setImmediate(resolve))
  }

  // A binary heap by (time, sequence).

  #push(event: SimulatedEvent): void {
    const heap = this.#heap
    let at = heap.length
    heap.push(event)
    while (at > 0) {
      const parent = (at - 1) >> 1
      if (!isBefore(event, heap[parent]!)) break
      heap[at] = heap[parent]!
      at = parent
    }
    heap[at] = event
  }

  #pop(): SimulatedEvent | undefined {
    const heap = this.#heap
    const top = heap[0]
    const last = heap.pop()
    if (top === undefined || last === undefined || heap.length === 0) return top
    let at = 0
    for (;;) {
      let child = 2 * at + 1
      if (child >= heap.length) break
      if (child + 1 < heap.length && isBefore(heap[child + 1]!, heap[child]!)) child++
      if (!isBefore(heap[child]!, last)) break
      heap[at] = heap[child]!
      at = child
    }
    heap[at] = last
    return top
  }
}

function isBefore(a: SimulatedEvent, b: SimulatedEvent): boolean {
  return a.time < b.time || (a.time === b.time && a.sequence < b.sequence)
}
