/** What a receipt proves: each step, and the path from the record up to the root that replicas have signed. */
import { html, nothing, svg, type TemplateResult } from 'lit-html'
import { countOfText } from '../shell/text.ts'
import type { CheckedReceipt, PathNode, ReceiptPartition } from './receipt-steps.ts'

const levelHeight = 46
const [boxWidth, boxHeight] = [104, 26]
/** The x coordinate of a node on the path, and the distance to its sibling. */
const [middle, beside] = [180, 124]

const outcomes = { holds: 'passed', fails: 'failed', 'not reached': 'not reached' } as const

export function receiptView(name: string, bundle: string | undefined, receipt: CheckedReceipt): TemplateResult {
  const { valid, isTrusted, refusal, says, steps, path, signedRoot, position, verdicts } = receipt
  const rejected = verdicts.flatMap(({ applied, says }, command) => (applied ? [] : [{ command, says }]))
  const ofApplied = `${isTrusted ? 'The cluster that you trust' : 'An unknown cluster'} has recorded ${bundle === undefined ? 'a' : 'this'} write`
  const ofValid = refusal === undefined ? ofApplied : 'This receipt has a command that did not take effect'
  const headline = valid ? ofValid : 'This receipt is not valid'
  const tone = !valid || refusal !== undefined ? 'critical' : isTrusted ? 'good' : 'warning'
  return html`<section class="summary ${tone}">
      <h1>${headline}</h1>
      <p>${says} ${valid && bundle === undefined ? 'Drop its bundle to see which write it is.' : nothing}</p>
      <p class="about">
        ${name}${bundle && `, with ${bundle}`}${position === undefined ? nothing : html`<br /><code>${position}</code>`}
      </p>
    </section>
    ${
      rejected.length === 0
        ? nothing
        : html`<section>
            <h2>Rejected commands</h2>
            <ul>
              ${rejected.map(({ command, says }) => html`<li>Command ${command}: ${says}</li>`)}
            </ul>
          </section>`
    }
    ${receipt.partitions.length === 0 ? nothing : partitionsView(receipt.partitions)}
    <div class="receipt">
      <section aria-labelledby="steps-title">
        <h2 id="steps-title">What was checked</h2>
        <ol class="steps">
          ${steps.map(
            ({ title, outcome, says }) =>
              html`<li class=${outcome.replace(' ', '-')}>
                <h3>${title} <span class="only-spoken">(${outcomes[outcome]})</span></h3>
                <p>${says}</p>
              </li>`,
          )}
        </ol>
      </section>
      ${path.length === 0 ? nothing : pathView(path, signedRoot)}
    </div>`
}

const commandsText = ({ commands, namespace }: ReceiptPartition): string =>
  `${commands.length === 1 ? 'Command' : 'Commands'} ${commands.join(', ')} in ${namespace}`

const partitionsView = (partitions: readonly ReceiptPartition[]): TemplateResult =>
  html`<section>
    <h2>Partition id</h2>
    <ul>
      ${partitions.map((each) => html`<li>${commandsText(each)}: <code>${each.id}</code></li>`)}
      ${partitions.flatMap(({ id, namespace, erasures }) => erasures.map((command) => html`<li>Command ${command} erases the whole partition <code>${id}</code> in ${namespace}.</li>`))}
    </ul>
  </section>`

function pathView(path: readonly PathNode[], signedRoot: string | undefined): TemplateResult {
  const height = (path.length + 1) * levelHeight
  const fits = path.at(-1)!.hash === signedRoot
  const label = `The record and ${countOfText(path.length - 1, 'hash', 'hashes')} give ${fits ? 'the root that replicas have signed' : 'a root that differs from the signed one'}`
  /** Middle of the box of a level; the record is level 0, at the bottom. */
  const y = (level: number): number => height - (level + 0.5) * levelHeight
  return html`<section aria-labelledby="path-title">
    <h2 id="path-title">Path to the root</h2>
    <svg class=${fits ? 'path' : 'path broken'} viewBox="0 0 360 ${height}" role="img" aria-label=${label}>
      <text x=${middle} y=${y(path.length) + 4}>
        ${fits ? 'signed by the replicas' : `signed: ${short(signedRoot ?? 'nothing')}`}
      </text>
      ${path.map(({ sibling, siblingIsLeft }, level) => {
        if (sibling === undefined) return nothing
        const x = middle + (siblingIsLeft ? -beside : beside)
        return svg`<path d=${`M${x} ${y(level)}V${y(level + 0.5)}H${middle}`} />
          <path class="way" d=${`M${middle} ${y(level)}V${y(level + 1)}`} />
          ${box(x, y(level), sibling, 'sibling')}`
      })}
      ${path.map(({ hash }, level) => box(middle, y(level), hash, level === path.length - 1 ? 'root' : level === 0 ? 'record' : 'node'))}
    </svg>
    <p class="about">
      The hash of your record is at the bottom, and the hashes from the receipt are at the sides. Each pair is hashed to
      give the one above it.
    </p>
  </section>`
}

const box = (x: number, y: number, hash: string, name: string) =>
  svg`<g class=${name}><title>${hash}</title>
    <rect x=${x - boxWidth / 2} y=${y - boxHeight / 2} width=${boxWidth} height=${boxHeight} rx="6" />
    <text x=${x} y=${y + 4}>${short(hash)}</text></g>`

const short = (hash: string): string => `${hash.slice(0, 10)}…`
