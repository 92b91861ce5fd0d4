/**
 * A dropped export, from its offline check to that against a trail.
 *
 * Invariant: no demand comes from the export, because an id or a range that arrives with it proves nothing.
 */
import { html, nothing, type TemplateResult } from 'lit-html'
import type { CompanionPanel } from '../drop/companion-panel.ts'
import type { FoundExport } from '../drop/look.ts'
import { trustedPart, type AuditHost } from '../host.ts'
import type { AuditEvent } from '../thread-api.ts'
import { EventViewer } from '../viewer/event-viewer.ts'
import type { CheckedExport, ExportRequest } from './check.ts'
import { DemandsForm } from './demands-form.ts'
import { servedWarning } from './served-warning.ts'
import { estimateText, trailStepView, type TrailStep } from './trail-step.ts'
import { eventsView, factsView, runningView, verdictView, type Running } from './view.ts'

/** A verdict holds only for one file, one trust and one set of demands, so each change of them begins a new attempt. */
interface Attempt extends FoundExport {
  /** The folder of a dropped trail, which replaces the address. */
  trail: string | undefined
  running?: Running | undefined
  checked?: CheckedExport | undefined
  viewer?: EventViewer | undefined
  /** Set while a trail can still give a verdict. */
  step?: TrailStep | undefined
  /** The address of the last check. */
  url?: string | undefined
  /** What the user has accepted for this file. */
  readonly accepted: { trustWriter?: true; acceptUnreadable?: true; allowUnproven?: true; withoutOwnFile?: true }
}

export class ExportPanel {
  readonly #host: AuditHost
  readonly #companions: CompanionPanel
  readonly #form: DemandsForm
  #attempt: Attempt | undefined

