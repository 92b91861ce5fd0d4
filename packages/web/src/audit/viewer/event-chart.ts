/** Counts events in equal spans of log time, which begin at round times of UTC. */

export interface EventChart {
  readonly from: number
  readonly spanMs: number
  readonly counts: readonly number[]
}

export const dayMs = 86_400_000
const barsMax = 92
const roundSpansMs = [1, 10, 60, 600, 3600, 21_600].map((seconds) => seconds * 1000)

/** @param times - in ascending order. */
export function chartOf(times: readonly number[]): EventChart | undefined {
  if (times.length === 0) return undefined
  const [first, last] = [times[0]!, times.at(-1)!]
  const spanMsMin = (last - first) / (barsMax - 1)
  const spanMs = roundSpansMs.find((ms) => ms >= spanMsMin) ?? Math.ceil(spanMsMin / dayMs) * dayMs
  const from = first - (first % spanMs)
  const barOf = (time: number): number => Math.floor((time - from) / spanMs)
  const counts = Array.from({ length: barOf(last) + 1 }, () => 0)
  for (const time of times) counts[barOf(time)]!++
  return { from, spanMs, counts }
}
