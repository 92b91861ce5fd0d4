/** The audit of a trail, from its start to its report. */
import { html, nothing, type TemplateResult } from 'lit-html'
import { toHex } from '@cipherlog/core'
import { decodeTrustPolicy } from '@cipherlog/registry'
import { download } from '../../shell/download.ts'
import { conclude, plainProblem, type AuditContext, type Conclusion, type PlainProblem } from '../conclusion.ts'
import type { Companions } from '../drop/look.ts'
import { trustedPart, type AuditHost } from '../host.ts'
import { RecordsView } from '../records-view.ts'
import { checkedView, levelsView, problemsView } from '../result-view.ts'
import { reportPage, savedReport } from '../saved-report.ts'
import type { AuditEnd, AuditEvent, AuditProgressEvent, AuditRequest } from '../thread-api.ts'
import { silenceHint } from './address.ts'
import { gapOf, gapWords, type Gap } from './gaps.ts'
import { happenedView } from './happened-view.ts'

/** Problems that are shown while an audit runs. */
const problemsMax = 100

export interface TrailJob extends Pick<AuditRequest, 'filesOnly' | 'acceptedLosses' | 'acceptedGaps'> {
  /** The address or the folder. */
  readonly name: string
  /** Undefined: the files that were dropped. */
  readonly url: string | undefined
  readonly companions: Companions
}

interface Audit {
  readonly job: TrailJob
  readonly context: AuditContext
  readonly problems: PlainProblem[]
  readonly records: RecordsView
  progress?: AuditProgressEvent
  /** Why the web server does not answer. */
  silence?: string | undefined
  isPaused: boolean
  ended?: { readonly end: AuditEnd; readonly conclusion: Conclusion }
}

export class TrailPanel {
  readonly #host: AuditHost
  #audit: Audit | undefined

  constructor(host: AuditHost) {
    this.#host = host
  }

  get job(): TrailJob | undefined {
    return this.#audit?.job
  }

  /** Whether the audit has ended before it could read anything, so that the user needs the form again. */
  get hasFailed(): boolean {
    const { failure, logs } = this.#audit?.ended?.end ?? {}
    return failure !== undefined && logs!.length === 0
  }

  close(): void {
    this.#audit = undefined
  }

