/**
 * The Audit tab: the user drops an export, a disclosure, a receipt or a trail, or enters an address, and sees it being verified.
 *
 * Invariant: the tab keeps no trust of its own. Every verdict on it was made with what `page.trust` holds now.
 */
import { pairBundles } from '@cipherlog/verify/evidence'
import { html, nothing, render, type TemplateResult } from 'lit-html'
import type { PageContext } from '../shell/context.ts'
import { CompanionPanel, noCompanions } from './drop/companion-panel.ts'
import type { Companions, Found } from './drop/look.ts'
import { noticeOf } from './drop/notice.ts'
import { pickedFiles, type PickedFile } from './drop/picked-files.ts'
import { ExportPanel } from './export/export-panel.ts'
import type { AuditHost } from './host.ts'
import { startView, type TrailOptions } from './start-view.ts'
import { ThreadClient } from './thread-client.ts'
import { TrailPanel } from './trail/trail-panel.ts'

const readingNotice = 'Reading the files …'

export class AuditTab {
  readonly #element: HTMLElement
  readonly #host: AuditHost
  readonly #companions: CompanionPanel
  readonly #export: ExportPanel
  readonly #trail: TrailPanel
  readonly #options: TrailOptions = { filesOnly: false, losses: '' }
  /** The message about the files that were dropped last. */
  #notice = ''
  /** The state of the user's trust with which the verdicts were made. */
  #judgedBy: string
  /** Drops and changes of trust are handled one after the other, because the worker holds the files of one drop. */
  #queue: Promise<unknown> = Promise.resolve()

  constructor(element: HTMLElement, page: PageContext) {
    this.#element = element
    const thread = new ThreadClient({
      start: () => page.startAuditWorker(),
      onEvent: (event) => (this.#export.isOpen ? this.#export : this.#trail).onEvent(event),
      onCrash: () => this.#closeAll(),
    })
    this.#host = {
      page,
      thread,
      draw: () => this.#draw(),
      focus: (selector) => this.#focus(selector),
      run: (task) => void task.catch((error: unknown) => this.#fail(error)),
    }
    this.#companions = new CompanionPanel(this.#host)
    this.#export = new ExportPanel(this.#host, this.#companions)
    this.#trail = new TrailPanel(this.#host)
    this.#judgedBy = page.trust.state
    page.onChange(() => {
      if (this.#judgedBy !== page.trust.state) this.#inTurn(() => this.#judgeAgain())
      this.#judgedBy = page.trust.state
      this.#draw()
    })
    this.#draw()
  }

  /** @param isOwn - the user vouches for the files, by giving them to the bar of trusted items. */
  take(files: AsyncIterable<PickedFile[]>, isOwn: boolean): void {
    this.#inTurn(async () => {
      const { thread, page } = this.#host
      this.#notice = readingNotice
      page.refuseTrust('')
      await thread.call('forgetFiles')
      for await (const some of files) await thread.call('addFiles', some)
      const found = await thread.call('look')
      const { policies, reports, exports, trail, isSingle } = found
      // A policy or a report has nothing to be checked by itself, so the user who gives it alone means to trust it.
      const isTrusted = isOwn ? exports.length === 0 && !trail : isSingle && policies.length + reports.length === 1
      await (isTrusted ? this.#keep(found) : this.#check(found))
    })
  }

  #inTurn(task: () => Promise<void>): void {
    this.#queue = this.#queue.then(task).catch((error: unknown) => this.#fail(error))
  }

  #fail(error: unknown): void {
    const { page } = this.#host
    this.#notice = (error as Error).message
    if (this.#element.hidden) page.refuseTrust(this.#notice)
    page.announce(this.#notice)
    this.#draw()
  }

  async #keep(found: Found): Promise<void> {
    const { page, thread } = this.#host
    const given = this.#withWaitingReceipts(found)
    const { bytes, by } = page.trust.cluster ?? {}
    const { files, invalid } = await thread.call('ownFiles', given, by === 'user' ? bytes : undefined)
    const { unpaired } = pairBundles(given.receipts, given.bundles)
    const refusals = [
      ...invalid.map(({ name, why }) => `Not trusted: ${name}. ${why}`),
      ...files.flatMap((file) => {
        const conflict = page.trust.keep(file)
        return conflict === undefined
          ? []
          : `Not trusted: ${file.name}. It ${conflict}. To change what you trust, remove that first.`
      }),
      ...unpaired.flatMap(({ name, is }) =>
        is === 'bundle' ? `Not trusted: ${name}. No receipt of yours is about this bundle.` : [],
      ),
      noticeOf(
        found,
        unpaired.filter(({ is }) => is === 'other'),
      ),
    ]
    this.#notice = ''
    page.refuseTrust(refusals.join(' ').trim())
    page.announce(refusals.join(' ').trim() || `You now trust ${files.map(({ name }) => name).join(', ')}.`)
  }

