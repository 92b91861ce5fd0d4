/** Lists the findings, each with its action. Findings that several nodes share are grouped. */
import { html, nothing, type TemplateResult } from 'lit-html'
import { capital, spanText } from '../shell/text.ts'
import type { ShownFinding } from './summary.ts'

/** Newer findings are shown without their age. */
const oldMs = 60_000

const severityTexts = { critical: 'Critical', warning: 'Warning', info: 'Info' } as const

/** A button that resolves a finding in the page itself. */
export interface Remedy {
  readonly name: string
  readonly act: () => void
}

/** @param remedies - by code. */
export function findingsView(
  findings: readonly ShownFinding[],
  now: number,
  remedies: Readonly<Record<string, Remedy>> = {},
): TemplateResult | typeof nothing {
  if (findings.length === 0) return nothing
  return html`<section aria-label="Findings">
    <ul class="findings">
      ${alike(findings).map((group) => {
        const { code, severity, action } = group[0]!
        const remedy = Object.hasOwn(remedies, code) ? remedies[code] : undefined
        const age = now - Math.min(...group.map(({ since }) => since))
        const links = group.flatMap(({ link }) => link ?? [])
        const evidence = group.flatMap((finding) => finding.evidence ?? [])
        return html`<li class=${severity}>
          <span class="badge">${severityTexts[severity]}</span>
          ${group.map(({ says }) => html`<strong>${capital(says)}.</strong>`)}
          <p>
            ${action === undefined ? 'No action is needed.' : `${capital(action)}.`}
            ${links.map((link) => html`<a href=${link} rel="noreferrer">${link}</a> `)}
          </p>
          ${remedy === undefined ? nothing : html`<button @click=${remedy.act}>${remedy.name}</button>`}
          ${age > oldMs ? html`<small>for ${spanText(age)}</small>` : nothing}
          ${
            evidence.length === 0
              ? nothing
              : html`<details>
                  <summary>Evidence</summary>
                  ${evidence.map((note) => html`<pre>${note}</pre>`)}
                </details>`
          }
        </li>`
      })}
    </ul>
  </section>`
}

/** Groups findings with the same code, severity and action, and keeps their order. */
function alike(findings: readonly ShownFinding[]): ShownFinding[][] {
  return [...Map.groupBy(findings, ({ code, severity, action }) => `${code} ${severity} ${action}`).values()]
}
