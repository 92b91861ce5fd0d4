/** When records came: one bar for each span of log time, rejected ones at its foot, and a mark where keys changed. */
import { html, nothing, svg, type TemplateResult } from 'lit-html'
import { countOfText, countText } from '../shell/text.ts'
import { momentText } from './moment.ts'
import type { TimeSpan } from './record-index.ts'

const height = 80
const barWidth = 10

/** @param onSpan - called with the beginning of the span that was clicked. */
export function timelineView(
  spans: readonly TimeSpan[],
  onSpan: (from: number) => void,
): TemplateResult | typeof nothing {
  const most = Math.max(...spans.map(({ applied, rejected }) => applied + rejected))
  if (spans.length === 0 || most <= 0) return nothing
  const sum = (of: (span: TimeSpan) => number): number => spans.reduce((total, span) => total + of(span), 0)
  const [applied, rejected, keyEvents] = [sum((s) => s.applied), sum((s) => s.rejected), sum((s) => s.keyEvents)]
  const [first, last] = [spans[0]!, spans.at(-1)!]
  const label = `${countOfText(applied, 'command')} applied, ${countText(rejected)} rejected and ${countOfText(keyEvents, 'key event')} between ${momentText(first.from)} and ${momentText(last.to)}`
  return html`<figure class="timeline">
    <svg
      viewBox="0 0 ${spans.length * barWidth} ${height + 12}"
      preserveAspectRatio="none"
      role="img"
      aria-label=${label}
    >
      ${spans.map((span, i) => {
        const high = scaled(span.rejected, most)
        return svg`<g @click=${() => onSpan(span.from)}>
          <title>${momentText(span.from)}: ${countText(span.applied)} applied, ${countText(span.rejected)} rejected, ${countOfText(span.keyEvents, 'key event')}</title>
          <rect class="hit" x=${i * barWidth} y="0" width=${barWidth} height=${height + 12} />
          ${bar('good', i, scaled(span.applied, most), high)} ${bar('bad', i, high, 0)}
          ${span.keyEvents === 0 ? nothing : svg`<rect class="key" x=${i * barWidth + 1} y=${height + 5} width=${barWidth - 2} height="5" />`}
        </g>`
      })}
    </svg>
    <figcaption>
      <time>${momentText(first.from)}</time>
      <span><i class="good"></i>applied <i class="bad"></i>rejected <i class="key"></i>key events</span>
      <time>${momentText(last.to)}</time>
    </figcaption>
  </figure>`
}

/** A single record among thousands is still seen. */
const scaled = (count: number, most: number): number => (count === 0 ? 0 : Math.max(2, (count / most) * (height - 2)))

const bar = (name: string, i: number, high: number, above: number) =>
  high === 0
    ? nothing
    : svg`<rect class=${name} x=${i * barWidth + 1} y=${height - above - high} width=${barWidth - 2} height=${high} />`
