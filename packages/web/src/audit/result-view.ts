/** The result of an audit: what is wrong first, then what was not checked. */
import { html, nothing, type TemplateResult } from 'lit-html'
import { countText } from '../shell/text.ts'
import type { Conclusion, PlainProblem } from './conclusion.ts'
import type { AuditEnd, AuditProgressEvent } from './thread-api.ts'
import { timeLeftText } from './moment.ts'
import { gapOf } from './trail/gaps.ts'

/** Problems that are shown at once. */
const problemsShown = 20

export function problemsView(problems: readonly PlainProblem[], onLeaf: (leaf: number) => void): TemplateResult {
  const item = ({ says, where, leaf, detail, code }: PlainProblem): TemplateResult =>
    html`<li class=${gapOf({ code, where }) === undefined ? 'critical' : 'warning'}>
      <strong>${says}</strong>
      ${
        leaf === undefined
          ? html`<code>${where}</code>`
          : html`<button class="plain position" @click=${() => onLeaf(leaf)}>${where}</button>`
      }
      <p>${detail}</p>
      <small>${code}</small>
    </li>`
  return html`<section aria-labelledby="problems-title">
    <h2 id="problems-title">Problems</h2>
    <ul class="findings">
      ${problems.slice(0, problemsShown).map(item)}
    </ul>
    ${
      problems.length <= problemsShown
        ? nothing
        : html`<details>
            <summary>${countText(problems.length - problemsShown)} more</summary>
            <ul class="findings">
              ${problems.slice(problemsShown).map(item)}
            </ul>
          </details>`
    }
  </section>`
}

export const checkedView = (conclusion: Conclusion, end: AuditEnd): TemplateResult =>
  html`<div class="checked">${notCheckedView(conclusion)} ${factsView(end)}</div>`

function factsView({ report, ms, checkpoint }: AuditEnd): TemplateResult | typeof nothing {
  if (report === undefined) return nothing
  const { origin, treeSize, rootHash, proofsChecked, groups = [] } = report
  const inGroups = groups.reduce((sum, group) => sum + group.treeSize, 0)
  const facts: (readonly [string, string | undefined])[] = [
    ['Log', origin],
    ['Leaves', countText(treeSize)],
    ['Root', rootHash],
    ['Groups', groups.length === 0 ? undefined : `${countText(groups.length)}, with ${countText(inGroups)} leaves`],
    ['Proofs checked', proofsChecked === 0 ? undefined : countText(proofsChecked)],
    ['Duration', `${countText(Math.ceil(ms / 1000))} s`],
  ]
  return html`<section aria-labelledby="facts-title">
    <h2 id="facts-title">What was audited</h2>
    <dl>
      ${facts.map(([name, value]) =>
        value === undefined
          ? nothing
          : html`<dt>${name}</dt>
              <dd>${value}</dd>`,
      )}
    </dl>
    ${
      checkpoint === undefined
        ? nothing
        : html`<details>
            <summary>The signed checkpoint</summary>
            <pre>${checkpoint}</pre>
          </details>`
    }
  </section>`
}

const notCheckedView = ({ notChecked, remarks }: Conclusion): TemplateResult =>
  html`<section aria-labelledby="not-checked-title">
    <h2 id="not-checked-title">What was not checked</h2>
    <ul>
      ${notChecked.map((line) => html`<li>${line}</li>`)}
    </ul>
    ${
      remarks.length === 0
        ? nothing
        : html`<details>
            <summary>Remarks (${countText(remarks.length)})</summary>
            <ul>
              ${remarks.map((line) => html`<li>${line}</li>`)}
            </ul>
          </details>`
    }
  </section>`

/** The levels of an audit, each with what it is about. */
const levels = [
  ['notes', 'Signatures', 'The signatures on the checkpoint'],
  ['files', 'Files', 'Every record, hash and signed byte'],
  ['replay', 'Rules', 'Every signature, permission, proof, verdict and sum, from the first record on'],
] as const

/** @param progress - undefined as long as signatures are checked. */
export function levelsView(progress: AuditProgressEvent | undefined, filesOnly: boolean): TemplateResult {
  const at = progress === undefined ? 0 : progress.step === 'files' ? 1 : 2
  return html`<ol class="levels">
    ${levels.map(([, title, about], level) => {
      const state = level < at ? 'done' : level === at ? 'now' : 'later'
      const says =
        level === 2 && filesOnly ? 'skipped' : state === 'done' ? 'checked' : state === 'later' ? 'pending' : ''
      return html`<li class=${state}>
        <h3>${title} <small>${says}</small></h3>
        <p>${about}</p>
        ${state === 'now' && progress !== undefined ? barOf(title, progress) : nothing}
      </li>`
    })}
  </ol>`
}

export const barOf = (title: string, { step, done, total, log, msLeft }: AuditProgressEvent): TemplateResult =>
  html`<progress aria-label=${title} max=${total} .value=${done}></progress>
    <p class="about">
      ${log === undefined ? nothing : `${log}: `}${countText(done)} of ${countText(total)}
      ${step === 'records' ? 'records' : step === 'file' ? 'bytes' : 'leaves'}${msLeft === undefined ? nothing : `, ${timeLeftText(msLeft)}`}
    </p>`
