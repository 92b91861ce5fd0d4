/**
 * Consistent hashing: nodes have points on a ring, and a key belongs to the next point. Karger et al., "Consistent
 * Hashing and Random Trees" (1997); several points for each node make the shares even.
 */
import type { Choice } from './chooser.ts'
import { fnv1a64, splitMix64 } from './hash.ts'

/**
 * Lookups stay cheap with thousands of nodes, but the shares are less even than with the other choices.
 * @param pointsPerNode - the points of a node of weight 1. Shares differ by about 1 / √points.
 */
export function hashRing(pointsPerNode = 128): Choice {
  if (!Number.isSafeInteger(pointsPerNode) || pointsPerNode < 1 || pointsPerNode > pointsMax) {
    throw new RangeError(`${pointsPerNode} points for each node: give 1 to ${pointsMax}.`)
  }
  return (nodes) => {
    const ring = nodes
      .flatMap((node) => {
        const seed = fnv1a64(node.id)
        const points = Math.max(1, Math.round(pointsPerNode * (node.weight ?? 1)))
        return Array.from({ length: points }, (_, i) => ({ at: splitMix64(seed, i), node }))
      })
      .sort((a, b) => (a.at < b.at ? -1 : 1))
    return function* (key) {
      const hash = splitMix64(fnv1a64(key))
      let [low, high] = [0, ring.length]
      while (low < high) {
        const middle = (low + high) >>> 1
        if (ring[middle]!.at < hash) low = middle + 1
        else high = middle
      }
      const left = new Set(nodes)
      for (let i = low; left.size > 0; i++) {
        const { node } = ring[i % ring.length]!
        if (left.delete(node)) yield node
      }
    }
  }
}

const pointsMax = 4096
