/** The Commands tab: the latency of each stage, and the commands that were rejected or refused. */
import { html, nothing, render, svg, type TemplateResult } from 'lit-html'
import type { Shell } from '../shell/shell.ts'
import { countOfText, countText, durationText } from '../shell/text.ts'
import type { WatchedNode } from '../watch/cluster-watch.ts'
import { labelOf } from '../watch/metrics-text.ts'
import type { StageTimes } from '../watch/load.ts'
import { rejectedView } from './rejected-view.ts'

export function mountCommands(element: HTMLElement, shell: Shell): void {
  const { watch } = shell
  if (watch === undefined) {
    render(
      html`<h1>Commands</h1>
        <p><a href="#cluster">Connect to a node first.</a></p>`,
      element,
    )
    return
  }
  const draw = (): void => {
    if (element.hidden) return
    render(
      html`<h1>Commands</h1>
        <section aria-labelledby="latency-title">
          <h2 id="latency-title">Latency by stage</h2>
          ${latencyView(watch.load.stageTimes())}
        </section>
        <section aria-labelledby="rejected-title">
          <h2 id="rejected-title">Rejected commands</h2>
          ${rejectedView(watch)}
        </section>
        ${refusedView(watch.nodes)}`,
      element,
    )
  }
  shell.onChange(draw)
  draw()
}

const steps = [
  { stage: 'admitted', name: 'Admitted', what: 'The leader has checked its format, signature, grants and proofs.' },
  { stage: 'committed', name: 'Committed', what: 'A majority of the nodes has it on disk.' },
  { stage: 'applied', name: 'Applied', what: 'It has taken effect, and the client has a signed response.' },
  {
    stage: 'published',
    name: 'Published',
    what: 'A quorum has signed a checkpoint that covers it, so anyone can verify it.',
  },
] as const

function latencyView({ stages, isRecent, count }: StageTimes): TemplateResult {
  if (stages.get('applied') === undefined) return html`<p>No commands have arrived since the nodes started.</p>`
  const [admitted, committed, applied, published] = steps.map(({ stage }) => stages.get(stage)?.typical ?? 0) as [
    number,
    number,
    number,
    number,
  ]
  // Committed and applied are measured from admission on, published from the end of the batch on.
  const ends = [admitted, admitted + committed, admitted + applied, admitted + applied + published]
  const over = isRecent ? 'in the last minute' : 'since the nodes started'
  return html`<p class="about">Median latency from arrival, for ${countOfText(count, 'bundle')} ${over}.</p>
    ${latencyBar(ends)}
    <ol class="stages">
      ${steps.map(
        ({ stage, name, what }, i) =>
          html`<li class=${stage}>
            <h3>${name}</h3>
            <strong>${durationText(ends[i]!)}</strong>
            <p>${what}</p>
            <small>95th percentile: ${durationText(stages.get(stage)?.slow ?? 0)}</small>
          </li>`,
      )}
    </ol>`
}

/** A stacked bar that shows each stage's share of the time until a command is applied. */
function latencyBar(ends: readonly number[]): TemplateResult {
  const whole = ends[2]!
  const x = (time: number): number => (whole === 0 ? 0 : (time / whole) * 1000)
  return html`<svg class="parts" viewBox="0 0 1000 14" preserveAspectRatio="none" aria-hidden="true">
    ${steps.slice(0, 3).map(({ stage }, i) => {
      const from = x(ends[i - 1] ?? 0)
      return svg`<rect class=${stage} x=${from} width=${Math.max(0, x(ends[i]!) - from)} height="14" />`
    })}
  </svg>`
}

/** The refusals of all nodes, by code. */
export function refusalsOf(nodes: readonly Pick<WatchedNode, 'metrics'>[]): Map<string, number> {
  const counts = new Map<string, number>()
  for (const { metrics } of nodes) {
    for (const [labels, count] of metrics.get('cipherlog_proposals_refused_total') ?? []) {
      const code = labelOf(labels, 'code')
      // A group refuses an attestation of its own leader that is not new. That is routine, and concerns no client.
      if (code === 'ERR_GROUP_WORD') continue
      if (code !== undefined && count > 0) counts.set(code, (counts.get(code) ?? 0) + count)
    }
  }
  return counts
}

/** Refused proposals never reach the log, so only their counts can be shown. */
function refusedView(nodes: readonly WatchedNode[]): TemplateResult | typeof nothing {
  const counts = refusalsOf(nodes)
  if (counts.size === 0) return nothing
  return html`<section aria-labelledby="refused-title">
    <h2 id="refused-title">Refused before reaching the log</h2>
    <p class="about">As reported by the nodes, since they started. docs/ERRORS.md explains each code.</p>
    <dl class="card">
      ${[...counts]
        .toSorted(([, a], [, b]) => b - a)
        .map(
          ([code, count]) =>
            html`<dt><code>${code}</code></dt>
              <dd>${countText(count)}</dd>`,
        )}
    </dl>
  </section>`
}
