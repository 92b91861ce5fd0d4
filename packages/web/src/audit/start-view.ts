/** Where an audit begins: files, or the address of a trail. */
import { html, nothing, type TemplateResult } from 'lit-html'
import { toHex } from '@cipherlog/core'
import { decodeTrustPolicy } from '@cipherlog/registry'
import { countOfText } from '../shell/text.ts'
import type { AuditContext } from './conclusion.ts'
import { servedWarning } from './export/served-warning.ts'

export interface StartOptions {
  readonly isFirst: boolean
  /** An export has its own fields for the trail. */
  readonly hasExport: boolean
  readonly notice: string
  readonly trailUrl: string | undefined
  readonly trust: { readonly policy: Uint8Array | undefined; readonly by: AuditContext['trustedBy'] }
  readonly earlier: number
  readonly filesOnly: boolean
  readonly onFiles: (input: HTMLInputElement) => void
  readonly onForget: () => void
  readonly onUrl: (url: string) => void
  /** The positions of the lost values that the user accepts, as typed. */
  readonly losses: string
  readonly onLosses: (losses: string) => void
  readonly onFilesOnly: (filesOnly: boolean) => void
}

export function startView(options: StartOptions): TemplateResult {
  const { isFirst, hasExport, notice, trailUrl, trust, earlier, filesOnly, onFiles, onUrl, onFilesOnly } = options
  return html`${
      isFirst
        ? html`<section>
            <h1>Audit</h1>
            <p class="about">
              Check a log yourself: who signed it, that nothing was changed, and that every result follows from its
              rules. Verify an export to read its events. The files stay in this browser.
            </p>
          </section>`
        : nothing
    }
    <section class="card drop" @dragenter=${mark(true)} @dragleave=${mark(false)} @drop=${mark(false)}>
      <h2>${isFirst ? 'Drop an export, a trail or a receipt here' : 'Drop something else here'}</h2>
      <p class="about">A copied folder, the data of a node, a backup, a receipt, a disclosure, or an export.</p>
      ${hasExport ? nothing : servedWarning()}
      <div class="line">${picker('Choose a folder', true, onFiles)} ${picker('Choose files', false, onFiles)}</div>
      <p role="status">${notice}</p>
    </section>
    <section class="card" ?hidden=${hasExport}>
      <h2>Or check a trail or a mirror by its URL</h2>
      <form
        class="line"
        @submit=${(event: SubmitEvent) => {
          event.preventDefault()
          onUrl(new FormData(event.target as HTMLFormElement).get('url') as string)
        }}
      >
        <label for="trail-url">Address</label>
        <input
          id="trail-url"
          name="url"
          type="url"
          required
          placeholder="https://node.example.org:7443/trail/"
          value=${trailUrl ?? ''}
        />
        <button>Check it</button>
      </form>
    </section>
    <section>
      <h2>How it is checked</h2>
      <p>${trustText(trust)}</p>
      ${earlier === 0 ? nothing : html`<p>The trail must extend ${countOfText(earlier, 'earlier checkpoint')}. <button class="plain" @click=${options.onForget}>Forget ${earlier === 1 ? 'it' : 'them'}</button></p>`}
      <p class="about">
        Drop a trust policy (<code>trust-policy.cbor</code>) to name the cluster that you trust, or the report of an
        earlier audit or the state of <code>audit watch</code> to detect a rewritten history.
      </p>
      <label ?hidden=${hasExport}
        ><input
          type="checkbox"
          .checked=${filesOnly}
          @change=${(event: Event) => onFilesOnly((event.target as HTMLInputElement).checked)}
        />
        Verify only signatures and files (faster)</label
      >
      <p class="line" ?hidden=${hasExport}>
        <label for="accepted-losses">Positions of lost values that you accept</label>
        <input
          id="accepted-losses"
          type="text"
          spellcheck="false"
          .value=${options.losses}
          @input=${(event: Event) => options.onLosses((event.target as HTMLInputElement).value)}
        />
      </p>
    </section>`
}

function trustText({ policy, by }: StartOptions['trust']): TemplateResult {
  if (policy === undefined) return html`No trust policy is loaded, so the cluster is taken from the trail itself.`
  const cluster = html`<code>${toHex(decodeTrustPolicy(policy).cluster).slice(0, 16)}…</code>`
  return by === 'user'
    ? html`Your trust policy names the cluster ${cluster}.`
    : html`This browser trusts the cluster ${cluster}, which it saw on its first visit.`
}

/** A button that opens the browser's dialogue. The input is still there for keyboards and screen readers. */
const picker = (name: string, folder: boolean, onFiles: StartOptions['onFiles']): TemplateResult =>
  html`<label class="picker"
    ><input
      type="file"
      multiple
      ?webkitdirectory=${folder}
      @change=${(event: Event) => onFiles(event.target as HTMLInputElement)}
    />${name}</label
  >`

/** `dragleave` also fires for each child of the area, after `dragenter` for the next one. */
const mark =
  (isOver: boolean) =>
  (event: DragEvent): void => {
    const area = event.currentTarget as HTMLElement
    if (!isOver && event.type === 'dragleave' && area.contains(event.relatedTarget as Node | null)) return
    area.classList.toggle('over', isOver)
  }
