/** The Log tab: the commands and key events of all logs, filtered, and verified in the browser. */
import { html, render, type TemplateResult } from 'lit-html'
import { toHex } from '@cipherlog/core'
import { shownName, type Registry } from '@cipherlog/registry'
import type { Labels } from '@cipherlog/audit/key-event-words'
import type { Shell } from '../shell/shell.ts'
import type { ClusterWatch } from '../watch/cluster-watch.ts'
import { folderOf, type KnownLog } from '../watch/known-logs.ts'
import { filterView } from './filter-view.ts'
import { filterOf, problemOf } from './filter.ts'
import { LogSearch } from './log-search.ts'
import { resultsView, summaryText } from './results-view.ts'

/** A search changes with every leaf, so it is drawn at most this often. */
const drawEveryMs = 100

export function mountLog(element: HTMLElement, shell: Shell): void {
  /** A search belongs to one address and one trust policy. */
  let current: { readonly search: LogSearch; readonly fragment: string; readonly proof: unknown } | undefined
  let isDue = false

  function drawSoon(): void {
    if (isDue) return
    isDue = true
    setTimeout(() => {
      isDue = false
      draw()
    }, drawEveryMs)
  }

  function discard(): void {
    current?.search.stop()
    current = undefined
  }

  function draw(): void {
    // The next visit begins with the newest records again.
    if (element.hidden || current?.fragment !== location.hash || current.proof !== shell.watch?.proof) discard()
    if (element.hidden) return
    render(
      html`<h1>Log</h1>
        <p class="about">
          Commands and key events, newest first, each verified in this browser against a signed checkpoint. Their
          contents are sealed.
        </p>
        ${contentView()}`,
      element,
    )
  }

  function contentView(): TemplateResult {
    const { watch } = shell
    const [registry, logs] = [watch?.proof?.proven?.registry, watch?.logs]
    if (watch === undefined || registry === undefined || logs === undefined) {
      return html`<p>No checkpoint is verified yet. <a href="#cluster">The Cluster tab</a> shows the connection.</p>`
    }
    const [filter, labels] = [filterOf(location.hash), labelsOf(registry)]
    const chosen = logs.filter(({ origin }) => filter.log === undefined || folderOf(origin) === filter.log)
    const problem = chosen.length === 0 ? 'This cluster has no such log.' : problemOf(filter)
    if (current === undefined && problem === undefined) {
      const nodesOf = (log: KnownLog) => holdersOf(watch, log)
      const search = new LogSearch({ logs: chosen, filter, labels, nodesOf, onChange: drawSoon })
      current = { search, fragment: location.hash, proof: watch.proof }
      void search.resume()
    }
    if (current !== undefined) shell.announce(summaryText(current.search))
    return html`${filterView(filter, registry, labels, logs)}
    ${current === undefined ? html`<p role="alert">${problem}</p>` : resultsView(current.search, discard)}`
  }

  shell.onChange(draw)
  draw()
}

/** The reachable nodes, the log's members first. Others may have the trail of a group that has ended. */
function holdersOf({ nodes }: ClusterWatch, { members }: KnownLog) {
  const here = nodes.filter(({ answer }) => answer === 'here')
  const isMember = ({ status }: (typeof here)[number]): number => Number(members.includes(status!.peerId))
  return here.toSorted((a, b) => isMember(b) - isMember(a)).map(({ client }) => client)
}

function labelsOf(registry: Registry): Labels {
  // A keyset without a label goes by its first namespace, and a reader by its client.
  const sealed = registry
    .namespaces()
    .map(({ keyset, name }) => ({ id: keyset, label: shownName(name, registry) }))
    .reverse()
  const readers = registry.clients().flatMap(({ reader, label }) => (reader ? { id: reader.signingKey, label } : []))
  const named = [...sealed, ...readers, ...registry.clients(), ...registry.keysets()]
  return new Map(named.flatMap(({ id, label }) => (label === undefined ? [] : [[toHex(id), label] as const])))
}
