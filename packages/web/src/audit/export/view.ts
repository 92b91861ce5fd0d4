/**
 * A dropped export: the user's demands, the progress of its check, the verdict, and its events.
 *
 * Invariant: no field is filled from the export, because an id or a range that arrives with it proves nothing.
 */
import { html, nothing, type TemplateResult } from 'lit-html'
import { keyed } from 'lit-html/directives/keyed.js'
import { fromHex } from '@cipherlog/core'
import { policyChainBytesMax } from '@cipherlog/format/policy-chain'
import { bytesText, countOfText, countText } from '../../shell/text.ts'
import { factList } from '../disclosure/view.ts'
import { bytesIn } from '@cipherlog/client/verify/evidence'
import { momentText } from '../moment.ts'
import type { ReceiptPartition } from '../receipt-steps.ts'
import { commandsText } from '../receipt-view.ts'
import { barOf } from '../result-view.ts'
import type { AuditProgressEvent } from '../thread-api.ts'
import { viewerLimits } from '../viewer/limits.ts'
import type { CheckedExport, ExportContents, ExportRequest } from './check.ts'
import { servedWarning } from './served-warning.ts'
import { trailField, trailStepView, unreadableField, type TrailActions, type TrailStep } from './trail-step.ts'

export interface OpenExport {
  readonly name: string
  readonly file: Blob
  readonly isSelfContained: boolean
  /** The folder of a dropped trail, which replaces the address. */
  readonly trail: string | undefined
  running?: { progress?: AuditProgressEvent; silence?: string | undefined } | undefined
  checked?: (CheckedExport & { readonly viewer: HTMLElement | undefined }) | undefined
  /** Set from the end of the offline step until a trail gives a verdict. */
  matched?: { readonly demands: ExportRequest['demands']; step: TrailStep } | undefined
}

/** The valid receipts that the user has dropped last. */
export type OwnReceipts = readonly { readonly name: string; readonly partitions: readonly ReceiptPartition[] }[]

interface ExportActions extends TrailActions {
  readonly receipts: OwnReceipts
  readonly onVerify: (url: string | undefined, demands: Promise<ExportRequest['demands']>) => void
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
  const { isSelfContained, running, matched } = open
  const submit = (event: SubmitEvent): void => {
    event.preventDefault()
    const form = new FormData(event.target as HTMLFormElement)
    onVerify(textIn(form, 'url'), demandsIn(form))
  }
  return html`${servedWarning()} ${running === undefined ? nothing : runningView(open.name, running, onStop)}
    ${running !== undefined && matched === undefined ? nothing : verdictView(open)}
    ${open.checked?.contents === undefined ? nothing : eventsView(open.checked.contents, open.checked.viewer)}
    ${
      matched === undefined
        ? nothing
        : html`<section class="card export" ?hidden=${running !== undefined}>
            ${trailStepView(open.trail, matched.step, actions)}
          </section>`
    }
    ${open.checked === undefined ? nothing : factsView(open.checked)}
    <section class="card export" ?hidden=${running !== undefined}>
      <h2>The export that you expect</h2>
      <p class="about">
        ${receiptsText(receipts)} ${isSelfContained ? 'The other fields' : 'The namespace and the dates'} are optional.
      </p>
      <form name="demands" @submit=${submit} @input=${onEdit}>
        <div class="filters">
          <label>Partition id ${keyed(receipts, partitionField(receipts))}</label>
          <label>Namespace <input name="namespace" /></label>
          <label>From (UTC) <input name="since" type="date" max="9999-12-31" /></label>
          <label>Before (UTC) <input name="until" type="date" max="9999-12-31" /></label>
          ${isSelfContained ? signerFields : trailField(open.trail, trailUrl)}
        </div>
        ${isSelfContained ? html`<p class="about">Take the keys and the chain from a source that you trust.</p>` : nothing}
        <p>
          <label><input name="trustWriter" type="checkbox" /> Trust the writers of values from before rules 5</label>
        </p>
        ${isSelfContained ? nothing : unreadableField}
        <div class="line">
          <button>${isSelfContained ? 'Check the events' : 'Verify the export'}</button>
          <button type="button" class="plain" @click=${onClose}>Check something else</button>
        </div>
      </form>
    </section>`
}

const signerFields = html`<label
    >Writers' keys
    <input
      name="writerKeys"
      size="38"
      pattern=" *[0-9a-fA-F]{64}([ ,]+[0-9a-fA-F]{64})* *"
      title="Keys of 64 hex digits, with spaces between them"
  /></label>
  <label>Policy chain <input name="policyChain" type="file" /></label>`

const textIn = (form: FormData, name: string): string | undefined =>
  (form.get(name) as string | null)?.trim() || undefined

async function demandsIn(form: FormData): Promise<ExportRequest['demands']> {
  const [since, until] = [textIn(form, 'since'), textIn(form, 'until')].map((day) =>
    day === undefined ? day : Date.parse(day),
  )
  const chain = form.get('policyChain') as File | null
  return {
    partitionId: textIn(form, 'partitionId'),
    namespace: textIn(form, 'namespace'),
    since,
    until,
    trustWriter: form.has('trustWriter'),
    acceptUnreadable: form.has('acceptUnreadable'),
    writerKeys: textIn(form, 'writerKeys')
      ?.toLowerCase()
      .split(/[ ,]+/)
      .map((key) => fromHex(key)),
    // A chain that cannot be read must fail the check.
    policyChain: chain?.name
      ? ((await bytesIn(chain.slice(0, policyChainBytesMax + 1))) ?? new Uint8Array())
      : undefined,
  }
}

const idsOf = (receipts: OwnReceipts): string[] => [
  ...new Set(receipts.flatMap(({ partitions }) => partitions.map(({ id }) => id))),
]

function receiptsText(receipts: OwnReceipts): string {
  if (receipts.length === 0) {
    return 'Drop the receipt of your first event together with its bundle, or enter its partition id. Without an id, an export that is checked against a trail must cover a whole namespace.'
  }
  const valid = `Verified: ${receipts.map(({ name }) => name).join(', ')}.`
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

function runningView(
  name: string,
  { progress, silence }: NonNullable<OpenExport['running']>,
  onStop: () => void,
): TemplateResult {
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

function verdictView({ name, isSelfContained, checked }: OpenExport): TemplateResult {
  const next = isSelfContained
    ? 'Press “Check the events” below. That needs no network.'
    : 'The check needs the trail of its cluster. Enter its URL below, or drop its folder. A self-contained export opens without a trail, so you can also ask your provider for one.'
  return html`<section class="summary ${checked?.tone ?? 'waiting'}">
    <h1>${checked?.headline ?? 'This export is not verified yet'}</h1>
    <p>${checked?.says ?? next}</p>
    <p class="about">${name}</p>
  </section>`
}

function factsView({ contents, facts }: CheckedExport): TemplateResult | typeof nothing {
  if (contents === undefined || facts === undefined) return nothing
  const isOffline = contents.gaps === undefined
  return html`<section class="disclosed">
    <h2>${isOffline ? 'Contents' : 'Verified contents'}</h2>
    ${factList(facts)}
    <h2>It does not prove</h2>
    <ul>
      ${isOffline ? html`<li>that the file has all events of its range, which a check against a trail reveals</li>` : nothing}
      <li>that the application has recorded every event, or has recorded it under this partition id</li>
      <li>that a quorum of present or former replicas has signed no other trail, which an earlier report reveals</li>
    </ul>
  </section>`
}
