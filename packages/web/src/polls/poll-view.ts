/** One poll: its definition from the verified registry, and the outcome of its verification. */
import { html, nothing, type TemplateResult } from 'lit-html'
import type { NamespaceDefinition } from '@cipherlog/format'
import type { PollDefinition } from '@cipherlog/format/poll'
import { pollKeyOf, trusteesOf, whyNoResult, type Registry } from '@cipherlog/registry'
import { toHex } from '@cipherlog/core'
import { countOfText, countText, timeText } from '../shell/text.ts'
import type { VerifiedPoll } from './verify-poll.ts'

export type Verification =
  | { readonly is: 'running'; readonly ballots: number }
  /** `at`: the log time at which the verification began. */
  | { readonly is: 'done'; readonly at: number; readonly poll: VerifiedPoll }
  /** `isInvalid`: a node has served something that does not verify, and none has served a poll that does. */
  | { readonly is: 'failed'; readonly isInvalid: boolean; readonly message: string }

export interface ShownPoll {
  readonly registry: Registry
  readonly namespace: NamespaceDefinition
  readonly verification: Verification | undefined
  /** Log time, milliseconds. */
  readonly now: number
  /** Undefined while no node is known to have the poll. */
  readonly verify: (() => void) | undefined
}

export function pollView({ registry, namespace, verification, now, verify }: ShownPoll): TemplateResult {
  const poll = namespace.poll!
  const { threshold } = pollKeyOf(registry, namespace)
  const names = trusteesOf(registry, namespace).map((client) =>
    client === undefined
      ? 'no client'
      : `${client.label ?? toHex(client.id).slice(0, 8)}${client.revoked ? ' (revoked)' : ''}`,
  )
  const verified = verification?.is === 'done' ? verification.poll : undefined
  const isRevoked = registry.keyset(namespace.keyset)!.current.compromised !== undefined
  const choices = poll.least === poll.most ? poll.least : `${poll.least} to ${poll.most}`
  return html`<li class="card">
    <h2><bdi>${poll.question ?? namespace.name}</bdi></h2>
    <p class="about">
      <a href="#polls/${namespace.name}">${namespace.name}</a> · ${phaseText(poll, now)} · choose ${choices} <br />
      A result needs ${countOfText(poll.ballotsMin, 'ballot')} and ${threshold} of the trustees ${names.join(', ')}.
    </p>
    ${isRevoked ? html`<p><strong class="warning">Its key is revoked,</strong> so it takes no more ballots or shares.</p>` : nothing}
    <ul class="poll-options">
      ${poll.options.map((option, i) => optionView(option, verified?.counts?.[i], verified?.tally.ballots))}
    </ul>
    <p role="status">${verification === undefined ? nothing : outcomeView(verification, names, registry, namespace)}</p>
    ${
      verified?.counts === undefined
        ? html`<button ?disabled=${verify === undefined || verification?.is === 'running'} @click=${verify}>
            Verify in this browser
          </button>`
        : nothing
    }
  </li>`
}

function phaseText({ opensAt, closesAt }: PollDefinition, now: number): string {
  if (now < opensAt) return `begins on ${timeText(opensAt)}`
  return `${now < closesAt ? 'closes' : 'closed'} on ${timeText(closesAt)}`
}

function optionView(option: string, votes: number | undefined, ballots = 1): TemplateResult {
  if (votes === undefined) return html`<li><bdi>${option}</bdi></li>`
  return html`<li>
    <bdi>${option}</bdi> <strong>${countText(votes)}</strong>
    <svg class="bar" viewBox="0 0 ${ballots} 6" preserveAspectRatio="none" aria-hidden="true">
      <rect width=${votes} height="6" />
    </svg>
  </li>`
}

function outcomeView(
  verification: Verification,
  names: readonly string[],
  registry: Registry,
  namespace: NamespaceDefinition,
): TemplateResult {
  if (verification.is === 'running') return html`Verifying: ${countOfText(verification.ballots, 'ballot')} so far …`
  if (verification.is === 'failed') {
    return verification.isInvalid
      ? html`<strong class="critical">Not valid.</strong> ${verification.message}`
      : html`<strong class="warning">Not verified.</strong> No node has served the poll: ${verification.message}`
  }
  const { tally, openedBy, treeSize } = verification.poll
  const ballots = countOfText(tally.ballots, 'ballot')
  if (treeSize === undefined) {
    const why = whyNoResult(registry, namespace, verification.poll, verification.at)
    return html`<strong>No result:</strong> ${why}. The node shows ${ballots} with valid proofs.`
  }
  return html`<strong class="good">Verified.</strong> This browser has checked ${ballots}, each a valid choice of a
    different voter, and the shares of ${openedBy.map((trustee) => names[trustee]).join(', ')}. A checkpoint of
    ${countOfText(treeSize, 'record')} confirms that no ballot is missing.`
}
