/** Shows what the page trusts and why, and lets the user load a trust policy. */
import { html, type TemplateResult } from 'lit-html'
import { CipherlogError, toHex } from '@cipherlog/core'
import { bytesIn } from '@cipherlog/client/verify/evidence'
import { countOfText, dateText } from '../shell/text.ts'
import type { Shell } from '../shell/shell.ts'

export function trustView(shell: Shell): TemplateResult {
  const { trust, isLasting, watch } = shell
  const records = watch?.recordCount ?? 0
  const proven =
    records === 0
      ? 'Nothing is verified yet.'
      : `This browser has verified the signatures over ${countOfText(records, 'record')}, without trusting any node.`
  return html`<section aria-labelledby="trust-title">
    <h2 id="trust-title">Trust</h2>
    <p>${proven} ${trust === undefined ? '' : trustText(trust.by, dateText(trust.since))}</p>
    ${isLasting ? '' : html`<p>This browser stores nothing between visits, so it cannot detect a rewritten log.</p>`}
    ${
      isServed()
        ? html`<p>
            The code of this page comes from the node that served it. So does
            <a href="cipherlog.html" download>a downloaded copy</a>. If you don't trust the node, or to read an export,
            use the copy that <code>cipherlog audit page viewer.html</code> writes.
          </p>`
        : ''
    }
    <details>
      <summary>Trust policy</summary>
      ${trust === undefined ? '' : html`<p>Cluster <code>${toHex(trust.policy.cluster)}</code></p>`}
      <label>
        Load the <code>trust-policy.cbor</code> that an operator gave you:
        <input type="file" accept=".cbor" @change=${(event: Event) => void take(event, shell)} />
      </label>
    </details>
  </section>`
}

/** A downloaded copy is a single file, with the worker embedded. */
const isServed = (): boolean => document.querySelector('#audit-worker') === null

const trustText = (by: 'first-visit' | 'user', date: string): string =>
  by === 'user'
    ? `It trusts the policy that you loaded on ${date}.`
    : `It trusts the cluster that it saw on its first visit, on ${date}. A trust policy from an operator is safer.`

async function take(event: Event, shell: Shell): Promise<void> {
  const input = event.target as HTMLInputElement
  const file = input.files?.[0]
  if (file === undefined) return
  try {
    const bytes = await bytesIn(file)
    if (bytes !== undefined) shell.pinTrust(bytes)
    input.setCustomValidity(bytes === undefined ? 'This browser cannot read the file. Check that it still exists.' : '')
  } catch (error) {
    if (!(error instanceof CipherlogError)) throw error
    input.setCustomValidity(`This file is not a trust policy: ${error.message}`)
  }
  input.reportValidity()
}
