/** Where an audit begins: files, or the address of a trail. */
import { html, nothing, type TemplateResult } from 'lit-html'
import { servedWarning } from './export/served-warning.ts'
import { addressIn } from './trail/address.ts'

export interface TrailOptions {
  filesOnly: boolean
  /** The positions of the lost values that the user accepts, as typed. */
  losses: string
}

export interface StartOptions {
  readonly isFirst: boolean
  /** An export has its own field for the trail. */
  readonly hasExport: boolean
  readonly trailUrl: string | undefined
  /** The form changes them. */
  readonly options: TrailOptions
  readonly onFiles: (input: HTMLInputElement) => void
  readonly onUrl: (url: string) => void
}

export function startView({ isFirst, hasExport, trailUrl, options, onFiles, onUrl }: StartOptions): TemplateResult {
  const submit = (event: SubmitEvent): void => {
    event.preventDefault()
    const url = addressIn((event.target as HTMLFormElement).querySelector('input')!)
    if (url !== undefined) onUrl(url.href)
  }
  return html`${
      isFirst
        ? html`<section>
            <h1>Audit</h1>
            <p class="about">
              Check that what you have received is authentic, and read it. Your files stay in this browser.
            </p>
            <ol class="how">
              <li>
                Drop the file that you have kept on the bar “You trust” above. That is the disclosure of your first
                event, or a trust policy.
              </li>
              <li>Drop the file that you have received anywhere else on this page.</li>
            </ol>
          </section>`
        : nothing
    }
    <section class="card drop">
      <h2>${isFirst ? 'Drop what you have received here' : 'Drop something else here'}</h2>
      <p class="about">An export, a disclosure, a receipt, or the folder of a trail or a backup.</p>
      ${hasExport ? nothing : servedWarning()}
      <div class="line">${picker('Choose files', false, onFiles)} ${picker('Choose a folder', true, onFiles)}</div>
    </section>
    <section class="card" ?hidden=${hasExport}>
      <h2>Or audit a whole log by its address</h2>
      <form class="line" @submit=${submit}>
        <label for="trail-url">Address</label>
        <input
          id="trail-url"
          inputmode="url"
          spellcheck="false"
          required
          placeholder="https://node.example.org:7443"
          value=${trailUrl ?? ''}
        />
        <button>Check it</button>
      </form>
      <details class="further">
        <summary>Options for auditors</summary>
        <p class="about">
          To detect a rewritten history, add the report of an earlier audit or the state of <code>audit watch</code> to
          what you trust.
        </p>
        <label
          ><input
            type="checkbox"
            @change=${(event: Event) => (options.filesOnly = (event.target as HTMLInputElement).checked)}
          />
          Verify only signatures and files (faster)</label
        >
        <p class="line">
          <label for="accepted-losses">Positions of lost values that you accept</label>
          <input
            id="accepted-losses"
            type="text"
            spellcheck="false"
            @input=${(event: Event) => (options.losses = (event.target as HTMLInputElement).value)}
          />
        </p>
      </details>
    </section>`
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
