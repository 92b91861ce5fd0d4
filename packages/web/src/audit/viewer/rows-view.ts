/** The table of events. A writer's text only ever becomes a text node, in a `bdi` so that its direction moves nothing beside it. */
import { html, nothing, type TemplateResult } from 'lit-html'
import { repeat } from 'lit-html/directives/repeat.js'
import { bytesText, countOfText, countText } from '../../shell/text.ts'
import { momentText } from '../moment.ts'
import type { EventDetails, EventPage, EventRow, ShownFile } from './event-table.ts'

interface RowActions {
  readonly opened: ReadonlyMap<number, EventDetails>
  readonly chosenTags: readonly number[]
  readonly onToggle: (id: number) => void
  readonly onTag: (id: number) => void
}

export function rowsView({ scope, columns, rows, menus }: EventPage, actions: RowActions): TemplateResult {
  const hasTags = menus.length > 0
  const heads = columns.length > 0 ? columns : [scope === 'history' ? 'Change' : 'Content']
  const span = heads.length + Number(hasTags) + Number(scope === 'subject') + 2
  const rowView = (row: EventRow): TemplateResult => {
    const { id, logTime, number, place, cells, summary, otherFields } = row
    const details = actions.opened.get(id)
    return html`<tr
        class="event ${row.isListed ? 'listed' : ''} ${row.writer.revocation === undefined ? '' : 'revoked'}"
      >
        <th scope="row">
          <button class="opener" aria-expanded=${details !== undefined} @click=${() => actions.onToggle(id)}>
            ${momentText(logTime).replace(' UTC', '')}
          </button>
          ${number === undefined ? nothing : html`<small class="number">No. ${countText(number)}</small>`}
          ${otherFields === 0 ? nothing : html`<small>${countOfText(otherFields, 'more field')}</small>`}
        </th>
        ${place === undefined ? nothing : html`<td data-head="Record"><bdi>${place}</bdi></td>`}
        ${hasTags ? tagsView(row, actions) : nothing}
        ${cells.map((text, i) => html`<td data-head=${columns[i]!} class=${text === '' ? 'empty' : nothing}><bdi>${text}</bdi></td>`)}
        ${summary === undefined ? nothing : html`<td data-head="Value" colspan=${columns.length - cells.length}><bdi>${summary}</bdi></td>`}
        ${cells.length > 0 || summary !== undefined ? nothing : contentView(row, heads)} ${writerView(row)}
      </tr>
      ${details === undefined ? nothing : detailsView(details, span)}`
  }
  return html`<div class="wide">
    <table class="card" aria-labelledby="events-title">
      <thead>
        <tr>
          <th scope="col">Time (UTC)</th>
          ${scope === 'subject' ? html`<th scope="col">Record</th>` : nothing}
          ${hasTags ? html`<th scope="col">Tags</th>` : nothing}
          ${heads.map((name) => html`<th scope="col"><bdi>${name}</bdi></th>`)}
          <th scope="col" class="writer">Written by</th>
        </tr>
      </thead>
      <tbody>
        ${repeat(rows, ({ id }) => id, rowView)}
      </tbody>
    </table>
  </div>`
}

const contentView = ({ changes, note }: EventRow, heads: readonly string[]): TemplateResult =>
  html`<td class="changes" data-head=${heads.length === 1 ? heads[0]! : 'Content'} colspan=${heads.length}>
    <div>
      ${changes.map(
        ({ name, before, after }) =>
          html`<div>
            <bdi class="field">${name}</bdi>
            ${before === undefined ? nothing : html`<del><bdi>${before}</bdi></del> →`}
            ${after === undefined ? html`<em>removed</em>` : html`<bdi>${after}</bdi>`}
          </div>`,
      )}
      ${note === undefined ? nothing : html`<em><bdi>${note}</bdi></em>`}
    </div>
  </td>`

const writerView = ({ writer: { name, revocation }, said }: EventRow): TemplateResult =>
  html`<td class="writer" data-head="Written by">
    <div>
      <bdi>${name}</bdi> ${said.map((text) => html`<small><bdi>${text}</bdi></small>`)}
      ${revocation === undefined ? nothing : html`<strong class="critical"><bdi>${revocation}</bdi></strong>`}
    </div>
  </td>`

export function filesView({ files, filesLeftOut }: EventPage, onSave: (id: number) => void): unknown {
  if (files.length === 0) return nothing
  const fileView = ({ id, name, place, size, logTime, problem }: ShownFile): TemplateResult =>
    html`<li>
      <div>
        <strong><bdi>${name}</bdi></strong>
        <small><bdi>${place}</bdi>, ${bytesText(size)}, ${momentText(logTime)}</small>
      </div>
      ${problem === undefined ? html`<button class="plain" @click=${() => onSave(id)}>Save the file</button>` : html`<em>${problem}</em>`}
    </li>`
  return html`<h3>Files</h3>
    ${filesLeftOut === 0 ? nothing : html`<p>The export also has ${countOfText(filesLeftOut, 'older file')}.</p>`}
    <ul class="card exported-files">
      ${files.map(fileView)}
    </ul>`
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
        ${
          fields.length === 0
            ? nothing
            : html`<h3>Fields</h3>
                ${linesView(fields)}`
        }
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
