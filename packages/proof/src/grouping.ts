/** Splits a call's checks into groups of one kind and verification key, and puts the groups' answers back in order. */
import { invariant, toHex } from '@cipherlog/core'
import type { Batch } from './check-batch.ts'
import type { BatchItem } from './groth16/engine.ts'
import type { ProofCheck } from './verifier.ts'

export interface Group extends Batch {
  /** The index of each item in the call. */
  readonly indexes: readonly number[]
}

/** Groups of at most `itemsMax` checks with equal kinds and keys; within a group in the order of the call. */
export function groupByKey(checks: readonly ProofCheck[], itemsMax: number): Group[] {
  const groups: (Group & { items: BatchItem[]; indexes: number[] })[] = []
  const open = new Map<string, (typeof groups)[number]>()
  checks.forEach(({ kind, verificationKey, statement, proof }, place) => {
    const name = `${kind} ${toHex(verificationKey)}`
    let group = open.get(name)
    if (group === undefined || group.items.length >= itemsMax) {
      group = { kind, verificationKey, items: [], indexes: [] }
      open.set(name, group)
      groups.push(group)
    }
    group.items.push({ statement, proof })
    group.indexes.push(place)
  })
  return groups
}

/**
 * One answer for each of `count` checks, in the call's order. With `stopAtFirstFailure`, a group's answers end with its
 * first false. The result ends with the first false of all, because every group has answered all checks before it.
 */
export function inOrder(
  count: number,
  groups: readonly Group[],
  answers: readonly (readonly boolean[])[],
  stopAtFirstFailure: boolean,
): boolean[] {
  const byPlace = new Array<boolean | undefined>(count)
  groups.forEach((group, g) => answers[g]!.forEach((answer, i) => (byPlace[group.indexes[i]!] = answer)))
  const out: boolean[] = []
  for (const answer of byPlace) {
    invariant(answer !== undefined, 'A proof was left without an answer.')
    out.push(answer)
    if (!answer && stopAtFirstFailure) break
  }
  return out
}
