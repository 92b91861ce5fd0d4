/**
 * The one function that decides whether a copy of a trail may lack a body (docs/internals/trail-repair.md). Nodes, backups,
 * restores and audits only collect the facts.
 *
 * Invariant: the judge never sees the bytes. Zeros look the same whether a body was erased, dropped or lost, so they are no fact.
 */
import type { BodyVerdict } from '@cipherlog/format'
import type { Lifetime, RetentionPeriods } from './retention-periods.ts'

/** A body's successors are the serving logs that have or inherit its trail. Its owner is the one whose range has its key. */
export interface BodyFacts {
  /** False for a body that no erasure and no retention can remove, such as an amount. */
  readonly canErase: boolean
  /** Some successor has erased its name or its subject. */
  readonly isErased: boolean
  /** The facts include the current ones of its owner and, if it has a subject, those of every successor. */
  readonly isComplete: boolean
  /** Undefined for a live value. */
  readonly lifetime: Lifetime | undefined
  readonly retention: Pick<RetentionPeriods, 'allowsDrop'>
  readonly hasGroups: boolean
}

export function judgeBody({ namespace }: { readonly namespace: string }, facts: BodyFacts): BodyVerdict {
  if (!facts.canErase) return 'required'
  if (facts.isErased) return 'erased'
  if (!facts.isComplete) return 'unknown'
  const { lifetime, retention, hasGroups } = facts
  return lifetime !== undefined && retention.allowsDrop(namespace, lifetime, hasGroups) ? 'expired' : 'required'
}

/**
 * Joins the verdicts of a body's successors, each of which has called {@link judgeBody} with its own facts. One reason is enough.
 * @param needed - the verdicts of all successors that could have a reason.
 */
export function joinVerdicts(
  canErase: boolean,
  heard: readonly BodyVerdict[],
  needed: readonly BodyVerdict[],
): BodyVerdict {
  if (!canErase) return 'required'
  if (heard.includes('erased')) return 'erased'
  if (heard.includes('expired')) return 'expired'
  return needed.includes('unknown') ? 'unknown' : 'required'
}
