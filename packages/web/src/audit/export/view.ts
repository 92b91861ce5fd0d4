/**
 * A dropped export: the user's demands, the progress of its check, the verdict, and its events.
 *
 * Invariant: no field is filled from the export, because an id or a range that arrives with it proves nothing.
 */
import { html, nothing, type TemplateResult } from 'lit-html'
import { keyed } from 'lit-html/directives/keyed.js'
import { bytesText, countOfText, countText } from '../../shell/text.ts'
import { factList } from '../disclosure/view.ts'
import { momentText } from '../moment.ts'
import type { ReceiptPartition } from '../receipt-steps.ts'
import { commandsText } from '../receipt-view.ts'
import { barOf } from '../result-view.ts'
import type { AuditProgressEvent } from '../thread-api.ts'
import { viewerLimits } from '../viewer/limits.ts'
import type { CheckedExport, ExportContents, ExportRequest } from './check.ts'
import { servedWarning } from './served-warning.ts'

export interface OpenExport {
  readonly name: string
  readonly file: Blob
  /** The folder of a dropped trail, which replaces the address. */
  readonly trail: string | undefined
  running?: { progress?: AuditProgressEvent; silence?: string | undefined } | undefined
  checked?: (CheckedExport & { readonly viewer: HTMLElement | undefined }) | undefined
}

/** The valid receipts that the user has dropped last. */
export type OwnReceipts = readonly { readonly name: string; readonly partitions: readonly ReceiptPartition[] }[]

interface ExportActions {
  readonly receipts: OwnReceipts
  readonly trailUrl: string | undefined
  readonly onVerify: (url: string | undefined, demands: ExportRequest['demands']) => void
  /** A verdict holds only for the fields with which it was made. */
  readonly onEdit: () => void
  readonly onStop: () => void
  readonly onClose: () => void
}

const steps = {
  file: 'Checking the events',
  files: 'Reading the trail',
  replay: 'Recomputing its verdicts',
  records: 'Comparing the records',
}

export function exportView(open: OpenExport, actions: ExportActions): TemplateResult {
  const { receipts, trailUrl, onVerify, onEdit, onStop, onClose } = actions
  const submit = (event: SubmitEvent): void => {
    event.preventDefault()
    const form = new FormData(event.target as HTMLFormElement)
    const text = (name: string) => (form.get(name) as string | null)?.trim() || undefined
    const [since, until] = [text('since'), text('until')].map((day) => (day === undefined ? day : Date.parse(day)))
    onVerify(text('url'), {
      partitionId: text('partitionId'),
      namespace: text('namespace'),
      since,
      until,
      trustWriter: form.has('trustWriter'),
      acceptUnreadable: form.has('acceptUnreadable'),
    })
  }
  return html`${servedWarning()} ${stateView(open, onStop)}
    <section class="card export" ?hidden=${open.running !== undefined}>
      <h2>The export that you expect</h2>
      <p class="about">${receiptsText(receipts)} The namespace and the dates are optional.</p>
      <form @submit=${submit} @input=${onEdit}>
        <div class="filters">
          <label>Partition id ${keyed(receipts, partitionField(receipts))}</label>
          <label>Namespace <input name="namespace" /></label>
          <label>From (UTC) <input name="since" type="date" max="9999-12-31" /></label>
          <label>Before (UTC) <input name="until" type="date" max="9999-12-31" /></label>
          ${
            open.trail === undefined
              ? html`<label
                  >URL of the trail or a mirror
                  <input
                    name="url"
                    type="url"
                    size="38"
                    required
                    placeholder="https://node.example.org:7443/trail/"
                    value=${trailUrl ?? ''}
                /></label>`
              : html`<p>Trail: <code>${open.trail}</code></p>`
          }
        </div>
        <p>
          <label><input name="trustWriter" type="checkbox" /> Trust the writers of values from before rules 5</label>
        </p>
        <p>
          <label
            ><input name="acceptUnreadable" type="checkbox" /> Accept unreadable records, although they could hide any
            record</label
          >
        </p>
        <div class="line">
          <button>Verify the export</button>
          <button type="button" class="plain" @click=${onClose}>Check something else</button>
        </div>
      </form>
    </section>`
}

