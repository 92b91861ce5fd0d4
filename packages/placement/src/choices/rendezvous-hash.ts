/**
 * Rendezvous hashing: each node draws a number for the key, and the highest ones win. A new node takes only the keys that
 * it wins, and the keys of a removed node spread evenly over the others.
 *
 * Thaler and Ravishankar, "Using Name-Based Mappings to Increase Hit Rates" (1998). With weights as in Schindelhauer and
 * Schomaker, "Weighted Distributed Hash Tables" (2005): a node of weight 2 gets twice as many keys.
 */
import type { Choice } from './chooser.ts'
import { fnv1a64, splitMix64 } from './hash.ts'

/**
 * Gives even shares and moves the fewest keys. A lookup costs one hash per node. The best choice for up to a few hundred
 * nodes.
 */
export const rendezvousHash: Choice = (nodes) => {
  const seeds = nodes.map(({ id }) => fnv1a64(id))
  return (key) => {
    const hash = fnv1a64(key)
    return nodes
      .map((node, i) => {
        // In (0, 1): 53 bits, and half of the last one.
        const drawn = (Number(splitMix64(hash ^ seeds[i]!) >> 11n) + 0.5) / 2 ** 53
        return { node, score: (node.weight ?? 1) / -Math.log(drawn) }
      })
      .sort((a, b) => b.score - a.score)
      .map(({ node }) => node)
  }
}
