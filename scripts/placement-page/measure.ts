/** How much each choice of nodes moves, and how even the load is, for 1,000 groups with 3 members on nodes in 3 zones. */
import { fnv1a64, splitMix64 } from '../../packages/placement/src/choices/hash.ts'
import { chooser, hashRing, jumpHash, rendezvousHash, type Choice } from '../../packages/placement/src/choices/index.ts'

export const groups = 1000
export const members = 3
const zones = ['a', 'b', 'c']

export interface Measured {
  readonly name: string
  readonly about: string
  /** Members on each node; the average is 1. */
  readonly loads: readonly number[]
  /** Shares of all members that get another node. */
  readonly comes: number
  readonly newestGoes: number
  readonly otherGoes: number
}

/** The remainder of a hash, as in a hash table. It shows the movement that the other choices avoid. */
const remainder: Choice = (nodes) => (key) => {
  const first = Number(splitMix64(fnv1a64(key)) % BigInt(nodes.length))
  return [...nodes.slice(first), ...nodes.slice(0, first)]
}

const choices: readonly { readonly name: string; readonly about: string; readonly choice: Choice }[] = [
  {
    name: 'Rendezvous hash',
    about: 'Every node draws a number for the group. The highest win.',
    choice: rendezvousHash,
  },
  { name: 'Hash ring', about: 'Every node has 128 points on a ring. A group takes the next ones.', choice: hashRing() },
  { name: 'Jump hash', about: 'Numbers the nodes in the order in which they came.', choice: jumpHash },
  { name: 'Remainder', about: 'Hash modulo number of nodes: for comparison, not in the library.', choice: remainder },
]

/** @param count - number of nodes before one comes or goes */
export function measure(count: number): readonly Measured[] {
  const nodes = Array.from({ length: count + 1 }, (_, i) => ({
    id: `node ${String(i).padStart(3, '0')}`,
    zone: zones[i % zones.length]!,
    since: i,
  }))
  const keys = Array.from({ length: groups }, (_, i) => `group ${i}`)
  return choices.map(({ name, about, choice }) => {
    const place = (among: typeof nodes): readonly (readonly string[])[] => {
      const choose = chooser(among, choice)
      return keys.map((key) => choose(key, members).map(({ id }) => id))
    }
    const before = place(nodes.slice(0, count))
    const moved = (among: typeof nodes): number => {
      const stayed = place(among).map((ids, i) => ids.filter((id) => before[i]!.includes(id)).length)
      return 1 - stayed.reduce((sum, each) => sum + each, 0) / (groups * members)
    }
    return {
      name,
      about,
      loads: nodes
        .slice(0, count)
        .map(({ id }) => (before.filter((ids) => ids.includes(id)).length * count) / (groups * members)),
      comes: moved(nodes),
      newestGoes: moved(nodes.slice(0, count - 1)),
      otherGoes: moved(nodes.slice(0, count).toSpliced(1, 1)),
    }
  })
}
