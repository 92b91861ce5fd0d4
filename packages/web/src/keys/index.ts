/**
 * The tab of keys and clients: keys with their rotation dates, clients with their grants, and who can open new values. All
 * come from the verified registry.
 */
import { html, nothing, render, type TemplateResult } from 'lit-html'
import type { Registry } from '@cipherlog/registry'
import { fragmentOf } from '../log/filter.ts'
import type { Shell } from '../shell/shell.ts'
import { tableView } from '../shell/table.ts'
import { countOfText, dateText } from '../shell/text.ts'
import { logTimeNow, type RootProof } from '../watch/root-proof.ts'
import { accessView } from './access-view.ts'
import { clientRights, keyLives, type ClientRights } from './key-lives.ts'
import { lifeView } from './life-view.ts'

export function mountKeys(element: HTMLElement, shell: Shell): void {
  let isSearching = false
  /** Replaces the estimated times of these events, one after the other. */
  const findTimes = async (proof: RootProof, events: ReadonlySet<number>): Promise<void> => {
    if (isSearching) return
    isSearching = true
    for (const event of events) {
      if (element.hidden) break
      // A node may lack old leaves. The estimate stays then, and the next drawing tries again.
      if (await proof.findTime(event).catch(() => false)) draw()
    }
    isSearching = false
  }
  const draw = (): void => {
    if (element.hidden) return
    const proof = shell.watch?.proof
    const proven = proof?.proven
    if (proof === undefined || proven === undefined) {
      render(
        html`<h1>Keys and clients</h1>
          <p>No key event is verified yet.</p>`,
        element,
      )
      return
    }
    const { registry } = proven
    const shown = new Set<number>()
    const timeOf = (event: number) => (shown.add(event), proof.timeOf(event))
    const now = logTimeNow(proven)
    const lives = keyLives(registry, timeOf, now)
    render(
      html`<h1>Keys and clients</h1>
        <p class="about">From ${countOfText(registry.head.number + 1, 'key event')}, each verified in this browser.</p>
        <section aria-labelledby="keys-title">
          <h2 id="keys-title">Keys and rotation</h2>
          ${nameKeyView(registry, timeOf)}
          ${
            lives.length === 0
              ? html`<p>There are no keys yet.</p>`
              : html`<ul class="lives">
                  ${lives.map((life) => lifeView(life, now))}
                </ul>`
          }
        </section>
        <section aria-labelledby="clients-title">
          <h2 id="clients-title">Clients and grants</h2>
          ${clientsView(clientRights(registry), now)}
        </section>
        <section aria-labelledby="access-title">
          <h2 id="access-title">Who can open new values</h2>
          ${accessView(registry, now)}
        </section>`,
      element,
    )
    void findTimes(proof, shown)
  }
  shell.onChange(draw)
  draw()
}

/** Shows nothing for the first name key, because the log does not record it. */
function nameKeyView(
  { nameKeys }: Registry,
  timeOf: (event: number) => number | undefined,
): TemplateResult | typeof nothing {
  const newest = nameKeys.at(-1)
  if (newest === undefined) return nothing
  const since = timeOf(newest.eventNumber)
  return html`<p class="about">
    Names are blinded with version ${newest.version} of the name
    key${since === undefined ? '' : `, since ${dateText(since)}`}.
  </p>`
}

function clientsView(clients: readonly ClientRights[], now: number): TemplateResult {
  if (clients.length === 0)
    return html`<p>There are no clients yet. Add one with <code>cipherlog clients add</code>.</p>`
  return tableView(
    ['Client', 'Grants', 'Expires'],
    clients.map(({ id, name, rights, endsAt, isRevoked }) => [
      html`<a href=${fragmentOf({ client: id })} title=${id}>${name}</a>`,
      isRevoked ? 'none (revoked)' : rights.map((right) => html`<div>${right}</div>`),
      isRevoked ? '' : untilText(endsAt, now),
    ]),
  )
}

function untilText(endsAt: number | undefined, now: number): unknown {
  if (endsAt === undefined) return 'never'
  return endsAt <= now ? html`<strong class="critical">expired on ${dateText(endsAt)}</strong>` : dateText(endsAt)
}
