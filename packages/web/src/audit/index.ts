/** The Audit tab: the user drops a trail, a receipt, a disclosure or an export, or enters an address, and sees it being verified. */
import { html, nothing, render, type TemplateResult } from 'lit-html'
import { toHex } from '@cipherlog/core'
import { decodeTrustPolicy } from '@cipherlog/registry'
import type { PageContext } from '../shell/context.ts'
import { download } from '../shell/download.ts'
import { countOfText } from '../shell/text.ts'
import { conclude, plainProblem, type AuditContext, type Conclusion, type PlainProblem } from './conclusion.ts'
import type { DisclosureDemands } from './disclosure/check.ts'
import { disclosureView, type OpenDisclosure } from './disclosure/view.ts'
import type { CheckedExport, ExportRequest } from './export/check.ts'
import { estimateText } from './export/trail-step.ts'
import { exportView, type OpenExport, type OwnReceipts } from './export/view.ts'
import { droppedFiles, pickedFiles, type PickedFile } from './picked-files.ts'
import type { CheckedReceipt } from './receipt-steps.ts'
import { receiptView } from './receipt-view.ts'
import { RecordsView } from './records-view.ts'
import { checkedView, levelsView, problemsView } from './result-view.ts'
import { reportPage, savedReport } from './saved-report.ts'
import { certificateHint } from './silence.ts'
import { startView } from './start-view.ts'
import type { AuditEnd, AuditEvent, AuditProgressEvent, AuditRequest, AuditThread, Found, Gap } from './thread-api.ts'
import { ThreadClient } from './thread-client.ts'
import { EventViewer } from './viewer/event-viewer.ts'

const lookingNotice = 'Reading the files …'
const mustExtendNotice = 'The next trail must extend the checkpoint that you gave.'

/** Problems that are shown while an audit runs. */
const problemsMax = 100
/** Files that one sentence of a notice names. */
const namesMax = 5

/** Fills `element` when the tab is opened for the first time. */
export function mountAudit(element: HTMLElement, context: PageContext): void {
  new AuditTab(element, context).draw()
}

interface Running {
  readonly context: AuditContext
  readonly problems: PlainProblem[]
  progress?: AuditProgressEvent
  /** Why the web server does not answer. */
  silence?: string | undefined
  isPaused: boolean
}

interface Ended {
  readonly context: AuditContext
  readonly request: AuditRequest
  readonly end: AuditEnd
  readonly conclusion: Conclusion
}

type OpenReceipt = Found['receipts'][number] & { readonly receipt: CheckedReceipt }

class AuditTab {
  readonly #element: HTMLElement
  readonly #page: PageContext
  #client: Promise<ThreadClient> | undefined
  #records: RecordsView | undefined
  /** The message about the files that were dropped last. */
  #notice = ''
  #policy: Uint8Array | undefined
  #earlier: Found['earlier'] = []
  /** The receipts and disclosures that trails must extend. */
  #proofs: Found['receipts'] = []
  #filesOnly = false
  #losses = ''
  #running: Running | undefined
  #ended: Ended | undefined
  #receipts: readonly OpenReceipt[] = []
  #disclosures: OpenDisclosure[] = []
  #export: OpenExport | undefined
  /** They outlast the next drop, which may bring the export. */
  #ownReceipts: OwnReceipts = []
  /** Drops are read one after the other, because the worker holds the files of one. */
  #lastDrop: Promise<void> = Promise.resolve()

  constructor(element: HTMLElement, page: PageContext) {
    this.#element = element
    this.#page = page
    page.onChange(() => this.draw())
    // A file that is dropped beside the marked area would replace the page.
    element.addEventListener('dragover', (event) => event.preventDefault())
    element.addEventListener('drop', (event) => {
      event.preventDefault()
      if (event.dataTransfer !== null) this.#take(droppedFiles(event.dataTransfer))
    })
  }

