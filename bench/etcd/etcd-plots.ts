/** Figures of the bench `etcd` as SVG files that can be read on light and on dark pages. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import * as Plot from '@observablehq/plot'
import { parseHTML } from 'linkedom'

/** The medians of one row, or of the etcd run that it is compared with. */
export interface PlottedFigures {
  readonly putsPerSecond: number
  readonly p50Ms: number
  readonly p99Ms: number
  readonly p999Ms: number
}

export interface PlottedRow {
  readonly identities: number
  readonly proposers: number
  readonly sealed: PlottedFigures
  readonly etcd: PlottedFigures
}

interface Point {
  readonly line: string
  readonly proposers: number
  readonly value: number
  /** The plot that shows this row, if there are several. */
  readonly panel: string
}

/** Distinguishable on both backgrounds, and without colour vision. */
const colours = ['#d9730d', '#2f81d6', '#1a9e77', '#b35fc4']
const [width, height] = [760, 400]
/** The average width of a letter in the legend. */
const letterWidth = 6.4
/** The plot has a background of its own, because an image sees the system's theme, which may differ from the page's. */
const themes = `
  svg { color: #1f2328; } .background { fill: #ffffff; }
  @media (prefers-color-scheme: dark) { svg { color: #d1d7e0; } .background { fill: #161b22; } }
`

/** Writes `etcd-throughput.svg` and `etcd-latency.svg`. */
export async function writeEtcdPlots(folder: string, rows: readonly PlottedRow[]): Promise<void> {
  await writeFile(join(folder, 'etcd-throughput.svg'), throughputPlot(rows))
  await writeFile(join(folder, 'etcd-latency.svg'), latencyPlot(rows))
}

function throughputPlot(rows: readonly PlottedRow[]): string {
  const points = rows.flatMap(({ identities, proposers, sealed, etcd }): Point[] => [
    { line: 'etcd', proposers, value: etcd.putsPerSecond, panel: '' },
    { line: `Cipherlog, ${keys(identities)}`, proposers, value: sealed.putsPerSecond, panel: '' },
  ])
  return draw(points, 'Puts per second')
}

function latencyPlot(rows: readonly PlottedRow[]): string {
  const percentiles = [
    ['median', 'p50Ms'],
    ['99th percentile', 'p99Ms'],
    ['99.9th percentile', 'p999Ms'],
  ] as const
  const points = rows
    .filter(({ identities }) => identities === 1)
    .flatMap(({ proposers, sealed, etcd }) =>
      percentiles.flatMap(([panel, key]): Point[] => [
        { line: 'etcd', proposers, value: etcd[key], panel },
        { line: 'Cipherlog', proposers, value: sealed[key], panel },
      ]),
    )
  return draw(points, 'Latency of a put in milliseconds, one signing key')
}

const decimal = (value: number): string => value.toLocaleString('en-US')
const keys = (count: number): string => (count === 1 ? 'one signing key' : `${decimal(count)} signing keys`)

function draw(all: readonly Point[], title: string): string {
  const { document } = parseHTML('<html></html>')
  // etcd has one figure for each number of proposers, however many rows it is compared with.
  const points = [...new Map(all.map((point) => [`${point.line} ${point.proposers} ${point.panel}`, point])).values()]
  const lines = [...new Set(points.map(({ line }) => line))]
  const panels = [...new Set(points.map(({ panel }) => panel))]
  const colourOf = ({ line }: Point): string => colours[lines.indexOf(line)]!
  const place = { x: 'proposers', y: 'value', ...(panels.length > 1 ? { fx: 'panel' } : {}) }
  const ticks = ticksAround(points.map(({ value }) => value))
  const plot = Plot.plot({
    document: document as unknown as Document,
    width,
    height,
    marginTop: 88,
    marginLeft: 64,
    marginRight: 24,
    marginBottom: 44,
    className: 'plot',
    style: { fontSize: '12px', fontFamily: 'system-ui, sans-serif' },
    x: {
      type: 'log',
      base: 2,
      ticks: [1, 16, 64, 256, 1024],
      tickFormat: decimal,
      label: 'puts at a time',
      labelAnchor: 'center',
      inset: 14,
    },
    y: { type: 'log', domain: [ticks[0]!, ticks.at(-1)!], label: null },
    fx: { domain: panels, label: null, padding: 0.04 },
    marks: [
      Plot.gridY(ticks),
      // By default, a logarithmic axis leaves out some of the numbers.
      Plot.axisY(ticks, { text: decimal, ...(panels.length > 1 ? { fx: () => panels[0] } : {}) }),
      Plot.line(points, { ...place, z: 'line', stroke: colourOf, strokeWidth: 2.2 }),
      Plot.dot(points, { ...place, fill: colourOf, r: 3.5 }),
    ],
  })
  return toFile(plot.outerHTML, title, lines)
}

/** 1, 2, 5, 10, 20, …: from the last below all values to the first above. */
function ticksAround(values: readonly number[]): number[] {
  const ticks = Array.from({ length: 36 }, (_, i) => Number(`${[1, 2, 5][i % 3]}e${Math.floor(i / 3) - 3}`))
  const from = ticks.findLastIndex((tick) => tick <= Math.min(...values))
  const to = ticks.findIndex((tick) => tick >= Math.max(...values))
  return ticks.slice(from, to + 1)
}

/** Adds a background, a title and a legend. Plot's own legend is HTML. */
function toFile(plot: string, title: string, lines: readonly string[]): string {
  let x = 16
  const legend = lines.map((line, i) => {
    const entry = `<circle cx="${x + 5}" cy="46" r="5" fill="${colours[i]}"/><text x="${x + 15}" y="50">${line}</text>`
    x += 40 + line.length * letterWidth
    return entry
  })
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" width="${width}" height="${height}" font-family="system-ui, sans-serif" font-size="12" fill="currentColor">
<style>${themes}</style>
<rect class="background" width="100%" height="100%" rx="6"/>
<text x="16" y="24" font-size="15" font-weight="600">${title}</text>
${legend.join('\n')}
${plot}
</svg>
`
}
