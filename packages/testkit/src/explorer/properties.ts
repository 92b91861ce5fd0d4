/**
 * Raft's properties (fig. 3.2), checked from outside. They need a history that no node keeps: the leader of each term,
 * and the committed entries with the term that committed them.
 *
 * A higher commit index claims more and excuses nothing. The same holds for a history with more committed entries, or
 * with entries committed by an earlier term. covering.ts depends on that.
 */
import type { View } from './raft-model.ts'

export interface History {
  /** Position of the leader of each term, from term 1; -1: none yet. */
  readonly leaders: readonly number[]
  /** The committed entries: their term, and the earliest term that knew them to be committed. */
  readonly committed: readonly { readonly term: number; readonly by: number }[]
}

export class PropertyViolation extends Error {
  override readonly name = 'PropertyViolation'
}

/** Checks the properties after a step of node `at`. Returns the new history, or the same object if nothing is new. */
export function checkProperties(before: History, nodes: readonly View[], at: number): History {
  const view = nodes[at]!
  const leaders = checkLeader(before, view, at)
  const committed = checkCommitted(before.committed, view)
  for (const [i, { term }] of committed.entries()) {
    const holders = nodes.filter(({ disk }) => disk[i] === term).length
    require(holders > nodes.length / 2, `Durability: entry ${i + 1} is committed and on ${holders} disks`)
  }
  for (const { log, disk } of nodes) {
    requireMatching(view.log, log)
    requireMatching(view.log, disk)
    requireMatching(view.disk, log)
  }
  return leaders === before.leaders && committed === before.committed ? before : { leaders, committed }
}

function checkLeader({ leaders, committed }: History, view: View, at: number): History['leaders'] {
  if (view.role !== 'leader' || leaders[view.term - 1] === at) return leaders
  require((leaders[view.term - 1] ?? -1) === -1, `Election Safety: two leaders in term ${view.term}`)
  for (const [i, { term, by }] of committed.entries()) {
    const holds = by >= view.term || view.log[i] === term
    require(holds, `Leader Completeness: the leader of term ${view.term} lacks entry ${i + 1}`)
  }
  const terms = Math.max(leaders.length, view.term)
  return Array.from({ length: terms }, (_, i) => (i === view.term - 1 ? at : (leaders[i] ?? -1)))
}

function checkCommitted(known: History['committed'], view: View): History['committed'] {
  let committed = known
  for (let i = 0; i < view.commit; i++) {
    const term = view.log[i]!
    const before = known[i]
    require(before === undefined || before.term === term, `State Machine Safety: two entries committed at ${i + 1}`)
    if (before !== undefined && before.by <= view.term) continue
    committed = [...committed.slice(0, i), { term, by: view.term }, ...committed.slice(i + 1)]
  }
  return committed
}

function require(holds: boolean, says: string): void {
  if (!holds) throw new PropertyViolation(says)
}

/** Log Matching: if two logs have an entry of one term at one index, they are equal up to there. */
function requireMatching(a: readonly number[], b: readonly number[]): void {
  let equal = true
  for (let i = 0; i < a.length && i < b.length; i++) {
    require(equal || a[i] !== b[i], `Log Matching: two logs differ below index ${i + 1}, of term ${a[i]} in both`)
    equal &&= a[i] === b[i]
  }
}
