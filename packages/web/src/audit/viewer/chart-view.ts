/** The matching events over time, as bars. */
import { html, svg, type TemplateResult } from 'lit-html'
import { countOfText, countText, spanText } from '../../shell/text.ts'
import { momentText } from '../moment.ts'
import { dayMs, type EventChart } from './event-chart.ts'

const height = 60
/** Keeps a few bars from filling the whole width. */
const barsMin = 24

export function chartView({ from, spanMs, counts }: EventChart): TemplateResult {
  const most = Math.max(...counts)
  const timeText = (ms: number): string =>
    spanMs < dayMs ? momentText(ms).replace(' UTC', '') : momentText(ms).split(' ')[0]!
  const [first, last] = [timeText(from), timeText(from + counts.length * spanMs - 1)]
  const scale = `Events per ${spanText(spanMs).replace(/^1 /, '')}, at most ${countText(most)}`
  const width = 0.8 * Math.min(1, counts.length / barsMin)
  return html`<figure class="timeline">
    <svg
      viewBox="0 0 ${counts.length} ${height}"
      preserveAspectRatio="none"
      role="img"
      aria-label="${scale}, from ${first} to ${last}"
    >
      ${counts.map((count, i) => {
        // A single event among thousands is still seen.
        const high = count === 0 ? 0 : Math.max(2, (count / most) * height)
        return svg`<g><title>${timeText(from + i * spanMs)}: ${countOfText(count, 'event')}</title>
          <rect class="hit" x=${i} width="1" height=${height} />
          <rect class="good" x=${i + (1 - width) / 2} y=${height - high} width=${width} height=${high} /></g>`
      })}
    </svg>
    <figcaption><time>${first}</time><span>${scale}</span><time>${last}</time></figcaption>
  </figure>`
}
