/**
 * Measures the load of a node, and the share of each group in it.
 *
 * The processor time of the process is exact, but it is not known for which group it was spent. So it is divided in
 * proportion to the work that was counted for each group. Time that the counted work does not explain belongs to no
 * group.
 */
import type { Clock } from '@cipherlog/core'

/**
 * The approximate processor time for an entry of a log, a command in it, and a request of a client. Elapsed time is a
 * worse measure, because other work uses the processor too. Leaders get most requests, so leading a group costs more
 * than following it.
 */
const entryMs = 2
const commandMs = 0.03
const requestMs = 1.2
/** Work may cost up to this multiple of the estimate, as on a slow machine. Time beyond that belongs to no group. */
const costFactorMax = 3

export interface NodeLoadOptions {
  readonly clock: Pick<Clock, 'monotonic'>
  /** Processor time that this process has used, in milliseconds. */
  readonly cpuMs: () => number
}

/** Load in processor cores: 1 is one fully busy core. */
export interface MeasuredLoad {
  readonly all: number
  readonly ofGroup: (group: string) => number
}

/** Totals since the start. */
interface Sample {
  readonly at: number
  readonly cpuMs: number
  readonly work: ReadonlyMap<string, number>
}

export class NodeLoad {
  readonly #options: NodeLoadOptions
  readonly #work = new Map<string, number>()
  readonly #requests = new Map<string, number>()
  #lastMeasured: MeasuredLoad | undefined
  /** Oldest first. */
  #samples: readonly Sample[]

  constructor(options: NodeLoadOptions) {
    this.#options = options
    this.#samples = [this.#sample()]
  }

  /**
   * Counts an applied entry of a group.
   * @param group - its id in hex.
   * @param proofMs - the time for checking its proofs.
   */
  applied(group: string, commands: number, proofMs: number): void {
    this.#count(group, entryMs + commands * commandMs + proofMs)
  }

  /** Counts a client's request to a group. */
  asked(group: string): void {
    this.#count(group, requestMs)
    this.#requests.set(group, this.requestsOf(group) + 1)
  }

  /** The requests to a group since the start. */
  requestsOf(group: string): number {
    return this.#requests.get(group) ?? 0
  }

  /** The newest result of {@link measure}. */
  get lastMeasured(): MeasuredLoad | undefined {
    return this.#lastMeasured
  }

  #count(group: string, ms: number): void {
    this.#work.set(group, (this.#work.get(group) ?? 0) + ms)
  }

  /** The load since the last call that is at least `windowMs` ago, or since the start. Must be called regularly. */
  measure(windowMs: number): MeasuredLoad {
    const now = this.#sample()
    const from = this.#samples.findLastIndex(({ at }) => now.at - at >= windowMs)
    this.#samples = [...this.#samples.slice(Math.max(from, 0)), now]
    const first = this.#samples[0]!
    const ms = Math.max(now.at - first.at, 1)
    const workOf = (group: string): number => (now.work.get(group) ?? 0) - (first.work.get(group) ?? 0)
    const cpuMs = now.cpuMs - first.cpuMs
    const counted = [...now.work.keys()].reduce((sum, group) => sum + workOf(group), 0)
    const scale = Math.min(costFactorMax, cpuMs / Math.max(counted, 1e-9))
    this.#lastMeasured = { all: cpuMs / ms, ofGroup: (group) => (workOf(group) * scale) / ms }
    return this.#lastMeasured
  }

  #sample(): Sample {
    const { clock, cpuMs } = this.#options
    return { at: clock.monotonic(), cpuMs: cpuMs(), work: new Map(this.#work) }
  }
}
