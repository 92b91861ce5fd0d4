/** The Polls tab. It shows counts only after this browser has verified them. `#polls/NAME` verifies a poll at once. */
import { html, render } from 'lit-html'
import { CipherlogError, toHex } from '@cipherlog/core'
import type { NamespaceDefinition } from '@cipherlog/format'
import { hasDirectory, rangeContains, routingKeyOf } from '@cipherlog/registry'
import type { Shell } from '../shell/shell.ts'
import type { ClusterWatch } from '../watch/cluster-watch.ts'
import type { NodeClient } from '../watch/node-client.ts'
import { logTimeNow, type Proven, type RootProof } from '../watch/root-proof.ts'
import { pollView, type Verification } from './poll-view.ts'
import { verifyPollWithNewestKeys, type PollQuestion } from './verify-poll.ts'

type Source = Pick<PollQuestion, 'group'> & { readonly node: NodeClient }

export function mountPolls(element: HTMLElement, shell: Shell): void {
  /** By poll. They hold for one trust policy, and for the log with one origin. */
  let known: { proof?: RootProof; origin?: string; verifications: Map<string, Verification> } = {
    verifications: new Map(),
  }
  const draw = (): void => {
    if (element.hidden) return
    const { watch } = shell
    const proven = watch?.proof?.proven
    if (watch === undefined || proven === undefined) {
      render(
        html`<h1>Polls</h1>
          <p>No key event is verified yet.</p>`,
        element,
      )
      return
    }
    const { registry, checkpoint } = proven
    if (known.proof !== watch.proof || known.origin !== checkpoint.origin) {
      known = { proof: watch.proof, origin: checkpoint.origin, verifications: new Map() }
    }
    const { verifications } = known
    const named = location.hash.slice('#polls/'.length)
    const all = registry.namespaces().filter(({ poll }) => poll !== undefined)
    const polls = all.some(({ name }) => name === named) ? all.filter(({ name }) => name === named) : all.toReversed()
    const views = polls.map((namespace) => {
      const sources = sourcesOf(watch, proven, namespace.name)
      const verify = (): void =>
        void verifyFrom(sources, watch.proof!, namespace, (verification) => {
          verifications.set(namespace.name, verification)
          queueMicrotask(draw)
        })
      if (namespace.name === named && !verifications.has(named) && sources.length > 0) verify()
      const verification = verifications.get(namespace.name)
      const now = logTimeNow(proven)
      return pollView({ registry, namespace, verification, now, verify: sources.length > 0 ? verify : undefined })
    })
    render(
      html`<h1>Polls</h1>
        <p class="about">Ballots stay encrypted. Trustees open only their sums, and anyone can verify the result.</p>
        ${
          views.length === 0
            ? html`<p>There are no polls yet. Create one with <code>cipherlog polls create</code>.</p>`
            : html`<ul class="polls">
                ${views}
              </ul>`
        }`,
      element,
    )
  }
  shell.onChange(draw)
  draw()
}

/** The reachable nodes that have the log of a poll. */
function sourcesOf({ nodes, groups }: ClusterWatch, { batchRecord }: Proven, poll: string): Source[] {
  const here = nodes.filter(({ answer }) => answer === 'here')
  if (!hasDirectory(batchRecord)) return here.map(({ client }) => ({ node: client, group: undefined }))
  const group = groups.find(({ entry }) => rangeContains(entry, routingKeyOf(poll)))
  const members = group?.entry.members.members.map(({ peerId }) => toHex(peerId)) ?? []
  return here
    .filter(({ status }) => members.includes(status!.peerId))
    .map(({ client }) => ({ node: client, group: group!.id }))
}

/** Asks one node after the other, until the poll of one verifies. */
async function verifyFrom(
  sources: readonly Source[],
  proof: RootProof,
  namespace: NamespaceDefinition,
  show: (verification: Verification) => void,
): Promise<void> {
  const onProgress = (ballots: number): void => show({ is: 'running', ballots })
  const errors: unknown[] = []
  for (const { node, group } of sources) {
    onProgress(0)
    const { registry, policy } = proof.proven!
    const question = { node, group, registry, trustPolicy: policy.trustPolicy, namespace, onProgress }
    const newestRegistry = () => proof.check(node).then(() => proof.proven!.registry)
    const at = logTimeNow(proof.proven!)
    try {
      return show({ is: 'done', at, poll: await verifyPollWithNewestKeys(question, newestRegistry) })
    } catch (error) {
      errors.push(error)
    }
  }
  const invalid = errors.find((error) => error instanceof CipherlogError)
  show({ is: 'failed', isInvalid: invalid !== undefined, message: ((invalid ?? errors[0]) as Error).message })
}
