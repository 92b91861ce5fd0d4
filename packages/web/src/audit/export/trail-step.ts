/** The second step for a self-contained export. Nothing is requested before the user asks, and no tile before the user knows the size. */
import { html, nothing, type TemplateResult } from 'lit-html'
import { bytesText } from '../../shell/text.ts'

export interface TrailStep {
  /** `bytes` is undefined if the server does not tell the sizes of its files. */
  readonly estimate?: { readonly url: string; readonly bytes: number | undefined }
  /** Why the last attempt gave no verdict. */
  readonly obstacle?: string
}

export interface TrailActions {
  readonly trailUrl: string | undefined
  readonly onEstimate: (url: string) => void
  readonly onEditUrl: () => void
  readonly onCheckTrail: (url: string | undefined, acceptUnreadable: boolean) => void
}

/** @param folder - that of a dropped trail, which replaces the address. */
export const trailField = (folder: string | undefined, url: string | undefined, onInput?: () => void): TemplateResult =>
  folder === undefined
    ? html`<label
        >URL of the trail or a mirror
        <input
          name="url"
          type="url"
          size="38"
          required
          placeholder="https://node.example.org:7443/trail/"
          value=${url ?? ''}
          @input=${onInput}
      /></label>`
    : html`<p>Trail: <code>${folder}</code></p>`

export const unreadableField: TemplateResult = html`<p>
  <label
    ><input name="acceptUnreadable" type="checkbox" /> Accept unreadable records, although they could hide any
    record</label
  >
</p>`

export function trailStepView(
  folder: string | undefined,
  { estimate, obstacle }: TrailStep,
  { trailUrl, onEstimate, onEditUrl, onCheckTrail }: TrailActions,
): TemplateResult {
  const isReady = (folder ?? estimate) !== undefined
  const submit = (event: SubmitEvent): void => {
    event.preventDefault()
    const form = new FormData(event.target as HTMLFormElement)
    if (isReady) onCheckTrail(estimate?.url, form.has('acceptUnreadable'))
    else onEstimate((form.get('url') as string).trim())
  }
  return html`<h2>Check for missing events</h2>
    <p class="about">
      This step reads the public history of all tenants. Enter the URL of a trail, or drop its folder.
    </p>
    <form name="trail" @submit=${submit}>
      <div class="filters">${trailField(folder, trailUrl, onEditUrl)}</div>
      ${unreadableField}
      ${obstacle === undefined ? nothing : html`<p role="alert"><strong>The check has no result.</strong> ${obstacle}</p>`}
      ${estimate === undefined ? nothing : html`<p><strong>${estimateText(estimate.bytes)}</strong></p>`}
      <div class="line"><button>${isReady ? 'Check against the trail' : 'Estimate the download'}</button></div>
    </form>`
}

export const estimateText = (bytes: number | undefined): string =>
  bytes === undefined
    ? 'The server does not tell the sizes of its files, so the download may be large.'
    : `The check will download about ${bytesText(bytes)}.`
