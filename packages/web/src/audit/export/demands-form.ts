/** The optional demands on an export. The form outlasts each export, so that the next one must meet them too. */
import { fromHex } from '@cipherlog/core'
import { policyChainBytesMax } from '@cipherlog/format/policy-chain'
import { bytesIn } from '@cipherlog/verify/evidence'
import { html, render } from 'lit-html'
import type { ExportRequest } from './check.ts'

export class DemandsForm {
  readonly element: HTMLElement = document.createElement('section')

  constructor({ onEdit, onSubmit }: { readonly onEdit: () => void; readonly onSubmit: () => void }) {
    const submit = (event: SubmitEvent): void => {
      event.preventDefault()
      onSubmit()
    }
    render(
      html`<details class="further">
        <summary>Stricter checks</summary>
        <form class="card" @submit=${submit} @input=${onEdit}>
          <p class="about">
            The page refuses an export that does not meet what you enter here. Take it from a source that you trust.
          </p>
          <div class="filters">
            <label>Name of the log <input name="namespace" /></label>
            <label>From (UTC) <input name="since" type="date" max="9999-12-31" /></label>
            <label>Before (UTC) <input name="until" type="date" max="9999-12-31" /></label>
            <label
              >Writers' keys
              <input
                name="writerKeys"
                size="38"
                pattern=" *[0-9a-fA-F]{64}([ ,]+[0-9a-fA-F]{64})* *"
                title="Keys of 64 hex digits, with spaces between them"
            /></label>
            <label>The cluster's file “policy-chain” <input name="policyChain" type="file" /></label>
          </div>
          <div class="line"><button>Check again</button></div>
        </form>
      </details>`,
      this.element,
    )
  }

  async demands(): Promise<ExportRequest['demands']> {
    const form = this.element.querySelector('form')!
    // A half-typed field must not be passed over.
    if (!form.checkValidity())
      throw new Error('A field under “Stricter checks” is incomplete. Correct it, or clear it.')
    const data = new FormData(form)
    const textIn = (name: string): string | undefined => (data.get(name) as string).trim() || undefined
    const [since, until] = [textIn('since'), textIn('until')].map((day) => (day === undefined ? day : Date.parse(day)))
    const chain = data.get('policyChain') as File
    return {
      namespace: textIn('namespace'),
      since,
      until,
      writerKeys: textIn('writerKeys')
        ?.toLowerCase()
        .split(/[ ,]+/)
        .map((key) => fromHex(key)),
      // A chain that cannot be read must fail the check.
      policyChain: chain.name
        ? ((await bytesIn(chain.slice(0, policyChainBytesMax + 1))) ?? new Uint8Array())
        : undefined,
    }
  }
}
