/** A load of a fixed number of callers, each of which waits for its answer before it calls again. It ends by itself. */
import { percentile } from './bench.ts'

export interface Load {
  readonly callers: number
  /** No call starts after this time. */
  readonly ms: number
  /** No call starts after this many calls. */
  readonly callsMax: number
  /** Calls that end before this time are made, but not measured; default 0. */
  readonly warmUpMs?: number
}

/** The figures of the calls in one window. */
export interface CallFigures {
  /** All calls, including those of the warm-up. */
  readonly calls: number
  readonly callsPerSecond: number
  /** The fewest calls that ended in a whole second of the window; at most `callsPerSecond`. */
  readonly worstSecond: number
  readonly p50Ms: number
  readonly p99Ms: number
  readonly p999Ms: number
}

export interface LoadResult<T> extends CallFigures {
  readonly answers: readonly T[]
}

/** Rejects with the first failure, once all callers have stopped. */
export async function closedLoop<T>(
  { callers, ms, callsMax, warmUpMs = 0 }: Load,
  call: (n: number, caller: number) => Promise<T>,
): Promise<LoadResult<T>> {
  const times: number[] = []
  const answers: T[] = []
  const bySecond: number[] = []
  let started = 0
  let failed = false
  const begin = performance.now()
  const run = async (caller: number): Promise<void> => {
    while (!failed && started < callsMax && performance.now() - begin < ms) {
      const start = performance.now()
      try {
        answers.push(await call(started++, caller))
      } catch (error) {
        failed = true
        throw error
      }
      const end = performance.now()
      if (end - begin < warmUpMs) continue
      times.push(end - start)
      const second = Math.floor((end - begin - warmUpMs) / 1000)
      bySecond[second] = (bySecond[second] ?? 0) + 1
    }
  }
  const outcomes = await Promise.allSettled(Array.from({ length: callers }, (_, caller) => run(caller)))
  const seconds = (performance.now() - begin - warmUpMs) / 1000
  for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason
  const sorted = Float64Array.from(times).sort()
  const wholeSeconds = Math.floor(Math.min(seconds, (ms - warmUpMs) / 1000))
  const counts = Array.from({ length: wholeSeconds }, (_, second) => bySecond[second] ?? 0)
  return {
    calls: answers.length,
    callsPerSecond: times.length / seconds,
    worstSecond: Math.min(times.length / seconds, ...counts),
    p50Ms: percentile(sorted, 0.5),
    p99Ms: percentile(sorted, 0.99),
    p999Ms: percentile(sorted, 0.999),
    answers,
  }
}
