/** The table of events. A writer's text only ever becomes a text node, in a `bdi` so that its direction moves nothing beside it. */
import { html, nothing, type TemplateResult } from 'lit-html'
import { repeat } from 'lit-html/directives/repeat.js'
import { countOfText } from '../../shell/text.ts'
import { momentText } from '../moment.ts'
import type { EventDetails, EventPage, EventRow } from './event-table.ts'

interface RowActions {
  readonly opened: ReadonlyMap<number, EventDetails>
  readonly chosenTags: readonly number[]
  readonly onToggle: (id: number) => void
  readonly onTag: (id: number) => void
}

export function rowsView({ columns, rows, menus }: EventPage, actions: RowActions): TemplateResult {
  const hasTags = menus.length > 0
  const rowView = (row: EventRow): TemplateResult => {
    const { id, logTime, cells, summary, otherFields } = row
    const details = actions.opened.get(id)
    return html`<tr class="event">
        <th scope="row">
          <button class="opener" aria-expanded=${details !== undefined} @click=${() => actions.onToggle(id)}>
            ${momentText(logTime).replace(' UTC', '')}
          </button>
          ${otherFields === 0 ? nothing : html`<small>${countOfText(otherFields, 'more field')}</small>`}
        </th>
        ${hasTags ? tagsView(row, actions) : nothing}
        ${cells.map((text, i) => html`<td data-head=${columns[i]!} class=${text === '' ? 'empty' : nothing}><bdi>${text}</bdi></td>`)}
        ${summary === undefined ? nothing : html`<td data-head="Value" colspan=${columns.length - cells.length}><bdi>${summary}</bdi></td>`}
      </tr>
      ${details === undefined ? nothing : detailsView(details, columns.length + (hasTags ? 2 : 1))}`
  }
  return html`<div class="wide">
    <table class="card" aria-labelledby="events-title">
      <thead>
        <tr>
          <th scope="col">Time (UTC)</th>
          ${hasTags ? html`<th scope="col">Tags</th>` : nothing}
          ${columns.map((name) => html`<th scope="col"><bdi>${name}</bdi></th>`)}
        </tr>
      </thead>
      <tbody>
        ${repeat(rows, ({ id }) => id, rowView)}
      </tbody>
    </table>
  </div>`
}

const tagsView = ({ tags }: EventRow, { chosenTags, onTag }: RowActions): TemplateResult =>
  html`<td data-head="Tags" class=${tags.length === 0 ? 'empty' : nothing}>
    <div class="tags">
      ${tags.map(
        ({ id, name, text }) =>
          html`<button title="Filter by this tag" aria-pressed=${chosenTags.includes(id)} @click=${() => onTag(id)}>
            <bdi>${name}</bdi> <bdi>${text}</bdi>
          </button>`,
      )}
    </div>
  </td>`

const detailsView = ({ fields, fieldsLeftOut, facts }: EventDetails, span: number): TemplateResult =>
  html`<tr class="event-details">
    <td colspan=${span}>
      <div>
        <h3>Fields</h3>
        ${linesView(fields)}
        ${fieldsLeftOut === 0 ? nothing : html`<p>The CSV file has ${countOfText(fieldsLeftOut, 'more field')}.</p>`}
        <h3>On the log</h3>
        ${linesView(facts)}
      </div>
    </td>
  </tr>`

const linesView = (lines: EventDetails['fields']): TemplateResult =>
  html`<dl>
    ${lines.map(
      ([name, text]) =>
        html`<dt><bdi>${name}</bdi></dt>
          <dd><code>${text}</code></dd>`,
    )}
  </dl>`