const idsOf = (receipts: OwnReceipts): string[] => [
  ...new Set(receipts.flatMap(({ partitions }) => partitions.map(({ id }) => id))),
]

function receiptsText(receipts: OwnReceipts): string {
  if (receipts.length === 0) {
    return 'Drop the receipt of your first event together with its bundle, or enter its partition id. Without an id, the export must cover a whole namespace.'
  }
  const valid = `Valid: ${receipts.map(({ name }) => name).join(', ')}.`
  const { length } = idsOf(receipts)
  if (length === 0)
    return `${valid} To fill in the partition id, drop one receipt of an event together with its bundle.`
  const use =
    length === 1 ? 'The partition id is from this receipt.' : 'It covers several partitions, so choose your command.'
  return `${valid} ${use} Use a receipt that you have kept, and not one that came with the export.`
}

function partitionField(receipts: OwnReceipts): TemplateResult {
  const ids = idsOf(receipts)
  if (ids.length <= 1) {
    return html`<input
      name="partitionId"
      size="38"
      pattern=" *[0-9a-fA-F]{32} *"
      title="32 hex digits"
      value=${ids[0] ?? ''}
    />`
  }
  return html`<select name="partitionId" required>
    <option value="">Choose your command</option>
    ${receipts.flatMap(({ partitions }) => partitions).map((each) => html`<option value=${each.id}>${commandsText(each)}</option>`)}
  </select>`
}

function gapsView(gaps: ExportContents['gaps']): TemplateResult {
  if (gaps === undefined) return html`<strong>The log may have others in that range.</strong>`
  const { erased, expired, unreadable, restores, erasedPartitions } = gaps
  const leftOut = Object.entries({ erased, expired, unreadable }).flatMap(([why, count]) =>
    count === 0 ? [] : countOfText(count, `${why} event`),
  )
  return html`${leftOut.length === 0 ? 'The log has no others in that range.' : html`<strong>Left out: ${leftOut.join(', ')}.</strong>`}
  ${erasedPartitions === 0 ? nothing : html`<strong>A whole partition was erased; “Verified contents” says when.</strong>`}
  ${restores.length === 0 ? nothing : html`<strong>A restore of the log may have lost further events.</strong>`}`
}

function eventsView(contents: ExportContents, viewer: HTMLElement | undefined): TemplateResult {
  const { since, until, records, gaps, fitsViewer } = contents
  return html`<section class="events" aria-labelledby="events-title">
    <h2 id="events-title">Events</h2>
    <p class="about">
      ${countOfText(records, gaps === undefined ? 'event' : 'verified event')} from
      ${since <= 0 ? 'the start of the log' : momentText(since)} until ${momentText(until)}. ${gapsView(gaps)}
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

function stateView({ name, running, checked }: OpenExport, onStop: () => void): TemplateResult {
  if (running !== undefined) {
    const { progress, silence } = running
    return html`<section class="summary waiting">
      <h1>Checking the export</h1>
      <p class="about">${name}</p>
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
  return html`<section class="summary ${checked?.tone ?? 'waiting'}">
      <h1>${checked?.headline ?? 'This export is not verified yet'}</h1>
      <p>${checked?.says ?? 'The check needs the trail of its cluster. Enter its URL below, or drop its folder.'}</p>
      <p class="about">${name}</p>
    </section>
    ${checked?.contents === undefined ? nothing : eventsView(checked.contents, checked.viewer)}
    ${
      checked?.facts === undefined
        ? nothing
        : html`<section class="disclosed">
            <h2>Verified contents</h2>
            ${factList(checked.facts)}
            <h2>It does not prove</h2>
            <ul>
              <li>that the application has recorded every event, or has recorded it under this partition id</li>
              <li>
                that a quorum of present or former replicas has signed no other trail, which an earlier report reveals
              </li>
            </ul>
          </section>`
    }`
}
