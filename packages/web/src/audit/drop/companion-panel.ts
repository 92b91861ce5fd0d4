/**
 * The receipts, bundles, disclosures, reports and trust policies that the user has given to be checked: their verdicts, and the
 * question whether they are her own.
 *
 * Invariant: evidence never supplies its own trust. Only a press of a button makes one of these files trusted.
 */
import { equalBytes, toHex } from '@cipherlog/core'
import { pairBundles, strayBundle } from '@cipherlog/verify/evidence'
import { html, nothing, type TemplateResult } from 'lit-html'
import type { KeptFile } from '../../shell/user-trust.ts'
import type { DisclosureDemands } from '../disclosure/check.ts'
import { disclosureView, type OpenDisclosure } from '../disclosure/view.ts'
import type { AuditHost } from '../host.ts'
import type { CheckedReceipt } from '../receipt-steps.ts'
import { receiptView } from '../receipt-view.ts'
import type { Companions } from './look.ts'
import { listOf } from './notice.ts'

export const noCompanions: Companions = { policies: [], receipts: [], bundles: [], disclosures: [], reports: [] }

export class CompanionPanel {
  readonly #host: AuditHost
  #files = noCompanions
  #receipts: readonly { readonly name: string; readonly bundle?: string; readonly checked: CheckedReceipt }[] = []
  #disclosures: readonly OpenDisclosure[] = []
  #failures: readonly { readonly name: string; readonly headline: string; readonly says: string }[] = []
  #candidates: readonly KeptFile[] = []

  constructor(host: AuditHost) {
    this.#host = host
  }

  get files(): Companions {
    return this.#files
  }

  get hasVerdicts(): boolean {
    return this.#receipts.length + this.#disclosures.length + this.#failures.length > 0
  }

