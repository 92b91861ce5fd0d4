/** Shows the lifetime of a key as a sentence and a bar. */
import { html, nothing, svg, type TemplateResult } from 'lit-html'
import { countOfText, dateText, spanText, timeText } from '../shell/text.ts'
import type { KeyLife } from './key-lives.ts'

/** The bar spans at least this long, so that a new key does not fill it. */
const drawnMsMin = 30 * 86_400_000

/** @param now - log time, milliseconds. */
export function lifeView(life: KeyLife, now: number): TemplateResult {
  const { name, version, versions, readers, trustees, suite, compromised, states } = life
  return html`<li class="card">
    <h3>${name}</h3>
    <p class="end ${urgency(life, now)}">${endText(life, now)}</p>
    ${lifePicture(life, now)} ${compromised.map(compromisedView)}
    <p class="about">
      ${version === undefined ? 'No active version' : `Version ${version} of ${versions}`} · ${suite} ·
      ${trustees === undefined ? countOfText(readers, 'reader') : countOfText(trustees, 'trustee')}
    </p>
    ${states.length === 0 ? nothing : html`<p class="about">Inactive versions: ${states.map(([state, count]) => `${count} ${state}`).join(', ')}</p>`}
  </li>`
}

function compromisedView({ version, at, reason }: KeyLife['compromised'][number]): TemplateResult {
  return html`<p>
    <strong class="warning">Version ${version} is compromised.</strong> It was
    revoked${at === undefined ? '' : ` on ${timeText(at)}`}: <q><bdi>${reason}</bdi></q>
  </p>`
}

function urgency({ dueAt, endsAt, version }: KeyLife, now: number): 'critical' | 'warning' | '' {
  if (version === undefined || (endsAt !== undefined && endsAt <= now)) return 'critical'
  return dueAt !== undefined && dueAt <= now ? 'warning' : ''
}

export function endText({ dueAt, endsAt, version, uses, trustees, advice }: KeyLife, now: number): string {
  if (version === undefined) {
    const effect = trustees === undefined ? 'No client can write' : 'Its polls take no ballots or shares'
    return `${effect}, because no version is active. ${advice ?? 'Rotate the key.'}`
  }
  if (endsAt !== undefined && endsAt <= now)
    return `It expired on ${dateText(endsAt)} and accepts no writes. Rotate it.`
  if (dueAt !== undefined && dueAt <= now) {
    return `Rotation is overdue by ${spanText(now - dueAt)}. Rotate it.${endOf(endsAt)}`
  }
  const date = dueAt === undefined ? [] : [`on ${dateText(dueAt)}, in ${spanText(dueAt - now)}`]
  const due = [...date, ...(uses === '' ? [] : [`after ${uses}`])]
  return due.length === 0 ? 'No rotation is scheduled.' : `Rotation is due ${due.join(', or ')}.${endOf(endsAt)}`
}

const endOf = (endsAt: number | undefined): string =>
  endsAt === undefined ? '' : ` It stops accepting writes on ${dateText(endsAt)}.`

function lifePicture({ activeSince, dueAt, endsAt }: KeyLife, now: number): TemplateResult | typeof nothing {
  if (activeSince === undefined) return nothing
  // A bar without an end would measure nothing.
  if ((endsAt ?? dueAt) === undefined) return html`<p class="life-ends">Active since ${dateText(activeSince)}</p>`
  const last = Math.max(endsAt ?? dueAt ?? 0, now + drawnMsMin / 2, activeSince + drawnMsMin)
  const x = (time: number): number => Math.round(((time - activeSince) / (last - activeSince)) * 600)
  const today = x(Math.max(now, activeSince))
  return html`<svg class="life" viewBox="0 0 600 20" aria-hidden="true">
      <path class="track" d="M0 10H600" />
      ${dueAt === undefined ? nothing : svg`<path class="due" d="M${x(dueAt)} 10H${x(endsAt ?? last)}" />`}
      <path class="used" d="M0 10H${today}" />
    </svg>
    <p class="life-ends">
      <span>since ${dateText(activeSince)}</span>
      ${dueAt === undefined ? nothing : html`<span>${dateText(endsAt ?? dueAt)}</span>`}
    </p>`
}
