/** The charts of the last hour on the Cluster tab, for the whole cluster or for one node. */
import { html, nothing, type TemplateResult } from 'lit-html'
import { bytesText, durationText, nodeNames, rateText } from '../shell/text.ts'
import type { ClusterWatch } from '../watch/cluster-watch.ts'
import { NodeReports } from '../watch/node-reports.ts'
import { chartView, type Chart } from './chart.ts'
import { parseHistory, pointsOf, type Point, type Sample } from './series.ts'

export class HistoryView {
  readonly #reports: NodeReports<readonly Sample[]>
  readonly #redraw: () => void
  /** The address of the chosen node; empty for the whole cluster. */
  #node = ''
  /** The time that the user points at. */
  #pointed: number | undefined

  constructor(redraw: () => void) {
    this.#redraw = redraw
    this.#reports = new NodeReports({ path: '/history', everyMs: 5_000, parse: parseHistory, onChange: redraw })
  }

  view({ nodes, groups, replicas }: ClusterWatch): TemplateResult {
    const { reports, note } = this.#reports.of(nodes)
    const names = nodeNames(nodes.map(({ client }) => client.address))
    const own = reports.get(this.#node)
    const spread = groups.length === 0 ? undefined : { nodes: nodes.length, replicas }
    const points = own === undefined ? pointsOf([...reports.values()], spread) : pointsOf([own])
    const choose = (event: Event): void => {
      this.#node = (event.target as HTMLSelectElement).value
      this.#redraw()
    }
    const about =
      points.length > 0
        ? 'As reported by the nodes. Each remembers an hour, or the time since it started.'
        : reports.size > 0
          ? 'The nodes have just started. The first figures take a few seconds.'
          : note === ''
            ? 'Loading …'
            : ''
    return html`<section aria-labelledby="history-title">
      <div class="heading">
        <h2 id="history-title">The last hour</h2>
        <select aria-label="Charts of" ?hidden=${reports.size < 2} @change=${choose}>
          <option value="" .selected=${own === undefined}>All nodes</option>
          ${[...reports.keys()].map(
            (address) =>
              html`<option value=${address} .selected=${address === this.#node}>${names.get(address)}</option>`,
          )}
        </select>
      </div>
      <p class="about">${about} ${note}</p>
      ${points.length === 0 ? nothing : this.#charts(points, own !== undefined || reports.size === 1)}
    </section>`
  }

  #charts(points: readonly Point[], isOneNode: boolean): TemplateResult {
    const times = points.map(({ at }) => at)
    const move = (index: number | undefined): void => {
      this.#pointed = index === undefined ? undefined : times[index]
      this.#redraw()
    }
    const pointed = times.indexOf(this.#pointed ?? NaN)
    const cursor = { times, index: pointed === -1 ? times.length - 1 : pointed, move }
    const line = (name: string, field: keyof Point) => ({ name, values: points.map((point) => point[field]) })
    const charts: Chart[] = [
      { title: 'Commands', format: rateText, lines: [line('Applied', 'applied'), line('Rejected', 'rejected')] },
      {
        title: 'Latency until applied',
        format: durationText,
        lines: [line('Median', 'median'), line('99th percentile', 'slow')],
      },
      {
        title: 'Writes to the write-ahead log',
        format: (bytes) => `${bytesText(bytes)}/s`,
        lines: [line(isOneNode ? 'Written' : 'Busiest node', 'walBytes')],
      },
      { title: 'Free disk space', format: bytesText, lines: [line(isOneNode ? 'Free' : 'Fullest node', 'freeBytes')] },
    ]
    return html`<div class="charts">${charts.map((chart) => chartView(chart, cursor))}</div>`
  }
}
