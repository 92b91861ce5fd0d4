/** The form of the Log tab. A change goes into the URL's fragment, from which the tab takes its filter. */
import { html, nothing, type TemplateResult } from 'lit-html'
import { live } from 'lit-html/directives/live.js'
import { toHex } from '@cipherlog/core'
import { verdicts } from '@cipherlog/format'
import { shownName, type Registry } from '@cipherlog/registry'
import { nameIn, type Labels } from '@cipherlog/audit/key-event-words'
import { folderOf, type KnownLog } from '../watch/known-logs.ts'
import { filterIn, fragmentOf, type Filter } from './filter.ts'

type Option = readonly [value: string, text: string]

const verdictOptions: readonly Option[] = [
  ...['applied', 'rejected', 'prepared'].map((name): Option => [name, name]),
  ...Object.keys(verdicts)
    .filter((name) => name !== 'applied' && name !== 'prepared')
    .toSorted()
    .map((name): Option => [name, `rejected: ${name}`]),
]

export function filterView(
  filter: Filter,
  registry: Registry,
  labels: Labels,
  logs: readonly KnownLog[],
): TemplateResult {
  const namespaces = registry.namespaces().map(({ name }) => name)
  // Two clients may have the same label.
  const clients = registry.clients().map(({ id, label }): Option => {
    const hex = toHex(id)
    return [hex, label === undefined ? hex.slice(0, 8) : `${nameIn(labels, hex)} ${hex.slice(0, 8)}`]
  })
  const choice = (title: string, name: keyof Filter, options: readonly Option[]): TemplateResult => {
    const chosen = filter[name] ?? ''
    // A shared address may name something that the registry lacks, such as the namespace of a rejected command.
    const isListed = chosen === '' || options.some(([value]) => value === chosen)
    const all: Option[] = [['', 'all'], ...options, ...(isListed ? [] : [[chosen, chosen] as const])]
    return html`<label
      >${title}
      <select name=${name}>
        ${all.map(([value, text]) => html`<option value=${value} .selected=${value === chosen}>${text}</option>`)}
      </select></label
    >`
  }
  const time = (title: string, name: 'from' | 'until'): TemplateResult =>
    html`<label class="time"
      >${title}
      <input type="datetime-local" step="1" name=${name} max="9999-12-31T23:59:59" .value=${live(filter[name] ?? '')}
    /></label>`
  return html`<form class="filters" aria-label="Filter" @change=${share} @submit=${share}>
    ${choice(
      'Namespace',
      'namespace',
      namespaces.toSorted().map((name) => [name, shownName(name, registry)]),
    )}
    ${choice('Client', 'client', clients)} ${choice('Verdict', 'verdict', verdictOptions)}
    ${
      logs.length === 1 && filter.log === undefined
        ? nothing
        : choice(
            'Log',
            'log',
            logs.map(({ origin, name }) => [folderOf(origin), name]),
          )
    }
    ${time('From (UTC)', 'from')} ${time('Until (UTC)', 'until')}
    ${Object.keys(filter).length === 0 ? nothing : html`<a href="#log">Clear the filter</a>`}
  </form>`
}

function share(event: Event): void {
  event.preventDefault()
  location.hash = fragmentOf(filterIn(new FormData(event.currentTarget as HTMLFormElement)))
}