  draw(): void {
    const hadFocus = this.#element.contains(document.activeElement)
    render(this.#view(), this.#element)
    if (!hadFocus || this.#element.contains(document.activeElement)) return
    // The button that was pressed is gone. Keyboard users continue at the heading of the new view.
    this.#focusHeading()
  }

  #focusHeading(): void {
    const heading = this.#element.querySelector('h1')
    heading?.setAttribute('tabindex', '-1')
    heading?.focus()
  }

  #view(): TemplateResult {
    if (this.#running !== undefined) return this.#runningView(this.#running)
    if (this.#ended !== undefined) return this.#endedView(this.#ended)
    const isFirst = this.#receipts.length + this.#disclosures.length === 0 && this.#export === undefined
    // Above an export, the green verdict of a receipt could be taken for that of the export.
    const receipts = this.#receipts.filter(({ receipt }) => this.#export === undefined || !receipt.valid)
    return html`${isFirst ? nothing : this.#noticeView()}
    ${receipts.map(({ name, receipt }) => receiptView(name, receipt))}
    ${this.#disclosures.map((each) => this.#disclosureView(each))} ${this.#keepView()}
    ${this.#export === undefined ? nothing : this.#exportView(this.#export)}
    ${startView({
      isFirst,
      hasExport: this.#export !== undefined,
      notice: isFirst ? this.#notice : '',
      trailUrl: this.#page.trailUrl,
      trust: this.#trust(),
      earlier: this.#earlier.length + this.#proofs.length,
      onForget: () => {
        this.#earlier = []
        this.#proofs = []
        this.#notice = ''
        this.draw()
      },
      filesOnly: this.#filesOnly,
      onFiles: (input) => this.#take(pickedFiles(input)),
      onUrl: (url) => {
        this.#notice = ''
        void this.#audit(url, url)
      },
      losses: this.#losses,
      onLosses: (losses) => (this.#losses = losses),
      onFilesOnly: (filesOnly) => (this.#filesOnly = filesOnly),
    })}`
  }

  #noticeView(): TemplateResult | typeof nothing {
    return this.#notice === '' ? nothing : html`<p role="status"><strong>${this.#notice}</strong></p>`
  }

  #disclosureView(open: OpenDisclosure): TemplateResult {
    return disclosureView(open, {
      onVerify: (demands) => void this.#checkDisclosure(open, demands),
      onEdit: () => {
        open.checked = undefined
        // A check that is still running must not show its verdict.
        open.demands = { ...open.demands }
        this.draw()
      },
    })
  }

  /** A file that is verified by itself may be newer than the next trail, so the user decides whether it binds that trail. */
  #keepView(): TemplateResult | typeof nothing {
    const valid = [
      ...this.#receipts.filter(({ receipt }) => receipt.valid),
      ...this.#disclosures.filter(({ checked }) => checked?.valid),
    ].filter(({ bytes }) => !this.#proofs.some((kept) => kept.bytes === bytes))
    if (valid.length === 0) return nothing
    const keep = (): void => {
      this.#proofs = [...this.#proofs, ...valid.map(({ name, bytes }) => ({ name, bytes }))]
      this.#notice = mustExtendNotice
      this.#page.announce(this.#notice)
      this.draw()
    }
    return html`<p><button class="plain" @click=${keep}>Compare with the next trail</button></p>`
  }