  async start(job: TrailJob): Promise<void> {
    const { page, thread, draw } = this.#host
    const { name, url, companions, filesOnly, acceptedLosses = [], acceptedGaps = [] } = job
    const request = { filesOnly, acceptedLosses, acceptedGaps, ...trustedPart(page, companions, url) }
    const context = {
      trail: name,
      trustedBy: page.trust.cluster?.by ?? 'trail',
      filesOnly: job.filesOnly,
      earlier: request.earlier.length + request.proofs!.length,
    } as const
    const audit: Audit = { job, context, problems: [], records: new RecordsView(thread), isPaused: false }
    this.#audit = audit
    draw()
    page.announce('The audit has begun.')
    const end = await thread.call('audit', request).catch((error: unknown) => {
      if (this.#audit === audit) this.close()
      throw error
    })
    if (this.#audit !== audit) return
    if (end.logs.length > 0) await audit.records.update(end.logs)
    const conclusion = conclude(end, context)
    audit.ended = { end, conclusion }
    draw()
    page.announce(`${conclusion.headline}. ${conclusion.says}`)
  }

  onEvent(event: AuditEvent): void {
    const { page, thread, draw, run } = this.#host
    const audit = this.#audit
    if (audit === undefined || audit.ended !== undefined) return
    if (event.type === 'progress') {
      // All leaves are known now, and the longest part begins: the user can browse meanwhile.
      if (event.step === 'replay' && audit.progress?.step !== 'replay')
        run(thread.call('logs').then((logs) => audit.records.update(logs).then(draw)))
      audit.progress = event
    } else if (event.type === 'silence') audit.silence = event.why
    else if (event.type === 'remark' && event.kind === 'problem' && audit.problems.length < problemsMax) {
      audit.problems.push(plainProblem(event.remark))
      if (audit.problems.length === 1) page.announce(`The audit found a problem: ${audit.problems[0]!.says}`)
    } else return
    draw()
  }

  /** @param remarks - about the other files of the drop. */
  view(remarks: unknown, onClose: () => void): TemplateResult | typeof nothing {
    const audit = this.#audit
    if (audit === undefined) return nothing
    return audit.ended === undefined ? this.#runningView(audit, remarks) : this.#endedView(audit, remarks, onClose)
  }

  #runningView(audit: Audit, remarks: unknown): TemplateResult {
    const { thread, draw, run } = this.#host
    const { context, progress, silence, isPaused, problems, records } = audit
    const pause = (): void => {
      audit.isPaused = !isPaused
      run(thread.call(isPaused ? 'resume' : 'pause'))
      draw()
    }
    return html`<section class="summary ${problems.length > 0 ? 'critical' : 'waiting'}">
        <h1>${isPaused ? 'The audit is paused' : 'Checking the trail'}</h1>
        <p>${context.trail}</p>
        <div class="line">
          <button @click=${pause}>${isPaused ? 'Resume' : 'Pause'}</button>
          <button class="plain" @click=${() => run(thread.call('stop'))}>Stop</button>
        </div>
        ${
          silence === undefined
            ? nothing
            : html`<p role="status">
                The server is unavailable (${silence}). The audit resumes when it is back.
                ${silence === 'no answer' ? silenceHint(context.trail) : nothing}
              </p>`
        }
      </section>
      ${remarks} ${problems.length === 0 ? nothing : problemsView(problems, (leaf) => run(records.open(leaf)))}
      ${levelsView(progress, context.filesOnly)} ${records.element}`
  }

  #endedView(audit: Audit, remarks: unknown, onClose: () => void): TemplateResult {
    const { run } = this.#host
    const { job, context, records } = audit
    const { end, conclusion } = audit.ended!
    const { tone, headline, says, problems } = conclusion
    const gaps = problems.every(gapOf) ? new Set(problems.map((problem) => gapOf(problem)!)) : []
    const accept = (gap: Gap): void => run(this.start({ ...job, acceptedGaps: [...(job.acceptedGaps ?? []), gap] }))
    const summary = html`<section class="summary ${{ good: 'good', bad: 'critical', open: 'warning' }[tone]}">
      <h1>${headline}</h1>
      <p>${says}</p>
      <p class="about">${context.trail}</p>
      <div class="line" ?hidden=${this.hasFailed}>
        ${[...gaps].map((gap) => html`<button @click=${() => accept(gap)}>${gapWords[gap].accept}</button>`)}
        <button @click=${() => save(audit, 'html')}>Save the report</button>
        <button class="plain" @click=${() => save(audit, 'json')}>Save as JSON</button>
        <button class="plain" @click=${onClose}>Check something else</button>
      </div>
    </section>`
    if (this.hasFailed) return html`${summary} ${remarks}`
    return html`${summary} ${remarks}
    ${problems.length === 0 ? nothing : problemsView(problems, (leaf) => run(records.open(leaf)))}
    ${happenedView(end.report?.timeline ?? [])} ${checkedView(conclusion, end)}
    ${end.logs.length === 0 ? nothing : records.element}`
  }
}

function save({ context, ended }: Audit, kind: 'html' | 'json'): void {
  const { end, conclusion } = ended!
  const cluster = toHex(decodeTrustPolicy(end.policy).cluster)
  const saved = savedReport(end, conclusion, { ...context, cluster, now: Date.now() })
  const text = kind === 'html' ? reportPage(saved, conclusion.tone) : `${JSON.stringify(saved, undefined, 2)}\n`
  download(`audit-${saved.madeAt.slice(0, 16).replaceAll(':', '')}.${kind}`, text)
}
