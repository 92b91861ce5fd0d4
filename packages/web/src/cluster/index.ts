/** The Cluster tab: the health of the cluster, and what to do about any problem. */
import { html, nothing, render } from 'lit-html'
import { HistoryView } from '../history/index.ts'
import { nodeForm } from '../shell/node-form.ts'
import type { Shell } from '../shell/shell.ts'
import { figuresView } from './figures-view.ts'
import { findingsView } from './findings-view.ts'
import { groupsView } from './groups-view.ts'
import { nodesPicture } from './nodes-picture.ts'
import { nodesView } from './nodes-view.ts'
import { recordsView } from './records-view.ts'
import { summarize } from './summary.ts'
import { trustView } from './trust-view.ts'

export function mountCluster(element: HTMLElement, shell: Shell): void {
  const { watch } = shell
  if (watch === undefined) {
    render(askForNode(), element)
    return
  }
  const remedies = { 'page-other-cluster': { name: 'Trust this cluster from now on', act: () => shell.trustCurrent() } }
  const history = new HistoryView(() => draw())
  const draw = (): void => {
    // A hidden tab must not replace what the visible one announces to screen readers.
    if (element.hidden) return
    const { nodes, groups, proof } = watch
    const circuits = proof?.proven?.registry.circuits ?? []
    const namespaces = proof?.proven?.registry.namespaces() ?? []
    const now = Date.now()
    const { level, title, text, findings } = summarize({
      nodes,
      groups,
      circuits,
      namespaces,
      seenBefore: shell.seenBefore,
      now,
    })
    shell.announce(title)
    render(
      html`<section class="summary ${level}">
          <h1>${title}</h1>
          <p>${text}</p>
          ${shell.node !== location.origin && proof?.proven === undefined ? nodeForm(shell.node) : nothing}
        </section>
        ${findingsView(findings, now, remedies)} ${figuresView(watch, now)}
        <div class="overview">
          ${nodesPicture(nodes)}
          <section aria-labelledby="nodes-title">
            <h2 id="nodes-title">Nodes</h2>
            ${nodesView(nodes)}
          </section>
          ${recordsView(watch)}
        </div>
        ${history.view(watch)} ${groupsView(watch)} ${trustView(shell)}`,
      element,
    )
  }
  shell.onChange(draw)
  draw()
}

const askForNode = () =>
  html`<section class="summary waiting">
    <h1>Connect to a cluster</h1>
    <p>This page was not served by a node. Enter the address of any node of the cluster.</p>
    ${nodeForm(undefined)}
  </section>`
