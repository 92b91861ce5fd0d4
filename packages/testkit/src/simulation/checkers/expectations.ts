/** Waits for events of a run until a time limit. The first failure ends the run, and its trace shows the last events. */
import { CipherlogError, invariant, toHex } from '@cipherlog/core'
import type { Scheduler, SimulatedEvent } from '../world/scheduler.ts'

/** Events in the trace of a failure. */
const traceMax = 60
/** Default limit of virtual time for an expected event. */
const settleMsMax = 120_000

export class Expectations {
  readonly #scheduler: Scheduler
  readonly #recent: SimulatedEvent[] = []
  readonly #pollMs: number
  #failure: Error | undefined
  /** Every fault has ended. */
  calm = false
  /** Looks at the world before each event. */
  observe: (() => void) | undefined

  /** @param pollMs - the least virtual time between two checks of a condition. */
  constructor(scheduler: Scheduler, pollMs: number) {
    this.#pollMs = pollMs
    this.#scheduler = scheduler
    scheduler.onEvent = (event) => {
      this.observe?.()
      this.#recent.push(event)
      if (this.#recent.length > 2 * traceMax) this.#recent.splice(0, traceMax)
    }
  }

  /** Ends the run, unless it has failed already. */
  fail(error: unknown): void {
    this.#failure ??= error instanceof Error ? error : new Error(String(error))
  }

  /** Runs until `done` or virtual time `limitMs`. @throws the first failure. */
  async until(done: () => boolean, limitMs: number): Promise<boolean> {
    let pollAt = 0
    const poll = (): boolean => {
      if (this.#scheduler.now < pollAt) return false
      pollAt = this.#scheduler.now + this.#pollMs
      return done()
    }
    const reached = await this.#scheduler.run(() => this.#failure !== undefined || poll(), limitMs)
    if (this.#failure !== undefined) throw this.#failure
    return reached
  }

  /** @param what - completes the message "no … within 120 s". @throws the first failure, or that the time is over. */
  async expect(done: () => boolean, what: string, msMax = settleMsMax): Promise<void> {
    const reached = await this.until(done, this.#scheduler.now + msMax)
    invariant(reached, `Liveness: no ${what} within ${msMax / 1000} s${this.calm ? ' of calm' : ''}.`)
  }

  /** The last events, for people. */
  trace(): string[] {
    return this.#recent
      .slice(-traceMax)
      .map(
        ({ time, process, label }) => `${time.toFixed(3).padStart(11)} ms  ${(process?.name ?? '').padEnd(9)} ${label}`,
      )
  }
}

export function messageOf(error: unknown): string {
  if (error instanceof CipherlogError) {
    const details = Object.entries(error.details).map(([name, value]) => `${name}=${detailOf(value)}`)
    return `${error.message}${details.length === 0 ? '' : ` (${details.join(', ')})`}`
  }
  return error instanceof Error ? `${error.name}: ${error.message}` : String(error)
}

function detailOf(value: unknown): string {
  if (value instanceof Uint8Array) return toHex(value)
  return typeof value === 'object' ? JSON.stringify(value) : String(value)
}
