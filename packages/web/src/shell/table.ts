/** Tables, whose rows become blocks on a narrow screen: each cell then carries the header of its column. */
import { html, type TemplateResult } from 'lit-html'

/** A cell: text, a template, or nothing. */
export type Cell = unknown

/** @param rows - the first cell of each row is its header. */
export function tableView(heads: readonly string[], rows: readonly (readonly Cell[])[]): TemplateResult {
  return html`<table class="card">
    <thead>
      <tr>
        ${heads.map((head) => html`<th scope="col">${head}</th>`)}
      </tr>
    </thead>
    <tbody>
      ${rows.map(
        ([name, ...cells]) =>
          html`<tr>
            <th scope="row">${name}</th>
            ${cells.map((cell, i) => html`<td data-head=${heads[i + 1]!}>${cell}</td>`)}
          </tr>`,
      )}
    </tbody>
  </table>`
}

/** A bar below a figure, which compares it with the largest one of its column. */
export function barView(value: number, largest: number): TemplateResult {
  return html`<svg class="bar" viewBox="0 0 100 6" preserveAspectRatio="none" aria-hidden="true">
    <rect width=${Math.round((value / Math.max(1, largest)) * 100)} height="6" />
  </svg>`
}
