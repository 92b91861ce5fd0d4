/** The check of an export against a trail. Nothing is requested before the user asks, and no tile before the user knows the size. */
import { html, nothing, type TemplateResult } from 'lit-html'
import { bytesText } from '../../shell/text.ts'
import { addressIn } from '../trail/address.ts'
import type { CheckedExport } from './check.ts'
import { acceptView } from './view.ts'

export interface TrailStep {
  /** `bytes` is undefined if the server does not tell the sizes of its files. */
  readonly estimate?: { readonly url: string; readonly bytes: number | undefined }
  /** Why the last attempt gave no verdict. */
  readonly obstacle?: Pick<CheckedExport, 'says' | 'acceptable'>
}

interface TrailActions {
  readonly title: string
  /** An export that is not self-contained has no other check, so its user has nothing to decide. */
  readonly needsEstimate: boolean
  readonly url: string | undefined
  readonly onEstimate: (url: string) => void
  readonly onEditUrl: () => void
  readonly onUseAddress: () => void
  readonly onCheckTrail: (url: string | undefined) => void
  readonly onAccept: (what: NonNullable<CheckedExport['acceptable']>) => void
}

/** @param folder - that of a dropped trail, which replaces the address. */
export function trailStepView(
  folder: string | undefined,
  { estimate, obstacle }: TrailStep,
  { title, needsEstimate, url, onEstimate, onEditUrl, onUseAddress, onCheckTrail, onAccept }: TrailActions,
): TemplateResult {
  const isReady = (folder ?? estimate) !== undefined || !needsEstimate
  const submit = (event: SubmitEvent): void => {
    event.preventDefault()
    if (folder !== undefined) return onCheckTrail(undefined)
    const address = addressIn((event.target as HTMLFormElement).querySelector('input')!)
    if (address !== undefined) (isReady ? onCheckTrail : onEstimate)(address.href)
  }
  return html`<h2>${title}</h2>
    <p class="about">
      This compares the file with the provider's public log, which has no readable data. Enter the address of the log,
      or drop a copy of its folder.
    </p>
    <form name="trail" class="line" @submit=${submit}>
      ${
        folder === undefined
          ? html`<input
              aria-label="Address of the log"
              inputmode="url"
              spellcheck="false"
              required
              placeholder="https://node.example.org:7443"
              value=${url ?? ''}
              @input=${onEditUrl}
            />`
          : html`<strong>Folder: <code>${folder}</code></strong>`
      }
      <button>${isReady ? 'Check against the log' : 'Estimate the download'}</button>
      ${folder === undefined ? nothing : html`<button type="button" class="plain" @click=${onUseAddress}>Use an address</button>`}
    </form>
    ${estimate === undefined ? nothing : html`<p><strong>${estimateText(estimate.bytes)}</strong></p>`}
    ${
      obstacle === undefined
        ? nothing
        : html`<p role="alert"><strong>The check has no result.</strong> ${obstacle.says}</p>
            ${acceptView(obstacle.acceptable, onAccept)}`
    }`
}

export const estimateText = (bytes: number | undefined): string =>
  bytes === undefined
    ? 'The server does not tell the sizes of its files, so the download may be large.'
    : `The check will download about ${bytesText(bytes)}.`
