/** A disclosed record, and what its disclosure does not prove. The writer's text only ever becomes a text node. */
import { html, nothing, type TemplateResult } from 'lit-html'
import { fromHex } from '@cipherlog/core'
import { policyChainBytesMax } from '@cipherlog/format/policy-chain'
import { download } from '../../shell/download.ts'
import { capital } from '../../shell/text.ts'
import type { CheckedDisclosure, DisclosureDemands } from './check.ts'

export interface OpenDisclosure {
  readonly name: string
  readonly bytes: Uint8Array
  demands: DisclosureDemands
  /** Undefined from a change of a field until the next check, because a verdict holds only for its demands. */
  checked: CheckedDisclosure | undefined
}

interface DisclosureActions {
  readonly onVerify: (demands: DisclosureDemands) => void
  readonly onEdit: () => void
}

/** No field is filled from the file, because a key that arrives with a disclosure proves nothing. */
export function disclosureView(
  { name, demands, checked }: OpenDisclosure,
  { onVerify, onEdit }: DisclosureActions,
): TemplateResult {
  const submit = async (event: SubmitEvent): Promise<void> => {
    event.preventDefault()
    const form = new FormData(event.target as HTMLFormElement)
    const [key, chain] = [(form.get('writerKey') as string).trim().toLowerCase(), form.get('policyChain') as File]
    onVerify({
      trustWriter: demands.trustWriter,
      requireSignature: demands.requireSignature,
      writerKey: key === '' ? undefined : fromHex(key),
      policyChain:
        chain.name === '' ? undefined : new Uint8Array(await chain.slice(0, policyChainBytesMax + 1).arrayBuffer()),
    })
  }
  return html`${
      checked === undefined
        ? html`<section class="summary waiting">
            <h1>This disclosure is not verified yet</h1>
            <p class="about">${name}</p>
          </section>`
        : verdictView(name, checked, (trust) => onVerify({ ...demands, ...trust }))
    }
    <details class="further">
      <summary>Stricter checks</summary>
      <form class="card" @submit=${(event: SubmitEvent) => void submit(event)} @input=${onEdit}>
        <p class="about">
          The page refuses a disclosure that does not meet what you enter here. Take it from a source that you trust.
        </p>
        <div class="filters">
          <label
            >Writer's key <input name="writerKey" size="38" pattern=" *[0-9a-fA-F]{64} *" title="64 hex digits"
          /></label>
          <label>The cluster's file “policy-chain” <input name="policyChain" type="file" /></label>
        </div>
        <div class="line"><button>Verify the disclosure</button></div>
      </form>
    </details>`
}

const trustIn = { writer: { trustWriter: true }, replicas: { requireSignature: false } }

function verdictView(
  name: string,
  checked: CheckedDisclosure,
  onTrust: (trust: DisclosureDemands) => void,
): TemplateResult {
  if (!checked.valid) {
    const { says, needsTrustIn: whom } = checked
    return html`<section class="summary ${whom ? 'warning' : 'critical'}">
      <h1>${whom ? `This disclosure needs trust in its ${whom}` : 'This disclosure is not valid'}</h1>
      <p>${says}</p>
      <p class="about">${name}</p>
      ${whom ? html`<button @click=${() => onTrust(trustIn[whom])}>Trust the ${whom} and show it</button>` : nothing}
    </section>`
  }
  // The writer must not choose the name of the saved file, whose extension could make it a program.
  const { headline, says, hasCaveat, facts, notProven, file } = checked
  return html`<section class="summary ${hasCaveat ? 'warning' : 'good'}">
      <h1>${headline}</h1>
      <p>${says}</p>
      <p class="about">${name}</p>
    </section>
    <section class="disclosed">
      <h2>What was recorded</h2>
      ${factList(facts)}
      ${file === undefined ? nothing : html`<p><button @click=${() => download(`disclosed-value.${file.extension}`, file.bytes)}>Save the value</button></p>`}
      <h2>It does not prove</h2>
      <ul>
        ${notProven.map((text) => html`<li>${text}</li>`)}
      </ul>
    </section>`
}

export const factList = (facts: readonly (readonly [label: string, text: string])[]): TemplateResult =>
  html`<dl>
    ${facts.map(
      ([label, text]) =>
        html`<dt>${capital(label)}</dt>
          <dd><code>${text}</code></dd>`,
    )}
  </dl>`
