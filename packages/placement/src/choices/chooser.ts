/**
 * Picks the nodes for a key. A {@link Choice} ranks all nodes for that key, and the first ones are taken so that they
 * spread over the zones. The result does not depend on the order in which the nodes are listed.
 */
import { rendezvousHash } from './rendezvous-hash.ts'

/** The properties of a node that a choice uses. */
export interface ChosenNode {
  readonly id: string
  /** The failure domain, such as a rack or a site. All nodes without a zone share one. */
  readonly zone?: string
  /** The node's capacity relative to others, above 0 and at most 1,000; default 1. Jump hash ignores weights. */
  readonly weight?: number
  /**
   * When the node joined, in any unit. Only jump hash uses it, to number the nodes: few keys move only if a new node gets
   * the last number.
   */
  readonly since?: number
}

/**
 * A placement strategy. It is called once for a list of nodes, and returns a function that ranks the nodes for a key, best
 * first. The ranking may leave nodes out. It must depend only on its arguments, or two programs will disagree.
 */
export type Choice = <Node extends ChosenNode>(nodes: readonly Node[]) => (key: string) => Iterable<Node>

/** @returns the nodes for a key, best first; fewer than `count` if there are not enough */
export type Chooser<Node extends ChosenNode> = (key: string, count?: number) => readonly Node[]

const weightMax = 1000

/**
 * Prepares `choice` for these nodes.
 *
 * ```ts
 * const nodesOf = chooser([{ id: 'a', zone: 'x' }, { id: 'b', zone: 'x' }, { id: 'c', zone: 'y' }])
 * nodesOf('customer-17') // one node
 * nodesOf('customer-17', 2) // that node and one of the other zone
 * ```
 *
 * @throws RangeError if two nodes have one id, or a weight is out of its limits
 */
export function chooser<Node extends ChosenNode>(
  nodes: readonly Node[],
  choice: Choice = rendezvousHash,
): Chooser<Node> {
  const sorted = nodes.toSorted((a, b) => (a.id < b.id ? -1 : 1))
  const zoneSizes = new Map<string, number>()
  for (const [i, { id, zone = '', weight = 1 }] of sorted.entries()) {
    if (id === sorted[i + 1]?.id) throw new RangeError(`Two nodes have the id ${JSON.stringify(id)}.`)
    if (!(weight > 0 && weight <= weightMax)) {
      throw new RangeError(`The weight of ${JSON.stringify(id)} is ${weight}; it has to be above 0 and at most 1,000.`)
    }
    zoneSizes.set(zone, (zoneSizes.get(zone) ?? 0) + 1)
  }
  const sizes = [...zoneSizes.values()]
  const orderOf = choice(sorted)
  return (key, count = 1) => {
    if (!Number.isSafeInteger(count) || count < 0)
      throw new RangeError(`The count ${count} is not a valid number of nodes.`)
    return spread(orderOf(key), sizes, Math.min(count, sorted.length))
  }
}

/**
 * Takes `count` nodes: the first of each zone, then the second of each, and so on, always in the key's order. Stops
 * reading `order` once no later node can be taken.
 */
function spread<Node extends ChosenNode>(
  order: Iterable<Node>,
  zoneSizes: readonly number[],
  count: number,
): readonly Node[] {
  if (count === 0) return []
  const within = (rounds: number): number => zoneSizes.reduce((sum, size) => sum + Math.min(size, rounds), 0)
  let fullRounds = 0
  while (within(fullRounds + 1) < count) fullRounds++
  let ofLastRound = count - within(fullRounds)
  let missing = count
  const ofZone = new Map<string, number>()
  const read: { readonly node: Node; readonly round: number }[] = []
  for (const node of order) {
    const { zone = '' } = node
    const round = ofZone.get(zone) ?? 0
    ofZone.set(zone, round + 1)
    read.push({ node, round })
    if (round < fullRounds || (round === fullRounds && ofLastRound-- > 0)) missing--
    if (missing === 0) break
  }
  return read
    .sort((a, b) => a.round - b.round)
    .slice(0, count)
    .map(({ node }) => node)
}
