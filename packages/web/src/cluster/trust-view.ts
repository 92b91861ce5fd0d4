/** Says what the page has verified, and how far its own code can be trusted. */
import { html, type TemplateResult } from 'lit-html'
import { toHex } from '@cipherlog/core'
import { countOfText, dateText } from '../shell/text.ts'
import type { Shell } from '../shell/shell.ts'

export function trustView(shell: Shell): TemplateResult {
  const { isLasting, watch } = shell
  const trust = shell.trust.cluster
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
    ${trust === undefined ? '' : html`<p class="about">Cluster <code>${toHex(trust.policy.cluster)}</code></p>`}
  </section>`
}

/** A downloaded copy is a single file, with the worker embedded. */
const isServed = (): boolean => document.querySelector('#audit-worker') === null

const trustText = (by: 'first-visit' | 'user', date: string): string =>
  by === 'user'
    ? `It trusts the file that you added on ${date}.`
    : `It trusts the cluster that it saw on its first visit, on ${date}. A trust policy from an operator is safer: add it under “You trust” above.`
