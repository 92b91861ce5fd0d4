/** Parses the subset of the Prometheus text format that nodes write. */

/** Values by the labels of a series, written as in the text: `stage="applied",le="0.1"`. */
export type Samples = ReadonlyMap<string, ReadonlyMap<string, number>>

/** @param wanted - only series with these names. */
export function parseMetrics(text: string, wanted: ReadonlySet<string>): Samples {
  const samples = new Map<string, Map<string, number>>()
  for (const line of text.split('\n')) {
    const [, name = '', labels = '', value = ''] = /^([a-z_0-9]+)(?:\{(.*)\})? (\S+)$/.exec(line) ?? []
    if (!wanted.has(name)) continue
    const series = samples.get(name) ?? new Map<string, number>()
    series.set(labels, value === '+Inf' ? Infinity : Number(value))
    samples.set(name, series)
  }
  return samples
}

/** The value of one label. */
export function labelOf(labels: string, name: string): string | undefined {
  return new RegExp(`(?:^|,)${name}="([^"]*)"`).exec(labels)?.[1]
}

/** The cumulative counts of a histogram, by upper bound. */
export type Buckets = ReadonlyMap<number, number>

/** The histograms of a family by the value of one label. */
export function histograms(samples: Samples, name: string, label: string): ReadonlyMap<string, Buckets> {
  const found = new Map<string, Map<number, number>>()
  for (const [labels, count] of samples.get(`${name}_bucket`) ?? []) {
    const [value, bound] = [labelOf(labels, label), labelOf(labels, 'le')]
    if (value === undefined || bound === undefined) continue
    const buckets = found.get(value) ?? new Map<number, number>()
    buckets.set(bound === '+Inf' ? Infinity : Number(bound), count)
    found.set(value, buckets)
  }
  return found
}

/** What a histogram has counted since an earlier sample. A node that has restarted counts from 0. */
export function since(before: Buckets | undefined, after: Buckets): Buckets {
  if (before === undefined || countOf(after) < countOf(before)) return after
  return new Map([...after].map(([bound, count]) => [bound, count - (before.get(bound) ?? 0)]))
}

export const countOf = (buckets: Buckets): number => Math.max(0, ...buckets.values())

/** Estimates a quantile by linear interpolation within its bucket. Undefined if the histogram is empty. */
export function quantile(buckets: Buckets, share: number): number | undefined {
  const wanted = countOf(buckets) * share
  if (wanted === 0) return undefined
  let [lower, below] = [0, 0]
  for (const [bound, count] of [...buckets].toSorted(([a], [b]) => a - b)) {
    if (count >= wanted)
      return bound === Infinity ? lower : lower + (bound - lower) * ((wanted - below) / (count - below))
    lower = bound
    below = count
  }
  return undefined
}
