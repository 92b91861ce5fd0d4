/** The rows that a search has found, its progress, and the buttons that control it. */
import { html, nothing, type TemplateResult } from 'lit-html'
import { repeat } from 'lit-html/directives/repeat.js'
import { CipherlogError } from '@cipherlog/core'
import { splitOrigin } from '@cipherlog/format'
import { momentText } from '../audit/moment.ts'
import { classOf, wordsOf } from '../audit/records-view.ts'
import { countOfText, countText } from '../shell/text.ts'
import type { FoundRow, LogSearch } from './log-search.ts'

/** @param restart - searches again from the newest checkpoints. */
export function resultsView(search: LogSearch, restart: () => void): TemplateResult {
  const { rows, problem, isSearching, isSettled, hasNewer, hasOlder } = search
  // The buttons stay focusable when they have nothing to do, so that the keyboard keeps its place.
  const button = (name: string, isEnabled: boolean, act: () => unknown): TemplateResult =>
    html`<button class="plain" aria-disabled=${!isEnabled} @click=${() => isEnabled && act()}>${name}</button>`
  const pager = html`${button('Newer', hasNewer, () => search.turn(-1))}
  ${button('Older', hasOlder, () => search.turn(1))}`
  return html`<div class="search">
      <p>${summaryText(search)} <span class="about">${progressText(search)}</span></p>
      <div>
        ${
          isSettled
            ? button('Refresh', true, restart)
            : isSearching
              ? button('Stop', true, () => search.stop())
              : button('Continue', true, () => search.resume())
        }
        ${pager}
      </div>
      <progress
        aria-label="Records searched"
        max=${search.leaves}
        value=${search.searched}
        ?hidden=${isSettled}
      ></progress>
    </div>
    ${
      problem === undefined
        ? nothing
        : html`<p role="alert">
            <strong class="critical">${problem instanceof CipherlogError ? 'Not verified:' : 'Not available:'}</strong>
            ${problem.message} Choose Continue to try again, with another node if there is one.
          </p>`
    }
    ${
      rows.length === 0
        ? nothing
        : html`<div class="card found">
            <div class="columns" aria-hidden="true">
              <span>Time (UTC)</span><span>Position</span><span>Record</span><span>Client</span><span>Verdict</span>
            </div>
            <ol aria-label="Records">
              ${repeat(rows, (row) => row, rowView)}
            </ol>
          </div>`
    }
    ${rows.length > 10 ? html`<div class="search"><div>${pager}</div></div>` : nothing}`
}

export function summaryText({ rows, offset, isSearching, isSettled, hasOlder }: LogSearch): string {
  const found = `${countText(offset + 1)} to ${countText(offset + rows.length)}`
  if (isSearching) return 'Searching …'
  if (!isSettled) return rows.length === 0 ? 'Stopped.' : `Stopped after matches ${found}.`
  if (rows.length === 0) return offset === 0 ? 'No records match.' : 'No older records match.'
  if (hasOlder) return `Matches ${found}.`
  return offset === 0 ? `${countOfText(rows.length, 'match', 'matches')}.` : `Matches ${found}, the last ones.`
}

function progressText({ searched, leaves, reached, isSettled }: LogSearch): string {
  const back = isSettled || reached === undefined ? '' : `, back to ${momentText(reached)}`
  return `Searched ${countText(searched)} of ${countOfText(leaves, 'record')}${back}.`
}

function rowView({ log, position, logTime, what, client, fields, ...verdict }: FoundRow): TemplateResult {
  const { generation } = splitOrigin(log.origin)
  return html`<li>
    <details>
      <summary class="columns">
        <time>${momentText(logTime!).replace(' UTC', '')}</time>
        <code>${generation === 0 ? '' : `${generation}#`}${position}</code>
        <span class="what">${what}</span> <span class="client">${client}</span>
        <span class=${classOf(verdict)}>${wordsOf(verdict)}</span>
      </summary>
      <dl>
        ${[['Log', log.name], ['Position', `${log.origin}#${position}`], ...fields].map(
          ([name, value]) =>
            html`<dt>${name}</dt>
              <dd>${value}</dd>`,
        )}
      </dl>
    </details>
  </li>`
}
