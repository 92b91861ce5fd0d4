/**
 * The host's time, which comes with its inputs. Ticks are for timeouts, the wall clock for stamps, and the monotonic clock
 * for leases. The monotonic clock keeps running while the process is paused.
 */
import type { Input } from './types.ts'

export class HostClock {
  #ticks = 0
  #wallMs: number
  #monotonicMs: number | undefined

  constructor(wallMs: number, ticks = 0, monotonicMs?: number) {
    this.#wallMs = wallMs
    this.#ticks = ticks
    this.#monotonicMs = monotonicMs
  }

  /** Ticks since this replica started. */
  get ticks(): number {
    return this.#ticks
  }

  get wallMs(): number {
    return this.#wallMs
  }

  /** Undefined until an input has brought it. */
  get monotonicMs(): number | undefined {
    return this.#monotonicMs
  }

  /**
   * Takes the time that comes with an input.
   * @throws {@link RangeError} if a clock has an impossible value; nothing changed.
   */
  take(input: Input): void {
    const wallMs = 'clockMs' in input ? input.clockMs : this.#wallMs
    if (!Number.isSafeInteger(wallMs) || wallMs < 0) {
      throw new RangeError('clockMs must be a whole number of milliseconds since 1970')
    }
    if ('agreedMs' in input && !Number.isSafeInteger(input.agreedMs ?? 0)) {
      throw new RangeError('agreedMs must be a whole number of milliseconds since 1970')
    }
    const monotonicMs = ('monotonicMs' in input ? input.monotonicMs : undefined) ?? this.#monotonicMs
    if (monotonicMs !== undefined && !(Number.isFinite(monotonicMs) && monotonicMs >= (this.#monotonicMs ?? 0))) {
      throw new RangeError('monotonicMs must be a number of milliseconds that never goes back')
    }
    this.#wallMs = wallMs
    this.#monotonicMs = monotonicMs
    if (input.type === 'tick') this.#ticks++
  }
}
