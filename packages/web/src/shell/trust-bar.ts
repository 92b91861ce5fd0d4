/** The row of the header that shows what the user trusts. Only here does she add to it, or remove from it. */
import { html, nothing, type TemplateResult } from 'lit-html'
import { toHex } from '@cipherlog/core'
import { countOfText } from './text.ts'
import type { KeptFile, UserTrust } from './user-trust.ts'

export interface TrustBarActions {
  /** Why the last files were refused. */
  readonly refusal: string
  readonly onFiles: (input: HTMLInputElement) => void
}

export function trustBar(trust: UserTrust, { refusal, onFiles }: TrustBarActions): TemplateResult {
  const { cluster, files, chosenId, partitionId, choices } = trust
  const item = (name: string, says: unknown, onRemove?: () => void): TemplateResult =>
    html`<li>
      <span><bdi>${name}</bdi> <small>${says}</small></span>
      ${onRemove && html`<button class="remove" aria-label="Remove ${name}" title="Remove" @click=${onRemove}>×</button>`}
    </li>`
  const pinned = cluster?.file === undefined ? cluster : undefined
  const items = [
    ...(pinned === undefined
      ? []
      : pinned.by === 'user'
        ? [item('Your trust policy', clusterText(toHex(pinned.policy.cluster)), () => trust.remove(undefined))]
        : [item('The first visit', clusterText(toHex(pinned.policy.cluster)))]),
    ...files.map((file) => item(file.name, factsOf(file, partitionId), () => trust.remove(file))),
    ...(chosenId === undefined ? [] : [item('Your id', idText(chosenId), () => trust.chooseId(undefined))]),
  ]
  return html`<section class="trust" aria-labelledby="trusted-title">
    <strong id="trusted-title">You trust</strong>
    ${
      items.length === 0
        ? html`<span class="nothing">nothing yet. Drop the file that you have kept on this bar.</span>`
        : html`<ul>
            ${items}
          </ul>`
    }
    ${choices.length === 0 ? nothing : choiceView(trust)}
    <span class="add">
      <label class="picker"
        ><input type="file" multiple @change=${(event: Event) => onFiles(event.target as HTMLInputElement)} />Add your
        own file</label
      >
      ${partitionId === undefined && choices.length === 0 ? idView(trust) : nothing}
    </span>
    ${refusal === '' ? nothing : html`<p role="alert">${refusal}</p>`}
  </section>`
}

const short = (hex: string, digits: number): TemplateResult => html`<code title=${hex}>${hex.slice(0, digits)}…</code>`
const clusterText = (cluster: string): TemplateResult => html`cluster ${short(cluster, 16)}`
const idText = (id: string): TemplateResult => html`your events ${short(id, 8)}`

function factsOf({ cluster, policy, receipt, partitions, checkpoints }: KeptFile, id: string | undefined): unknown {
  if (policy !== undefined) return clusterText(cluster)
  if (receipt !== undefined) return html`${clusterText(cluster)}; add its bundle to name your events`
  if (partitions.length === 1 && id !== undefined) return html`${clusterText(cluster)}, ${idText(id)}`
  return html`${clusterText(cluster)}, ${countOfText(checkpoints.length, 'earlier checkpoint')}`
}

const choiceView = (trust: UserTrust): TemplateResult =>
  html`<label
    >Which command is yours?
    <select @change=${(event: Event) => trust.chooseId((event.target as HTMLSelectElement).value)}>
      <option value="">Choose its number</option>
      ${trust.choices.map(({ id, commands }) => html`<option value=${id}>Command ${commands.join(', ')}</option>`)}
    </select></label
  >`

function idView(trust: UserTrust): TemplateResult {
  const submit = (event: SubmitEvent): void => {
    event.preventDefault()
    trust.chooseId((new FormData(event.target as HTMLFormElement).get('id') as string).trim())
  }
  return html`<details>
    <summary>Enter an id</summary>
    <form @submit=${submit}>
      <input
        name="id"
        aria-label="Partition id"
        placeholder="Partition id"
        required
        pattern=" *[0-9a-fA-F]{32} *"
        title="32 hex digits"
      />
      <button>Trust it</button>
    </form>
  </details>`
}
