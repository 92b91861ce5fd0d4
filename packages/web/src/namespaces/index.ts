/** The Namespaces tab: the definitions from the verified registry, with the sizes and rates that nodes report. */
import { html, nothing, render, type TemplateResult } from 'lit-html'
import { toHex } from '@cipherlog/core'
import { readPolicies } from '@cipherlog/format'
import { shownMachine, shownName, type Registry } from '@cipherlog/registry'
import { keysetName } from '../keys/key-lives.ts'
import { fragmentOf } from '../log/filter.ts'
import type { Shell } from '../shell/shell.ts'
import { barView, tableView } from '../shell/table.ts'
import { bytesText, countText, rateText } from '../shell/text.ts'
import { NodeReports } from '../watch/node-reports.ts'
import { parseNamespaces, totalsOf, type Totals } from './totals.ts'

export function mountNamespaces(element: HTMLElement, shell: Shell): void {
  const reported = new NodeReports({ path: '/namespaces', everyMs: 2_000, parse: parseNamespaces, onChange: draw })
  function draw(): void {
    if (element.hidden) return
    render(
      html`<h1>Namespaces</h1>
        ${contentView()}`,
      element,
    )
  }
  function contentView(): TemplateResult {
    const { watch } = shell
    const registry = watch?.proof?.proven?.registry
    if (watch === undefined || registry === undefined) return html`<p>No key event is verified yet.</p>`
    if (registry.namespaces().length === 0) {
      return html`<p>
        There are no namespaces yet. Create one with <code>cipherlog namespaces create NAME --machine kv</code>.
      </p>`
    }
    const { reports, note } = reported.of(watch.nodes)
    const origins = (watch.logs ?? []).map(({ origin }) => origin)
    const totals = reports.size === 0 ? undefined : totalsOf([...reports.values()].flat(), origins)
    return html`<p class="about">
        The definitions are verified in this browser.
        ${totals === undefined ? nothing : 'Sizes, commands and rates are as reported by the nodes.'} ${note}
      </p>
      ${tableOf(registry, totals)} ${totals === undefined ? nothing : explanationView(totals)}`
  }
  shell.onChange(draw)
  draw()
}

const machineTexts: ReadonlyMap<string, string> = new Map([
  ['kv', 'key-value store'],
  ['log', 'append-only log'],
  ['counter', 'encrypted counters'],
  ['vector', 'encrypted vector sums'],
  ['statistics', 'encrypted statistics'],
  ['poll', 'poll with secret ballots'],
])

/** The largest namespace comes first. */
function tableOf(registry: Registry, totals: Totals | undefined): TemplateResult {
  const keys = new Map(registry.keysets().map((keyset) => [toHex(keyset.id), keysetName(keyset, registry)]))
  const rows = registry
    .namespaces()
    .map((namespace) => ({
      namespace,
      bytes: 0,
      commands: 0,
      commandsPerSecond: 0,
      ...totals?.byName.get(namespace.name),
    }))
    .toSorted((a, b) => b.bytes - a.bytes)
  const atLeast = totals?.isComplete === true ? '' : '≥\u00a0'
  return tableView(
    ['Name', ...(totals === undefined ? [] : ['Size', 'Commands', 'Rate']), 'Type', 'Keyset', 'Fetching ciphertext'],
    rows.map(({ namespace: { name, machine, keyset, readPolicy }, bytes, commands, commandsPerSecond }) => [
      html`<a href=${fragmentOf({ namespace: name })}>${shownName(name, registry)}</a>`,
      ...(totals === undefined
        ? []
        : [
            html`${atLeast}${bytesText(bytes)} ${barView(bytes, rows[0]!.bytes)}`,
            `${atLeast}${countText(commands)}`,
            rateText(commandsPerSecond),
          ]),
      machineTexts.get(shownMachine({ name, machine })) ?? machine,
      keys.get(toHex(keyset)),
      readPolicy === readPolicies.public ? 'needs no grant' : 'needs a grant',
    ]),
  )
}

function explanationView({ isComplete, progress }: Totals): TemplateResult {
  const partly =
    progress === undefined
      ? 'Some logs are archived or unreachable, or have too many namespaces, so the figures are lower bounds.'
      : `The nodes are still counting older records, and have done ${Math.floor(progress * 100)}%.`
  return html`${isComplete ? nothing : html`<p>${partly}</p>`}
    <p class="about footnote">
      The size is the total length of the ciphertexts of all applied commands, including values that were later
      replaced, deleted or erased. It counts one copy, and is not the space on disk. The rate covers the last minute.
    </p>`
}
