/** Shows who can open new values of each namespace and why, and where that differs from the grants. */
import { html, type TemplateResult } from 'lit-html'
import { toHex } from '@cipherlog/core'
import { shownName, type Registry } from '@cipherlog/registry'
import { accessOf, describeReason, differencesOf, type Difference, type Opener } from '@cipherlog/registry/access'
import { clientName } from '../shell/client-name.ts'
import { tableView } from '../shell/table.ts'

export function accessView(registry: Registry, logTime: number): TemplateResult {
  const access = accessOf(registry, logTime)
  if (access.length === 0) return html`<p>There are no namespaces yet.</p>`
  const openerView = (opener: Opener): TemplateResult => {
    const { client, reader } = opener
    const name = client === undefined ? `reader ${reader.slice(0, 8)}` : clientName(registry, toHex(client.id))
    return html`<div>${name} (${describeReason(opener)})</div>`
  }
  const rows = access.map(({ namespace, openers }) => [
    shownName(namespace, registry),
    openers.length === 0 ? 'no reader' : openers.map(openerView),
  ])
  return html`${differencesOf(registry, logTime).map(differenceView)} ${tableView(['Namespace', 'Opened by'], rows)}
    <p class="about">The log does not record keys that were copied by hand.</p>`
}

function differenceView({ severity, says, action }: Difference): TemplateResult {
  const [before, command, after] = action.split('`')
  return html`<p>
    <strong class=${severity}>${severity === 'warning' ? 'Warning' : 'Note'}:</strong> ${says};
    ${before}<code>${command}</code>${after}.
  </p>`
}
