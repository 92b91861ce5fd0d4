/** A diagram of the nodes: the leader, the connections between nodes, and the lag of each. */
import { html, nothing, svg, type TemplateResult } from 'lit-html'
import { countOfText, countText, nodeNames } from '../shell/text.ts'
import { peerOf, isUnseen, type WatchedNode } from '../watch/cluster-watch.ts'
import { lagMax, lagOf, leaderOf } from './summary.ts'

/** Larger clusters are shown only as a list. */
const drawnMax = 12
const [width, height, radius] = [360, 260, 26]

interface Point {
  readonly x: number
  readonly y: number
}

export function nodesPicture(nodes: readonly WatchedNode[]): TemplateResult | typeof nothing {
  if (nodes.length < 2 || nodes.length > drawnMax || nodes.every(({ status }) => status === undefined)) return nothing
  const points = nodes.map((_node, i) => pointOnCircle(i, nodes.length))
  const names = nodeNames(nodes.map(({ client }) => client.address))
  const leader = leaderOf(nodes)
  const links = nodes.flatMap((from, i) =>
    nodes.slice(i + 1).map((to, j) => ({ state: linkBetween(from, to), path: line(points[i]!, points[i + 1 + j]!) })),
  )
  const open = links.filter(({ state }) => state === 'open').length
  return html`<section class="connections" aria-labelledby="connections-title">
    <h2 id="connections-title">Connections</h2>
    <p class="about">The nodes report ${open} of ${countOfText(links.length, 'link')} between them as open.</p>
    <svg class="picture" viewBox="0 0 ${width} ${height}" role="img" aria-label=${describe(nodes, names, leader)}>
      ${links.map(({ state, path }) => (state === undefined ? nothing : svg`<path class="link ${state}" d=${path} />`))}
      ${nodes.map((node, i) => {
        const { x, y } = points[i]!
        const lag = lagOf(node, nodes)
        const state =
          node.answer === 'here' ? (lag > lagMax ? 'behind' : 'good') : isUnseen(node, nodes) ? 'unseen' : 'silent'
        const leads = leader !== undefined && node.status?.peerId === leader
        // The labels go on the side where no link is drawn.
        const isUpper = y < height / 2 - 12
        return svg`<g class="node ${state} ${leads ? 'leads' : ''}" transform="translate(${x} ${y})">
        <circle class="back" r=${radius} />
        <circle class="progress" r=${radius} pathLength="100" stroke-dasharray="${shareOf(node, nodes) * 100} 100" />
        ${leads ? svg`<path class="star" d="M0-11 3.2-3.6 11-3 5 2.2 7 10 0 5.8-7 10-5 2.2-11-3-3.2-3.6Z" />` : nothing}
        <text y=${isUpper ? -radius - 12 : radius + 22}>${names.get(node.client.address)}</text>
      </g>`
      })}
    </svg>
  </section>`
}

/** The first node is at the top. */
function pointOnCircle(i: number, count: number): Point {
  const angle = (i / count) * 2 * Math.PI - Math.PI / 2
  return { x: Math.round(width / 2 + Math.cos(angle) * 122), y: Math.round(height / 2 + Math.sin(angle) * 78) }
}

const line = (a: Point, b: Point): string => `M${a.x} ${a.y}L${b.x} ${b.y}`

/** The link is cut if either node reports no connection. Undefined if neither reports, or if one of them is down. */
function linkBetween(a: WatchedNode, b: WatchedNode): 'open' | 'cut' | undefined {
  const said = [peerOf(a, b), peerOf(b, a)].flatMap((peer) => peer?.connected ?? [])
  if (said.length === 0) return undefined
  if (said.every(Boolean)) return 'open'
  return a.answer === 'here' && b.answer === 'here' ? 'cut' : undefined
}

/**
 * The filled share of a node's ring: 1 if it is up to date, otherwise the share of committed entries that it has applied.
 */
function shareOf(node: WatchedNode, nodes: readonly WatchedNode[]): number {
  if (node.status === undefined) return 0
  const lag = lagOf(node, nodes)
  if (lag <= lagMax) return 1
  const applied = Number(node.status.appliedIndex)
  return Math.min(0.95, applied / (applied + lag))
}

/** The state of a node in a few words. */
export function stateText(node: WatchedNode, nodes: readonly WatchedNode[]): string {
  const lag = lagOf(node, nodes)
  if (node.answer === 'waiting') return 'connecting'
  if (node.answer === 'silent') return isUnseen(node, nodes) ? 'unreachable here' : 'unreachable'
  if (node.status?.membership === 'joining') return 'joining'
  return lag > lagMax ? `${countText(lag)} behind` : 'up to date'
}

function describe(
  nodes: readonly WatchedNode[],
  names: ReadonlyMap<string, string>,
  leader: string | undefined,
): string {
  return nodes
    .map((node) => {
      const leads = node.status?.peerId === leader && leader !== undefined
      return `${names.get(node.client.address)!}${leads ? ': leader,' : ':'} ${stateText(node, nodes)}`
    })
    .join('; ')
}
