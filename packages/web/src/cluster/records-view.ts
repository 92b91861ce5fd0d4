/** The newest bundles, each with its client and its operations. */
import { html, nothing, type TemplateResult } from 'lit-html'
import { verdicts } from '@cipherlog/format'
import { clientName } from '../shell/client-name.ts'
import { clockText, countOfText, countText } from '../shell/text.ts'
import type { ClusterWatch } from '../watch/cluster-watch.ts'
import type { ShownBundle } from '../watch/log-ends.ts'

export function recordsView({ ends, proof }: ClusterWatch): TemplateResult | typeof nothing {
  if (proof?.proven === undefined) return nothing
  const none = ends.leaves === 0 ? 'Loading …' : `The newest ${countOfText(ends.leaves, 'record')} hold no commands.`
  return html`<section aria-labelledby="newest-title">
    <div class="heading">
      <h2 id="newest-title">Newest records</h2>
      <a href="#log">Browse the log</a>
    </div>
    ${ends.newest.length === 0 ? html`<p class="about">${ends.problem ?? none}</p>` : nothing}
    <ol class="newest card" ?hidden=${ends.newest.length === 0}>
      ${ends.newest.map(
        (bundle) =>
          html`<li>
            <time>${clockText(bundle.logTime)}</time>
            <span>${clientName(proof.proven?.registry, bundle.client)}</span>
            <span>${whatText(bundle)}</span>
            ${rejectedText(bundle)}
          </li>`,
      )}
    </ol>
  </section>`
}

/** Such as `put in orders`, or `12 × put in orders`. */
function whatText({ commands }: Pick<ShownBundle, 'commands'>): string {
  const counts = new Map<string, number>()
  for (const { operation, namespace } of commands) {
    const what = operation === 'envelope' ? 'a new key' : operation
    const text = `${what} in ${namespace}`
    counts.set(text, (counts.get(text) ?? 0) + 1)
  }
  return [...counts].map(([text, count]) => (count === 1 ? text : `${countText(count)} × ${text}`)).join(', ')
}

function rejectedText({ commands }: ShownBundle): TemplateResult | typeof nothing {
  const rejected = commands.filter(({ verdict }) => verdict !== verdicts.applied).length
  if (rejected === 0) return nothing
  return html`<a class="warning" href="#commands">${commands.length === 1 ? '' : `${rejected} `}rejected</a>`
}