  /** What a screen reader is told. */
  get sentences(): string[] {
    const checked = [...this.#receipts, ...this.#disclosures].flatMap((each) => each.checked ?? [])
    return [...this.#failures, ...checked].map(({ says }) => says)
  }

  /** Whether one of the files could say whose events the user expects, and nothing else says so. */
  get offersPartition(): boolean {
    const { partitionId } = this.#host.page.trust
    return partitionId === undefined && this.#offers().some(({ partitions }) => partitions.length > 0)
  }

  clear(): void {
    this.#files = noCompanions
    this.#receipts = this.#disclosures = this.#failures = this.#candidates = []
  }

  /** Judges the files by what the user trusts now. */
  async judge(files = this.#files): Promise<void> {
    const { page, thread } = this.#host
    const { bytes: policy, by } = page.trust.cluster ?? {}
    const isWhole = ({ damage }: { readonly damage?: unknown }): boolean => damage === undefined
    const demanded = new Map(this.#disclosures.map(({ bytes, demands }) => [bytes, demands]))
    const { pairs, unpaired } = pairBundles(files.receipts.filter(isWhole), files.bundles)
    this.clear()
    const receipts = await Promise.all(
      pairs.map(async ({ receipt: { name, bytes }, bundle }) => ({
        name,
        ...(bundle && { bundle: bundle.name }),
        checked: await thread.call('receipt', bytes, policy, bundle?.bytes),
      })),
    )
    const disclosures = await Promise.all(
      files.disclosures.filter(isWhole).map(async ({ name, bytes }) => {
        const demands = demanded.get(bytes) ?? {}
        return { name, bytes, demands, checked: await thread.call('disclosure', bytes, policy, demands) }
      }),
    )
    this.#candidates = (await thread.call('ownFiles', files, by === 'user' ? policy : undefined)).files
    const failure = (name: string, headline: string, { message, code }: { message: string; code: string }) => ({
      name,
      headline,
      says: `${message} (${code})`,
    })
    const damaged = (kind: string, list: Companions['receipts']) =>
      list.flatMap(({ name, damage }) => (damage ? failure(name, `This ${kind} is not valid`, damage) : []))
    // The bundle of a damaged receipt is not to blame.
    const strays = files.receipts.every(isWhole) ? unpaired.filter(({ is }) => is === 'bundle') : []
    this.#failures = [
      ...damaged('receipt', files.receipts),
      ...damaged('disclosure', files.disclosures),
      ...strays.map(({ name }) => failure(name, 'No receipt proves this bundle', strayBundle(name))),
    ]
    ;[this.#files, this.#receipts, this.#disclosures] = [files, receipts, disclosures]
  }

  /** @param isBeside - an export or a trail is shown, and a green verdict could be taken for its verdict. */
  verdictsView(isBeside: boolean): TemplateResult {
    const receipts = this.#receipts.filter(({ checked }) => !isBeside || !checked.valid)
    const disclosures = this.#disclosures.filter(({ checked }) => !isBeside || checked?.valid !== true)
    return html`${this.#failures.map(
      ({ name, headline, says }) =>
        html`<section class="summary critical">
          <h1>${headline}</h1>
          <p>${says}</p>
          <p class="about">${name}</p>
        </section>`,
    )}
    ${receipts.map(({ name, bundle, checked }) => receiptView(name, bundle, checked))}
    ${disclosures.map((open) =>
      disclosureView(open, {
        onVerify: (demands) => this.#host.run(this.#checkDisclosure(open, demands)),
        onEdit: () => {
          open.checked = undefined
          // A check that is still running must not show its verdict.
          open.demands = { ...open.demands }
          this.#host.draw()
        },
      }),
    )}`
  }

  /** @param isBeside - as above. Files with a verdict of their own need no remark about a conflict. */
  offersView(isBeside: boolean): TemplateResult | typeof nothing {
    const { trust } = this.#host.page
    const offers = this.#offers()
    const refused = this.#candidates.flatMap((file) => {
      const conflict = isBeside || file.policy !== undefined ? trust.conflictWith(file) : undefined
      return conflict === undefined ? [] : html`<p><strong>Not trusted: ${file.name}.</strong> It ${conflict}.</p>`
    })
    if (offers.length + refused.length === 0) return nothing
    const isUrgent = refused.length > 0 || isBeside || offers.some(({ policy }) => policy !== undefined)
    return html`<section class="offers ${isUrgent ? 'urgent' : ''}">
      ${refused}
      ${
        offers.length === 0
          ? nothing
          : html`<p>
                ${isUrgent ? html`<strong>Not trusted: ${listOf(offers.map(({ name }) => name))}.</strong>` : nothing}
                Trust a file only if you have kept it yourself, and not if it has just been sent to you. The page then
                judges all other files by it.
              </p>
              <div class="line">
                ${offers.map((file) => html`<button class="plain" @click=${() => trust.keep(file)}>Trust ${file.name}</button>`)}
              </div>`
      }
    </section>`
  }

  /** The files that would add something to the user's trust. */
  #offers(): KeptFile[] {
    const { trust } = this.#host.page
    const { bytes, by } = trust.cluster ?? {}
    const isKnown = (file: KeptFile): boolean =>
      file.policy === undefined ? trust.has(file) : by === 'user' && equalBytes(file.policy, bytes!)
    // A served page has refused the evidence of another cluster, so it does not invite the user to trust it.
    const isRefuted = ({ policy, cluster }: KeptFile): boolean =>
      policy === undefined && trust.cluster !== undefined && !toHex(trust.cluster.policy.cluster).startsWith(cluster)
    return this.#candidates.filter((file) => !isKnown(file) && !isRefuted(file) && !trust.conflictWith(file))
  }

  async #checkDisclosure(open: OpenDisclosure, demands: DisclosureDemands): Promise<void> {
    const { page, thread, draw } = this.#host
    open.demands = demands
    const checked = await thread.call('disclosure', open.bytes, page.trust.cluster?.bytes, demands)
    if (open.demands !== demands) return
    open.checked = checked
    page.announce(checked.says)
    draw()
  }
}