  constructor(host: AuditHost, companions: CompanionPanel) {
    this.#host = host
    this.#companions = companions
    this.#form = new DemandsForm({
      onEdit: () => {
        this.reset(undefined)
        host.draw()
      },
      onSubmit: () => this.#again(),
    })
  }

  get isOpen(): boolean {
    return this.#attempt !== undefined
  }

  open(found: FoundExport, trail: string | undefined): void {
    this.#attempt = { ...found, trail, accepted: {} }
  }

  /** Discards the verdict. @param trail - undefined: a dropped trail stays. */
  reset(trail: string | undefined): void {
    if (this.#attempt === undefined) return
    const { name, file, isSelfContained, damage, accepted } = this.#attempt
    this.#attempt = { name, file, isSelfContained, damage, accepted, trail: trail ?? this.#attempt.trail }
  }

  /** False if the check must begin again for this dropped trail. */
  takesTrail(trail: string | undefined): boolean {
    const attempt = this.#attempt!
    if (trail === undefined) return true
    if (attempt.step === undefined || attempt.running !== undefined) return false
    attempt.trail = trail
    attempt.step = {}
    this.#host.draw()
    this.#host.focus('form[name=trail] button')
    return true
  }

  close(): void {
    this.#attempt = undefined
  }

  /** Runs the offline check, which needs nothing else, or offers the check against a trail. */
  async begin(): Promise<void> {
    const attempt = this.#attempt!
    const { damage, isSelfContained } = attempt
    if (damage !== undefined) {
      const says = `${damage.message} (${damage.code})`
      attempt.checked = { tone: 'critical', headline: 'This export is not valid', says }
    } else if (this.#question() !== undefined) return this.#host.draw()
    else if (!isSelfContained) attempt.step = {}
    else {
      const checked = await this.#during(attempt, async () => {
        const request = await this.#request(attempt)
        const trusted = trustedPart(this.#host.page, this.#companions.files, undefined)
        return this.#attempt === attempt ? this.#host.thread.call('match', { ...request, ...trusted }) : undefined
      })
      await this.#show(attempt, checked)
      if (checked?.contents !== undefined) attempt.step = {}
    }
    this.#end(attempt, 'h1', attempt.checked && `${attempt.checked.headline}. ${attempt.checked.says}`)
  }

  onEvent(event: AuditEvent): void {
    const running = this.#attempt?.running
    if (running === undefined) return
    if (event.type === 'progress') running.progress = event
    else if (event.type === 'silence') running.silence = event.why
    this.#host.draw()
  }

  view(onClose: () => void): TemplateResult | typeof nothing {
    const attempt = this.#attempt
    if (attempt === undefined) return nothing
    const { page, thread, run } = this.#host
    const { name, running, checked, step, trail, viewer, isSelfContained } = attempt
    const question = checked === undefined ? this.#question() : undefined
    const accept = (what: keyof Attempt['accepted']): void => {
      attempt.accepted[what] = true
      if (step === undefined) this.#again()
      else run(this.#checkTrail(attempt, attempt.url))
    }
    return html`${servedWarning()}
    ${
      running !== undefined && checked === undefined
        ? nothing
        : verdictView(
            { name, checked, question, needsTrail: step !== undefined },
            { accept, onClose, onCheck: () => this.#again() },
          )
    }
    ${running === undefined ? nothing : runningView(name, running, checked !== undefined, () => run(thread.call('stop')))}
    ${
      step === undefined
        ? nothing
        : html`<section class="card trail-step" ?hidden=${running !== undefined}>
            ${trailStepView(trail, step, {
              title: checked?.contents?.trailTitle ?? 'Check it against the log',
              needsEstimate: isSelfContained,
              url: attempt.url ?? page.trailUrl,
              onEstimate: (url) => run(this.#estimate(attempt, url)),
              onEditUrl: () => {
                attempt.step = {}
                this.#host.draw()
              },
              onUseAddress: () => {
                attempt.trail = undefined
                this.#host.draw()
              },
              onCheckTrail: (url) => run(this.#checkTrail(attempt, url)),
              onAccept: accept,
            })}
          </section>`
    }
    ${checked?.contents === undefined ? nothing : eventsView(checked.contents, viewer?.element)}
    ${checked === undefined ? nothing : factsView(checked)} ${this.#form.element}`
  }

  /** What the user must answer before the page can tell whether these are her events. */
  #question(): 'command' | 'own file' | undefined {
    if (this.#host.page.trust.choices.length > 0) return 'command'
    return this.#companions.offersPartition && !this.#attempt!.accepted.withoutOwnFile ? 'own file' : undefined
  }

  #again(): void {
    this.reset(undefined)
    this.#host.run(this.begin())
  }

  async #request({ file, accepted }: Attempt): Promise<Pick<ExportRequest, 'file' | 'demands'>> {
    const { partitionId, namespace, checkpoints: earlier, files } = this.#host.page.trust
    const { trustWriter, acceptUnreadable, allowUnproven } = accepted
    const typed = await this.#form.demands()
    const knownEvent = files.find(({ event }) => event !== undefined)?.event
    const own = { partitionId, namespace: typed.namespace ?? namespace, earlier, knownEvent }
    return { file, demands: { ...typed, ...own, trustWriter, acceptUnreadable, allowUnproven } }
  }

  async #estimate(attempt: Attempt, url: string): Promise<void> {
    attempt.url = url
    const step = await this.#during(attempt, () => this.#host.thread.call('estimate', url))
    attempt.step = step ?? {}
    this.#end(attempt, 'form[name=trail] button', step && (step.obstacle?.says ?? estimateText(step.estimate!.bytes)))
  }

  async #checkTrail(attempt: Attempt, url: string | undefined): Promise<void> {
    const { page, thread } = this.#host
    attempt.url = url
    const checked = await this.#during(attempt, async () => {
      const request = await this.#request(attempt)
      const trusted = trustedPart(page, this.#companions.files, url)
      if (this.#attempt !== attempt) return undefined
      return thread.call('export', { ...request, ...trusted }, attempt.isSelfContained)
    })
    if (checked === undefined || (checked.isUndecided && (attempt.isSelfContained || !checked.isOutOfScope))) {
      if (checked !== undefined) attempt.step = { ...attempt.step, obstacle: checked }
      return this.#end(attempt, 'form[name=trail] button', checked?.says)
    }
    await this.#show(attempt, checked)
    attempt.step = undefined
    this.#end(attempt, 'h1', `${checked.headline}. ${checked.says}`)
  }

  async #during<T>(attempt: Attempt, task: () => Promise<T>): Promise<T> {
    attempt.running = {}
    this.#host.draw()
    this.#host.focus('.running button')
    try {
      return await task()
    } finally {
      attempt.running = undefined
    }
  }

  /** The viewer of the offline check stays, with the user's filters. */
  async #show(attempt: Attempt, checked: CheckedExport | undefined): Promise<void> {
    if (this.#attempt !== attempt) return
    const contents = checked?.contents
    const isShown = contents !== undefined && contents.fitsViewer && contents.hasRows
    attempt.viewer = isShown ? (attempt.viewer ?? new EventViewer(this.#host.thread)) : undefined
    await attempt.viewer?.show(contents!)
    attempt.checked = checked
  }

  #end(attempt: Attempt, selector: string, says: string | undefined): void {
    if (this.#attempt !== attempt) return
    const { page, draw, focus } = this.#host
    draw()
    focus(selector)
    page.announce(says ?? 'The export is not verified yet.')
  }
}
