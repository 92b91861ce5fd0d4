/** A disclosed record, and what its disclosure does not prove. The writer's text only ever becomes a text node. */
import { html, nothing, type TemplateResult } from 'lit-html'
import { capital } from '../../shell/text.ts'
import type { CheckedDisclosure } from './check.ts'

export function disclosureView(name: string, checked: CheckedDisclosure, onTrustWriter: () => void): TemplateResult {
  if (!checked.valid) {
    const { says, needsTrustInWriter } = checked
    return html`<section class="summary ${needsTrustInWriter ? 'warning' : 'critical'}">
      <h1>${needsTrustInWriter ? 'This disclosure needs trust in its writer' : 'This disclosure is not valid'}</h1>
      <p>${says}</p>
      <p class="about">${name}</p>
      ${needsTrustInWriter ? html`<button @click=${onTrustWriter}>Trust the writer and show it</button>` : nothing}
    </section>`
  }
  const { says, hasCaveat, facts, notProven } = checked
  return html`<section class="summary ${hasCaveat ? 'warning' : 'good'}">
      <h1>This disclosure is valid</h1>
      <p>${says}</p>
      <p class="about">${name}</p>
    </section>
    <section class="disclosed">
      <h2>What was recorded</h2>
      <dl>
        ${facts.map(
          ([label, text]) =>
            html`<dt>${capital(label)}</dt>
              <dd><code>${text}</code></dd>`,
        )}
      </dl>
      <h2>It does not prove</h2>
      <ul>
        ${notProven.map((text) => html`<li>${text}</li>`)}
      </ul>
    </section>`
}