  /** Adds the trusted receipts whose bundles have come now. The digest in a receipt vouches for its bundle. */
  #withWaitingReceipts(found: Companions): Companions {
    const waiting = this.#host.page.trust.files.flatMap(({ name, receipt }) =>
      receipt ? { name, bytes: receipt } : [],
    )
    const completed = pairBundles(waiting, found.bundles).pairs.flatMap(({ receipt, bundle }) =>
      bundle ? receipt : [],
    )
    return { ...found, receipts: [...found.receipts, ...completed] }
  }

  async #check(found: Found): Promise<void> {
    const { page, thread, run } = this.#host
    const [exported] = found.exports
    const { policies, receipts, bundles, disclosures, reports, trail } = found
    const hasProofs = receipts.length + disclosures.length > 0
    const isBare = !hasProofs && policies.length + reports.length === 0 && (exported ?? trail) === undefined
    if (isBare && this.#withWaitingReceipts(found).receipts.length > 0) return this.#keep(found)
    page.show('audit')
    const files = this.#companionsAfter({ policies, receipts, bundles, disclosures, reports }, found)
    const unknown = pairBundles(files.receipts, bundles).unpaired.filter(({ is }) => is === 'other')
    const notice = noticeOf(found, unknown)
    const isUnchanged = files === this.#companions.files
    if (!(isUnchanged && exported === undefined && (this.#export.isOpen ? this.#export.takesTrail(trail) : !trail))) {
      this.#trail.close()
      if (exported === undefined) this.#export.reset(trail)
      else this.#export.open(exported, trail)
      this.#draw()
      await thread.call('stop')
      await this.#companions.judge(files)
      if (this.#export.isOpen) run(this.#export.begin())
      else if (trail !== undefined) this.#audit(trail, undefined, files)
    }
    this.#notice = notice
    const sentences = [notice, ...this.#companions.sentences].join(' ').trim()
    if (sentences !== '') page.announce(sentences)
    this.#draw()
  }

  /** The companions that stand after a drop. They are the present ones if the drop changes nothing about them. */
  #companionsAfter(given: Companions, { exports, trail }: Found): Companions {
    const present = this.#companions.files
    if (given.receipts.length + given.disclosures.length + given.policies.length + given.reports.length > 0)
      return given
    // The user may have given her own file first, as if it were one to be checked.
    if (exports.length > 0) return !this.#export.isOpen && this.#companions.offersPartition ? present : given
    const hasBundle =
      given.bundles.some(({ is }) => is === 'bundle') ||
      pairBundles(present.receipts, given.bundles).pairs.some(({ bundle }) => bundle !== undefined)
    if (hasBundle) {
      const paired = pairBundles(present.receipts, present.bundles).pairs.flatMap(({ bundle }) => bundle ?? [])
      return { ...present, bundles: [...paired, ...given.bundles] }
    }
    // A wrong file closes neither an export nor an audit, but it must not seem to have the verdict of an earlier proof.
    return this.#export.isOpen || (this.#trail.job !== undefined && trail === undefined) ? present : given
  }

  async #judgeAgain(): Promise<void> {
    const { job } = this.#trail
    if (job === undefined && !this.#export.isOpen && this.#companions.files === noCompanions) return
    const { thread, run } = this.#host
    this.#trail.close()
    this.#export.reset(undefined)
    await thread.call('stop')
    await this.#companions.judge()
    if (this.#export.isOpen) run(this.#export.begin())
    else if (job !== undefined) run(this.#trail.start(job))
    this.#draw()
  }

  #audit(name: string, url: string | undefined, companions: Companions): void {
    const { filesOnly, losses } = this.#options
    const acceptedLosses = losses.match(/[^\s,]+/g) ?? []
    this.#host.run(this.#trail.start({ name, url, companions, filesOnly, acceptedLosses }))
  }

  #closeAll(): void {
    this.#companions.clear()
    this.#export.close()
    this.#trail.close()
    this.#notice = ''
    this.#draw()
  }

  #draw(): void {
    const hadFocus = this.#element.contains(document.activeElement)
    render(this.#view(), this.#element)
    // The button that was pressed is gone. Keyboard users continue at the heading of the new view.
    if (hadFocus && !this.#element.contains(document.activeElement)) this.#focus('h1')
  }

  #focus(selector: string): void {
    const element = this.#element.querySelector<HTMLElement>(selector)
    if (element?.matches('h1')) element.tabIndex = -1
    element?.focus()
  }

  #view(): TemplateResult {
    const { page, thread, run } = this.#host
    const hasTrail = this.#trail.job !== undefined
    const isBeside = hasTrail || this.#export.isOpen
    const isFirst = !isBeside && !this.#companions.hasVerdicts
    const onClose = (): void => {
      run(thread.call('close'))
      this.#closeAll()
    }
    const remarks = html`${this.#notice === '' ? nothing : html`<p class="notice" role="status">${this.#notice}</p>`}
    ${this.#companions.offersView(isBeside)}`
    return html`${hasTrail ? nothing : remarks} ${this.#trail.view(remarks, onClose)}
      ${this.#companions.verdictsView(isBeside)} ${this.#export.view(onClose)}
      <div ?hidden=${hasTrail && !this.#trail.hasFailed}>
        ${startView({
          isFirst,
          hasExport: this.#export.isOpen,
          trailUrl: page.trailUrl,
          options: this.#options,
          onFiles: (input) => this.take(pickedFiles(input), false),
          onUrl: (url) => {
            this.#closeAll()
            this.#audit(url, url, noCompanions)
          },
        })}
      </div>`
  }
}
