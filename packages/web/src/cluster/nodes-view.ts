/** The list of nodes. Each row expands to the details of its node. */
import { html, type TemplateResult } from 'lit-html'
import { bytesText, countOfText, countText, dateText, nodeNames, spanText } from '../shell/text.ts'
import { isUnseen, type WatchedNode } from '../watch/cluster-watch.ts'
import { stateText } from './nodes-picture.ts'
import { leaderOf } from './summary.ts'

export function nodesView(nodes: readonly WatchedNode[]): TemplateResult {
  const names = nodeNames(nodes.map(({ client }) => client.address))
  const leader = leaderOf(nodes)
  return html`<ul class="node-list">
    ${nodes.map((node) => {
      const { client, status, answer } = node
      const leads = status !== undefined && status.peerId === leader
      return html`<li class=${isUnseen(node, nodes) ? 'unseen' : answer}>
        <details>
          <summary>
            <span class="name">${names.get(client.address)}</span>
            <span class="role">${leads ? 'leader' : roleText(status?.membership)}</span>
            <span class="state">${stateText(node, nodes)}</span>
          </summary>
          <dl>
            ${factsOf(node, nodes).map(
              ([term, fact]) =>
                html`<dt>${term}</dt>
                  <dd>${fact}</dd>`,
            )}
          </dl>
        </details>
      </li>`
    })}
  </ul>`
}

function roleText(membership: string | undefined): string {
  return membership === 'learner' || membership === 'joining' ? 'learner' : membership === undefined ? '' : 'follower'
}

type Fact = readonly [term: string, fact: unknown]

/** The leader according to one node. Nodes on different sides of a partition may name different leaders. */
function leaderText(leaderId: string, nodes: readonly WatchedNode[]): string {
  if (leaderId === '') return 'unknown'
  const leader = nodes.find(({ status }) => status?.peerId === leaderId)
  if (leader === undefined) return leaderId.slice(0, 8)
  return nodeNames(nodes.map(({ client }) => client.address)).get(leader.client.address)!
}

function factsOf(node: WatchedNode, nodes: readonly WatchedNode[]): Fact[] {
  const { client, status, answeredAt } = node
  const address: Fact = ['Address', html`<a href=${client.address} rel="noreferrer">${client.address}</a>`]
  if (status === undefined) return [address]
  const { disk, appliedIndex, commitIndex, term, publishedSize, treeSize, version, peerId } = status
  return [
    address,
    ['Published', publishedText(node)],
    ['Records', `${countText(treeSize)}, of which ${countText(publishedSize)} are published`],
    ['Entries applied', `${countText(appliedIndex)} of ${countText(commitIndex)}`],
    ...(disk === undefined ? [] : [['Disk', diskText(disk)] as const]),
    ['Leader', `${leaderText(status.leaderId, nodes)}, in term ${countText(term)}`],
    ['Version', version],
    ['Id', html`<code>${peerId}</code>`],
    ...(answeredAt === undefined ? [] : [['Last response', `${spanText(Date.now() - answeredAt)} ago`] as const]),
  ]
}

function publishedText({ checked, uncheckedSince }: WatchedNode): unknown {
  if (checked === undefined) return 'not checked yet'
  if ('problem' in checked) return html`<strong class="critical">not verified: ${checked.problem.message}</strong>`
  const { size, cosignatures, cosignedAtSeconds } = checked.checkpoint
  const signers = cosignatures.at(-1)!.timesSeconds.length
  const age = spanText(Date.now() - cosignedAtSeconds * 1000)
  const text = `${countOfText(size, 'record')}, signed by ${countOfText(signers, 'node')} ${age} ago; verified in this browser`
  if (uncheckedSince === undefined) return text
  const since = spanText(Date.now() - uncheckedSince)
  return html`${text}. <strong class="warning">Newer checkpoints have been unverifiable for ${since}.</strong>`
}

function diskText(disk: NonNullable<NonNullable<WatchedNode['status']>['disk']>): string {
  const free = `${bytesText(Number(disk.freeBytes))} of ${bytesText(Number(disk.sizeBytes))} free`
  return disk.fullAt === undefined ? free : `${free}; full on ${dateText(Number(disk.fullAt))} at this rate`
}