  #exportView(open: OpenExport): TemplateResult {
    return exportView(open, {
      receipts: this.#ownReceipts,
      trailUrl: this.#page.trailUrl,
      onVerify: (url, demands) => void this.#checkExport(open, url, demands),
      onEdit: () => {
        open.checked = open.matched = undefined
        this.draw()
      },
      onEstimate: (url) => void this.#estimate(open, url),
      onEditUrl: () => {
        open.matched!.step = {}
        this.draw()
      },
      onCheckTrail: (url, acceptUnreadable) => void this.#checkTrail(open, url, acceptUnreadable),
      onStop: () => void this.#call('stop'),
      onClose: () => {
        void this.#call('forgetFiles')
        this.#again()
      },
    })
  }

  #runningView({ context, progress, silence, isPaused, problems }: Running): TemplateResult {
    return html`<section class="summary ${problems.length > 0 ? 'critical' : 'waiting'}">
        <h1>${isPaused ? 'The audit is paused' : 'Checking the trail'}</h1>
        <p>${context.trail}</p>
        ${this.#noticeView()}
        <div class="line">
          <button @click=${() => this.#pause(!isPaused)}>${isPaused ? 'Resume' : 'Pause'}</button>
          <button class="plain" @click=${() => void this.#call('stop')}>Stop</button>
        </div>
        ${
          silence === undefined
            ? nothing
            : html`<p role="status">
                The server is unavailable (${silence}). The audit resumes when it is back.
                ${silence === 'no answer' ? certificateHint(context.trail) : nothing}
              </p>`
        }
      </section>
      ${problems.length === 0 ? nothing : problemsView(problems, (leaf) => void this.#records?.open(leaf))}
      ${levelsView(progress, context.filesOnly)} ${this.#records?.element}`
  }

  #endedView({ context, request, end, conclusion }: Ended): TemplateResult {
    const { tone, headline, says, problems } = conclusion
    const isOther = problems.some(({ code }) => code.endsWith('POLICY_GENESIS'))
    const gaps = problems
      .map(({ code }) => code)
      .filter((code) => code === 'ERR_AUDIT_GROUPS' || code === 'ERR_AUDIT_STALE')
    const accept = () =>
      this.#audit(request.url, context.trail, context.trustedBy !== 'trail', [...(request.acceptedGaps ?? []), ...gaps])
    return html`<section class="summary ${{ good: 'good', bad: 'critical', open: 'warning' }[tone]}">
        <h1>${headline}</h1>
        <p>${says}</p>
        <p class="about">${context.trail}</p>
        ${this.#noticeView()}
        <div class="line">
          <button @click=${() => this.#save('html')}>Save the report</button>
          <button class="plain" @click=${() => this.#save('json')}>Save as JSON</button>
          <button class="plain" @click=${() => this.#again()}>Check something else</button>
          ${gaps.length > 0 && gaps.length === problems.length ? html`<button class="plain" @click=${() => void accept()}>Accept that, and check the rest</button>` : nothing}
          ${
            isOther
              ? html`<button class="plain" @click=${() => void this.#audit(request.url, context.trail, false)}>
                  Check it without your trust policy
                </button>`
              : nothing
          }
        </div>
      </section>
      ${problems.length === 0 ? nothing : problemsView(problems, (leaf) => void this.#records?.open(leaf))}
      ${checkedView(conclusion, end)} ${end.logs.length === 0 ? nothing : this.#records?.element}`
  }

  /** Identifies the files, and audits, verifies or loads them. */
  #take(files: AsyncIterable<PickedFile[]>): void {
    this.#lastDrop = this.#lastDrop.then(() => this.#takeNext(files))
  }

  #clearVerdicts(): void {
    this.#running = undefined
    this.#ended = undefined
    this.#receipts = []
    this.#disclosures = []
    this.#records = undefined
    // The export stays open, because its trail and its trust policy may be dropped after it.
    this.#export &&= reopened(this.#export, undefined)
  }

  async #takeNext(files: AsyncIterable<PickedFile[]>): Promise<void> {
    this.#clearVerdicts()
    this.#notice = lookingNotice
    this.draw()
    try {
      await this.#lookAt(files)
    } catch (error) {
      // Where the worker itself has failed, the notice says so already.
      if (this.#notice === lookingNotice) this.#notice = `The files could not be read: ${(error as Error).message}`
      this.#page.announce(this.#notice)
      this.draw()
    }
  }

  async #lookAt(files: AsyncIterable<PickedFile[]>): Promise<void> {
    await this.#call('stop')
    await this.#call('forgetFiles')
    for await (const some of files) await this.#call('addFiles', some)
    const { policy, by } = this.#trust()
    const found = await this.#call('look', by === 'user' ? policy : undefined)
    if (found.policy !== undefined) this.#policy = found.policy
    this.#earlier = [...this.#earlier, ...found.earlier]
    const { receipts, disclosures, exports, others, unreadable } = found
    const proofs = [...receipts, ...disclosures]
    const trail =
      unreadable.length > 0 ? undefined : found.trail && (found.trail.folder.replace(/\/$/, '') || 'The dropped files')
    const bundle = receipts.length === 1 && others.length === 1 ? others[0]!.bytes : undefined
    const checked = await this.#checkReceipts(receipts, bundle)
    // An unknown file may be meant as the next export, so the earlier one must not be verified in its place.
    const keepsExport =
      disclosures.length + (bundle ? 0 : others.length) + found.unused.length + unreadable.length === 0 &&
      checked.every(({ receipt }) => receipt.valid)
    const exported = exports[0] ?? (keepsExport ? this.#export : undefined)
    this.#export = exported && reopened(exported, trail)
    const audits = trail !== undefined && exported === undefined
    if ((trail ?? exported) !== undefined) this.#proofs = [...this.#proofs, ...proofs]
    if (!audits) await this.#showProofs(checked, disclosures)
    this.#notice = noticeOf(found, {
      unknown: [...(bundle && !audits ? [] : others.map(({ name }) => name)), ...found.unused],
      postponed: exports.slice(1).map(({ name }) => name),
      hasSubject: proofs.length > 0 || (exported ?? found.trail) !== undefined,
    })
    if (audits) return void this.#audit(undefined, trail)
    const results = [
      ...this.#receipts.map(({ receipt }) => receipt),
      ...this.#disclosures.flatMap(({ checked }) => checked ?? []),
    ]
    const ofExport = exported === undefined ? [] : ['The export is not verified yet.']
    this.#page.announce([this.#notice, ...results.map(({ says }) => says), ...ofExport].join(' ').trim())
    this.draw()
    // The offline step needs nothing else. It goes through the form, so that it heeds the fields that the user sees.
    if (exported?.isSelfContained) this.#element.querySelector<HTMLFormElement>('form[name=demands]')?.requestSubmit()
  }

  /** The offline step of a self-contained export, or the whole check of any other. */
  async #checkExport(
    open: OpenExport,
    url: string | undefined,
    given: Promise<ExportRequest['demands']>,
  ): Promise<void> {
    // Files that are still being read may replace the export.
    if (this.#notice === lookingNotice) return
    open.checked = open.matched = undefined
    open.running = {}
    this.draw()
    const demands = await given
    if (this.#export !== open) return
    const checked = await this.#call(open.isSelfContained ? 'match' : 'export', this.#requestOf(open, url, demands))
    open.checked = checked && (await this.#withViewer(checked))
    if (open.isSelfContained && checked?.contents !== undefined) open.matched = { demands, step: {} }
    this.#endStep(open, checked && `${checked.headline}. ${checked.says}`)
  }

  async #estimate(open: OpenExport, url: string): Promise<void> {
    open.running = {}
    this.draw()
    const step = await this.#call('estimate', url)
    open.matched!.step = step ?? {}
    this.#endStep(open, step && (step.obstacle ?? estimateText(step.estimate!.bytes)), true)
  }

  async #checkTrail(open: OpenExport, url: string | undefined, acceptUnreadable: boolean): Promise<void> {
    const matched = open.matched!
    open.running = {}
    this.draw()
    this.#focusHeading()
    const checked = await this.#call(
      'export',
      this.#requestOf(open, url, { ...matched.demands, acceptUnreadable }),
      true,
    )
    if (checked === undefined || checked.isUndecided) {
      if (checked !== undefined) matched.step = { ...matched.step, obstacle: checked.says }
      return this.#endStep(open, checked?.says, true)
    }
    open.checked = await this.#withViewer(checked)
    open.matched = undefined
    this.#endStep(open, `${checked.headline}. ${checked.says}`)
  }

  #requestOf({ file }: OpenExport, url: string | undefined, demands: ExportRequest['demands']): ExportRequest {
    const { policy } = this.#trust()
    return {
      file,
      demands,
      earlier: this.#earlierFor(url),
      proofs: this.#proofs,
      ...(url && { url }),
      ...(policy && { policy }),
    }
  }

  async #withViewer(checked: CheckedExport): Promise<OpenExport['checked']> {
    const { contents } = checked
    const viewer =
      contents?.fitsViewer && contents.records > 0 ? new EventViewer(await this.#thread(), contents) : undefined
    await viewer?.load()
    return { ...checked, viewer: viewer?.element }
  }

  /** @param keepsVerdict - the user continues in the form of the trail. */
  #endStep(open: OpenExport, says = 'The check was stopped.', keepsVerdict = false): void {
    if (this.#export !== open) return
    open.running = undefined
    this.draw()
    if (keepsVerdict) this.#element.querySelector<HTMLElement>('form[name=trail] button')?.focus()
    else this.#focusHeading()
    this.#page.announce(says)
  }

  async #checkReceipts(receipts: Found['receipts'], bundle: Uint8Array | undefined): Promise<OpenReceipt[]> {
    const { policy } = this.#trust()
    const checked: OpenReceipt[] = []
    for (const { name, bytes } of receipts) {
      checked.push({ name, bytes, receipt: await this.#call('receipt', bytes, policy, bundle) })
    }
    return checked
  }

  async #showProofs(receipts: readonly OpenReceipt[], disclosures: Found['disclosures']): Promise<void> {
    const { policy } = this.#trust()
    this.#disclosures = await Promise.all(
      disclosures.map(async (each) => ({
        ...each,
        checked: await this.#call('disclosure', each.bytes, policy, {}),
        demands: {},
      })),
    )
    this.#receipts = receipts
    if (receipts.length === 0) return
    this.#ownReceipts = receipts.flatMap(({ name, receipt: { valid, partitions } }) =>
      valid ? { name, partitions } : [],
    )
  }

  async #checkDisclosure(open: OpenDisclosure, demands: DisclosureDemands): Promise<void> {
    open.demands = demands
    const checked = await this.#call('disclosure', open.bytes, this.#trust().policy, demands)
    if (open.demands !== demands) return
    open.checked = checked
    this.#page.announce(checked.says)
    this.draw()
  }

  /** A policy that the user dropped takes precedence over the pinned one. */
  #trust(): { readonly policy: Uint8Array | undefined; readonly by: AuditContext['trustedBy'] } {
    if (this.#policy !== undefined) return { policy: this.#policy, by: 'user' }
    const { trust } = this.#page
    return trust === undefined ? { policy: undefined, by: 'trail' } : { policy: trust.bytes, by: trust.by }
  }

  #earlierFor(url: string | undefined): Found['earlier'] {
    const seen = this.#page.checkpoint
    const known = seen === undefined ? [] : [{ origin: seen.origin, treeSize: seen.size, rootHash: seen.rootHash }]
    // A trail that was copied earlier may end before what the page sees now.
    return [...this.#earlier, ...(url !== undefined && url === this.#page.trailUrl ? known : [])]
  }

  /** @param url - undefined: the files that were dropped. */
  async #audit(
    url: string | undefined,
    trail: string,
    withTrust = true,
    acceptedGaps: readonly Gap[] = [],
  ): Promise<void> {
    const { policy, by } = withTrust ? this.#trust() : { policy: undefined, by: 'trail' as const }
    const earlier = this.#earlierFor(url)
    const proofs = this.#proofs
    const acceptedLosses = this.#losses.match(/[^\s,]+/g) ?? []
    const request = {
      earlier,
      proofs,
      acceptedLosses,
      acceptedGaps,
      filesOnly: this.#filesOnly,
      ...(url && { url }),
      ...(policy && { policy }),
    }
    const context = { trail, trustedBy: by, filesOnly: this.#filesOnly, earlier: earlier.length + proofs.length }
    const running: Running = { context, problems: [], isPaused: false }
    this.#clearVerdicts()
    this.#running = running
    this.draw()
    this.#page.announce('The audit has begun.')
    const end = await this.#call('audit', request)
    if (this.#running !== running) return
    this.#running = undefined
    const conclusion = conclude(end, context)
    this.#ended = { context, request, end, conclusion }
    await this.#showRecords(end.logs)
    this.draw()
    this.#page.announce(`${conclusion.headline}. ${conclusion.says}`)
  }

  async #showRecords(logs: AuditEnd['logs']): Promise<void> {
    if (logs.length === 0) return
    this.#records ??= new RecordsView(await this.#thread())
    await this.#records.update(logs)
  }

  #onEvent(event: AuditEvent): void {
    const ofExport = this.#export?.running
    if (ofExport !== undefined) {
      if (event.type === 'progress') ofExport.progress = event
      else if (event.type === 'silence') ofExport.silence = event.why
      return this.draw()
    }
    const running = this.#running
    if (running === undefined) return
    if (event.type === 'progress') {
      // All leaves are known now, and the longest part begins: the user can browse meanwhile.
      if (event.step === 'replay' && running.progress?.step !== 'replay') {
        void this.#call('logs').then((logs) => this.#showRecords(logs).then(() => this.draw()))
      }
      running.progress = event
    } else if (event.type === 'silence') running.silence = event.why
    else if (event.type === 'remark' && event.kind === 'problem' && running.problems.length < problemsMax) {
      running.problems.push(plainProblem(event.remark))
      if (running.problems.length === 1) this.#page.announce(`The audit found a problem: ${running.problems[0]!.says}`)
    } else return
    this.draw()
  }

  #pause(isPaused: boolean): void {
    this.#running!.isPaused = isPaused
    void this.#call(isPaused ? 'pause' : 'resume')
    this.draw()
  }

  #again(): void {
    this.#ownReceipts = []
    this.#export = undefined
    this.#clearVerdicts()
    this.#notice = ''
    this.draw()
  }

  #save(kind: 'html' | 'json'): void {
    const { context, end, conclusion } = this.#ended!
    const cluster = toHex(decodeTrustPolicy(end.policy).cluster)
    const saved = savedReport(end, conclusion, { ...context, cluster, now: Date.now() })
    const text = kind === 'html' ? reportPage(saved, conclusion.tone) : `${JSON.stringify(saved, undefined, 2)}\n`
    download(`audit-${saved.madeAt.slice(0, 16).replaceAll(':', '')}.${kind}`, text)
  }

  #thread(): Promise<ThreadClient> {
    return (this.#client ??= this.#page.startAuditWorker().then(
      (worker) =>
        new ThreadClient(
          worker,
          (event) => this.#onEvent(event),
          (message) => {
            // The next call starts a new worker.
            this.#client = undefined
            this.#running = undefined
            this.#export = undefined
            this.#notice = `The audit crashed: ${message}. This browser may have run out of memory.`
            this.draw()
          },
        ),
    ))
  }

  async #call<Name extends Parameters<ThreadClient['call']>[0]>(
    name: Name,
    ...args: Parameters<AuditThread[Name]>
  ): Promise<Awaited<ReturnType<AuditThread[Name]>>> {
    return (await this.#thread()).call(name, ...args)
  }
}

