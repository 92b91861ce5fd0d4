/** The form with which a page that no node has served learns the address of one. */
import { html, type TemplateResult } from 'lit-html'
import { addressIn, refuse, silenceHint } from '../audit/trail/address.ts'

export function nodeForm(node: string | undefined): TemplateResult {
  return html`<form class="line" @submit=${connect}>
    <label for="node">Node address</label>
    <input
      id="node"
      inputmode="url"
      spellcheck="false"
      placeholder="https://node.example.org:7443"
      value=${node ?? ''}
      required
    />
    <button>Connect</button>
  </form>`
}

function connect(event: SubmitEvent): void {
  event.preventDefault()
  const input = (event.target as HTMLFormElement).querySelector('input')!
  const url = addressIn(input)
  if (url?.protocol === 'http:') refuse(input, silenceHint(url.href))
  else if (url !== undefined) location.search = new URLSearchParams({ node: url.origin }).toString()
}
