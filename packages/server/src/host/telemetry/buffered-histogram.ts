/**
 * A histogram for values that are recorded for each proposal. It collects them, and sorts them into its buckets when it
 * is read or when many have come together. Sorting one value at a time is a large part of the cost of a lone proposal.
 */
import { Histogram, type HistogramConfiguration, type LabelValues } from 'prom-client'

const bufferedMax = 512

export class BufferedHistogram<Label extends string = never> extends Histogram<Label> {
  readonly #series = new Map<string, { readonly record: (value: number) => void; readonly flush: () => void }>()

  constructor(configuration: Omit<HistogramConfiguration<Label>, 'collect'>) {
    super({
      ...configuration,
      collect: () => {
        for (const { flush } of this.#series.values()) flush()
      },
    })
  }

  /** A function that records a value in the series with these labels. Keep it, because finding it is slow. */
  recorder(labels: LabelValues<Label> = {}): (value: number) => void {
    const name = JSON.stringify(labels)
    const known = this.#series.get(name)
    if (known !== undefined) return known.record
    const values = new Float64Array(bufferedMax)
    let count = 0
    const flush = (): void => {
      for (let at = 0; at < count; at++) this.observe(labels, values[at]!)
      count = 0
    }
    const record = (value: number): void => {
      values[count++] = value
      if (count === bufferedMax) flush()
    }
    this.#series.set(name, { record, flush })
    return record
  }
}
