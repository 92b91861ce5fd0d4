/**
 * A line chart over time. Its labels are HTML, so they keep their size on any screen. An invisible range input lies over
 * it, with which keyboards, fingers and screen readers move through the points.
 */
import { html, svg, type TemplateResult } from 'lit-html'
import { clockText } from '../shell/text.ts'

const [width, height] = [600, 100]

export interface Chart {
  readonly title: string
  readonly format: (value: number) => string
  /** The first is drawn solid, and the second dashed. Each has a value for each time, or a gap. */
  readonly lines: readonly { readonly name: string; readonly values: readonly (number | undefined)[] }[]
}

export interface Cursor {
  /** Milliseconds, oldest first. */
  readonly times: readonly number[]
  /** The point whose values are shown. */
  readonly index: number
  /** Called with undefined when the user leaves the chart. */
  readonly move: (index: number | undefined) => void
}

export function chartView({ title, format, lines }: Chart, { times, index, move }: Cursor): TemplateResult {
  const last = times.length - 1
  const top = roundUp(Math.max(...lines.flatMap(({ values }) => values.map((value) => value ?? 0))))
  const shown = lines.map(({ name, values }) => [name, values[index] === undefined ? 'none' : format(values[index])])
  const point = ({ offsetX, currentTarget }: PointerEvent): void =>
    move(Math.max(0, Math.min(last, Math.round((offsetX / (currentTarget as HTMLElement).clientWidth) * last))))
  return html`<figure class="card chart">
    <figcaption>
      <h3>${title}</h3>
      <time>${clockText(times[index]!)}</time>
    </figcaption>
    <ul>
      ${shown.map(([name, value], i) => html`<li class="line-${i}">${name} <strong>${value}</strong></li>`)}
    </ul>
    <div class="values" aria-hidden="true">
      ${[top, top / 2].map((value) => html`<span>${format(value)}</span>`)}<span>0</span>
    </div>
    <div class="plot">
      <svg viewBox="0 0 ${width} ${height}" preserveAspectRatio="none" aria-hidden="true">
        <path class="grid" d="M0 0H${width}M0 ${height / 2}H${width}M0 ${height}H${width}" />
        <path class="cursor" d="M${(index / last) * width} 0V${height}" />
        ${lines.map(({ values }, i) => svg`<path class="line-${i}" d=${pathOf(values, top)} />`)}
      </svg>
      <input
        type="range"
        min="0"
        max=${last}
        .value=${String(index)}
        aria-label=${title}
        aria-valuetext="${clockText(times[index]!)}: ${shown.map((each) => each.join(' ')).join(', ')}"
        @input=${(event: Event) => move((event.target as HTMLInputElement).valueAsNumber)}
        @pointermove=${point}
        @pointerleave=${({ pointerType }: PointerEvent) => pointerType === 'mouse' && move(undefined)}
        @blur=${() => move(undefined)}
      />
    </div>
    <div class="times" aria-hidden="true">
      ${[0, Math.round(last / 2), last].map((i) => html`<span>${clockText(times[i]!).slice(0, 5)}</span>`)}
    </div>
  </figure>`
}

/** The next round number whose half is round too; 1 for 0. */
function roundUp(value: number): number {
  if (value <= 0) return 1
  const unit = 10 ** Math.floor(Math.log10(value))
  return ([1, 2, 4, 6, 8].find((factor) => factor * unit >= value) ?? 10) * unit
}

/** A gap interrupts the line. Each piece begins with a dot, so that a single value is visible. */
function pathOf(values: readonly (number | undefined)[], top: number): string {
  const parts = values.map((value, i) => {
    if (value === undefined) return ''
    const point = `${((i / (values.length - 1)) * width).toFixed(1)} ${(height - (value / top) * height).toFixed(1)}`
    return values[i - 1] === undefined ? `M${point}h0` : `L${point}`
  })
  return parts.join('')
}
