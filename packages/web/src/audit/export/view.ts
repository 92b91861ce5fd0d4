/** The verdict on an export, the progress of its check, and the frame of its events. */
import { html, nothing, type TemplateResult } from 'lit-html'
import { bytesText, countOfText, countText } from '../../shell/text.ts'
import { factList } from '../disclosure/view.ts'
import { momentText } from '../moment.ts'
import { barOf } from '../result-view.ts'
import type { AuditProgressEvent } from '../thread-api.ts'
import { nouns, viewerLimits } from '../viewer/limits.ts'
import type { CheckedExport, ExportContents } from './check.ts'

export interface Running {
  progress?: AuditProgressEvent
  /** Why the web server does not answer. */
  silence?: string | undefined
}

type Acceptable = NonNullable<CheckedExport['acceptable']>

const steps = {
  file: 'Checking the events',
  files: 'Reading the trail',
  replay: 'Recomputing its verdicts',
  records: 'Comparing the records',
}

const titles = { events: 'Events', history: 'Versions', subject: 'Records' }

function gapsView({ scope, gaps, checkedForMissing, withheld = 0 }: ExportContents): TemplateResult {
  if (!checkedForMissing) return html`<strong>The log may have others in that range.</strong>`
  if (withheld > 0) return html`<strong>The table also lists ${countOfText(withheld, 'withheld event')}.</strong>`
  if (gaps === undefined) return html`The log has no others in that range.`
  const { erased, expired, unreadable, restores, erasedPartitions } = gaps
  const leftOut = Object.entries({ erased, expired, unreadable }).flatMap(([why, count]) =>
    count === 0 ? [] : countOfText(count, `${why} ${nouns[scope]}`),
  )
  return html`${leftOut.length === 0 ? 'The log has no others in that range.' : html`<strong>Left out: ${leftOut.join(', ')}.</strong>`}
  ${erasedPartitions === 0 ? nothing : html`<strong>A whole partition was erased; “Verified contents” says when.</strong>`}
  ${restores.length === 0 ? nothing : html`<strong>A restore of the log may have lost further events.</strong>`}`
}

export function eventsView(contents: ExportContents, viewer: HTMLElement | undefined): TemplateResult {
  const { scope, since, until, records, gaps, fitsViewer } = contents
  return html`<section class="events" aria-labelledby="events-title">
    <h2 id="events-title">${titles[scope]}</h2>
    <p class="about">
      ${countOfText(records, `${gaps === undefined ? '' : 'verified '}${nouns[scope]}`)} from
      ${since <= 0 ? 'the start of the log' : momentText(since)} until ${momentText(until)}. ${gapsView(contents)}
      ${scope === 'subject' ? 'A file counts as several records.' : nothing}
    </p>
    ${
      fitsViewer
        ? viewer
        : html`<p class="card">
            The verdict covers the whole file, but this page shows at most ${countText(viewerLimits.eventsMax)} events,
            in ${bytesText(viewerLimits.bytesMax)} of memory. Ask for exports of shorter ranges, or read the file with
            any tool for JSON Lines. <code>cipherlog audit export</code> verifies a file of any size.
          </p>`
    }
  </section>`
}

/** @param hasVerdict - the verdict of the offline check stays above. */
export function runningView(
  name: string,
  { progress, silence }: Running,
  hasVerdict: boolean,
  onStop: () => void,
): TemplateResult {
  return html`<section class="running ${hasVerdict ? 'card trail-step' : 'summary waiting'}">
    ${
      hasVerdict
        ? html`<h2>Checking the export</h2>`
        : html`<h1>Checking the export</h1>
            <p class="about">${name}</p>`
    }
    ${
      progress === undefined
        ? nothing
        : html`<p>${steps[progress.step]}</p>
            ${barOf(steps[progress.step], progress)}`
    }
    ${silence === undefined ? nothing : html`<p role="status">The server is unavailable (${silence}). The check resumes when it is back.</p>`}
    <div class="line"><button class="plain" @click=${onStop}>Stop</button></div>
  </section>`
}

const acceptances = {
  trustWriter: 'Trust the writers and show it',
  acceptUnreadable: 'Accept unreadable records, although they could hide any record',
  allowUnproven: 'Accept withheld and unproven records',
}

export const acceptView = (what: Acceptable | undefined, onAccept: (what: Acceptable) => void): unknown =>
  what && html`<button class="plain" @click=${() => onAccept(what)}>${acceptances[what]}</button>`

const questions = {
  command: 'Your receipt covers the events of several customers. Choose the number of your command in the bar above.',
  'own file':
    'A file above says whose events to expect. If you have kept that file yourself, trust it, and the check begins.',
}

interface Verdict {
  readonly name: string
  readonly checked: CheckedExport | undefined
  readonly question: keyof typeof questions | undefined
  readonly needsTrail: boolean
}

interface VerdictActions {
  readonly accept: (what: Acceptable | 'withoutOwnFile') => void
  readonly onCheck: () => void
  readonly onClose: () => void
}

export function verdictView(
  { name, checked, question, needsTrail }: Verdict,
  { accept, onCheck, onClose }: VerdictActions,
): TemplateResult {
  const next =
    question !== undefined
      ? questions[question]
      : needsTrail
        ? 'This kind of export can only be checked against the log. A self-contained export opens without the log, so you can also ask your provider for one.'
        : undefined
  return html`<section class="summary ${checked?.tone ?? 'waiting'}">
    <h1>${checked?.headline ?? 'This export is not verified yet'}</h1>
    <p>${checked?.says ?? next}</p>
    <div class="line">
      <span class="about">${name}</span>
      ${(checked ?? next) === undefined ? html`<button @click=${onCheck}>Check the export</button>` : nothing}
      ${question === 'own file' ? html`<button class="plain" @click=${() => accept('withoutOwnFile')}>Check without it</button>` : nothing}
      ${acceptView(checked?.acceptable, accept)}
      <button class="plain" @click=${onClose}>Check something else</button>
    </div>
  </section>`
}

export function factsView({ contents, facts }: CheckedExport): TemplateResult | typeof nothing {
  if (contents === undefined || facts === undefined) return nothing
  const isOffline = contents.gaps === undefined
  return html`<section class="disclosed">
    <h2>${isOffline ? 'Contents' : 'Verified contents'}</h2>
    ${factList(facts)}
    <h2>It does not prove</h2>
    <ul>
      ${contents.checkedForMissing ? nothing : html`<li>that the file has all ${nouns[contents.scope]}s of its range, which a check against the log reveals</li>`}
      <li>that the application has recorded everything, or has recorded it under the ids above</li>
      <li>that a quorum of present or former replicas has signed no other trail, which an earlier report reveals</li>
    </ul>
  </section>`
}