/** The export without its verdict. */
const reopened = (
  { name, file, isSelfContained }: Found['exports'][number],
  trail: string | undefined,
): OpenExport => ({ name, file, isSelfContained, trail })

/** Names every dropped file that gets no verdict. */
function noticeOf(
  { policy, ignoredPolicies, earlier, unreadable, trail }: Found,
  { unknown, postponed, hasSubject }: { unknown: string[]; postponed: string[]; hasSubject: boolean },
): string {
  const parts = [
    unreadable.length > 0 &&
      `This browser cannot read ${listOf(unreadable)}. Check that it still exists. For a folder, use “Choose a folder”.`,
    unknown.length > 0 &&
      `Not used: ${listOf(unknown)}. The page takes trails, receipts, disclosures, exports with proofs, reports and one trust policy.`,
    ignoredPolicies.length > 0 &&
      `Not trusted: ${listOf(ignoredPolicies)}. Anyone can put a trust policy beside other files. If it is yours, drop it by itself.`,
    postponed.length > 0 && `Not checked: ${listOf(postponed)}. Drop each such file by itself.`,
    policy !== undefined &&
      !hasSubject &&
      'The trust policy is loaded. Now add a trail, a receipt, a disclosure or an export.',
    earlier.length > 0 && trail === undefined && mustExtendNotice,
  ].filter((part) => part !== false)
  if (!hasSubject && (parts.length === 0 || unknown.some((name) => name.endsWith('/')))) {
    parts.push('There is no trail here: a trail is a folder with a file “checkpoint” and a folder “tile”.')
  }
  return parts.join(' ')
}

function listOf(names: readonly string[]): string {
  const more = names.length - namesMax
  return names.slice(0, namesMax).join(', ') + (more > 0 ? ` and ${countOfText(more, 'other file')}` : '')
}
