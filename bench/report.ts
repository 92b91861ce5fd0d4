/** Tables of a bench: medians over the rounds with their spread, as Markdown and as JSON. */
import type { Machine } from './machine.ts'
import { percentile } from './bench.ts'

/** One quantity: its value in each round, in rounds' order; a single value if it is the same every time. */
export interface Measured {
  readonly values: readonly number[]
  /** Printed after the number, such as `×`. */
  readonly suffix?: string
  /** Reported instead of the median of the values. */
  readonly middle?: number
  /** Two standard errors of `middle`, printed instead of the lowest and highest value. */
  readonly error?: number
}

/** Undefined: there is nothing to measure. */
export type Cell = Measured | string | undefined

export interface Table {
  readonly title: string
  readonly columns: readonly string[]
  readonly rows: readonly (readonly Cell[])[]
  /** Notes that a reader needs to interpret the figures. */
  readonly notes: readonly string[]
}

export interface Report {
  readonly bench: string
  readonly rounds: number
  readonly quick: boolean
  readonly seconds: number
  readonly machine: Machine
  readonly tables: readonly Table[]
}

export function measured(values: readonly number[]): Measured {
  return { values }
}

/** The ratio of two medians, so that it follows from the printed figures. Its spread is that of the rounds' ratios. */
export function ratio(a: Measured, b: Measured): Measured {
  if (a.values.length !== b.values.length) throw new RangeError('a ratio needs the same rounds of both sides')
  return {
    values: a.values.map((value, round) => value / b.values[round]!),
    suffix: '×',
    middle: median(a) / median(b),
  }
}

/** The geometric mean of the rounds' ratios. It resolves smaller differences than {@link ratio} if the machine's speed drifts. */
export function pairedRatio(a: readonly number[], b: readonly number[]): Measured {
  const { values } = ratio(measured(a), measured(b))
  const { length } = values
  const mean = values.reduce((sum, value) => sum + Math.log(value), 0) / length
  const squares = values.reduce((sum, value) => sum + (Math.log(value) - mean) ** 2, 0)
  const middle = Math.exp(mean)
  return {
    values,
    suffix: '×',
    middle,
    ...(length > 1 && { error: 2 * middle * Math.sqrt(squares / (length - 1) / length) }),
  }
}

export function median({ values, middle }: Measured): number {
  if (middle !== undefined) return middle
  const sorted = values.toSorted((a, b) => a - b)
  return (percentile(sorted, 0.5) + sorted[Math.floor((sorted.length - 1) / 2)]!) / 2
}

export function toMarkdown({ bench, rounds, quick, seconds, machine, tables }: Report): string {
  const { processor, cores, memoryGb, system, node, filesystem, fdatasyncMs, load, loadAfter, revision } = machine
  const head = [
    `Bench \`${bench}\`, medians of ${rounds} round${rounds === 1 ? '' : 's'} (lowest–highest), ${seconds.toFixed(0)} s.`,
    ...(quick ? ['**A quick run: these figures mean nothing.**'] : []),
    `Machine: ${processor}, ${cores} cores, ${memoryGb.toFixed(0)} GB; ${system}; ${filesystem}, fdatasync of 4 KiB ` +
      `${short(fdatasyncMs)} ms; Node ${node}; revision ${revision}; load average ${load.toFixed(1)} before, ` +
      `${loadAfter.toFixed(1)} after.`,
    ...(load > cores / 2 ? ['**The machine was busy with other things: read the ratios, not the figures.**'] : []),
  ]
  return `${[head.join('\n'), ...tables.map(tableToMarkdown)].join('\n\n')}\n`
}

function tableToMarkdown({ title, columns, rows, notes }: Table): string {
  const cells = [columns, columns.map((_, i) => (i === 0 ? '---' : '---:')), ...rows.map((row) => row.map(cellText))]
  const lines = cells.map((row) => `| ${row.join(' | ')} |`)
  return [`### ${title}`, lines.join('\n'), ...notes].join('\n\n')
}

function cellText(cell: Cell): string {
  if (cell === undefined) return '–'
  if (typeof cell === 'string') return cell
  const { values, suffix = '', error } = cell
  if (error !== undefined) return `${median(cell).toFixed(2)}${suffix} ± ${error.toFixed(2)}`
  const [middle, low, high] = [short(median(cell)), short(Math.min(...values)), short(Math.max(...values))]
  return low === high ? `${middle}${suffix}` : `${middle}${suffix} (${low}–${high})`
}

/** Three significant digits. */
export function short(value: number): string {
  if (!Number.isFinite(value)) return String(value)
  const size = Math.abs(value)
  if (size >= 100) return Math.round(value).toLocaleString('en-US')
  const digits = size === 0 ? 0 : Math.min(5, 2 - Math.floor(Math.log10(size)))
  return value.toFixed(Number.isInteger(value) ? 0 : digits)
}

/** The same as a JSON document; quantities with median, extremes and every round. */
export function toJson(report: Report): string {
  const tables = report.tables.map((table) => ({ ...table, rows: table.rows.map((row) => row.map(cellJson)) }))
  return `${JSON.stringify({ ...report, tables }, undefined, 2)}\n`
}

function cellJson(cell: Cell): unknown {
  if (cell === undefined) return null
  if (typeof cell === 'string') return cell
  const { values, error } = cell
  return { median: median(cell), lowest: Math.min(...values), highest: Math.max(...values), error, values }
}
