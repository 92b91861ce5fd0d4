/**
 * The one function that decides whether a copy of a trail may lack a body (docs/internals/design.md "Repair of
 * trails"). Nodes, backups, restores and audits only collect the facts.
 *
 * Invariant: the judge never sees the bytes. Zeros look the same whether a body was erased, dropped or lost, so they are no fact.
 */
import { verdicts, type BodyVerdict } from '@cipherlog/format'
import { rejectedBodiesSince } from '../model/rules.ts'
import type { Lifetime, RetentionPeriods } from './retention-periods.ts'

/** A body's successors are the serving logs that have or inherit its trail. Its owner is the one whose range has its key. */
export interface BodyFacts {
  /** False for a body that no erasure and no retention can remove, such as an amount. */
  readonly canErase: boolean
  /** Some successor has erased its name or its subject. */
  readonly isErased: boolean
  /** {@link isDiscarded} holds for its command, or a later leaf lists its prepare as aborted. */
  readonly isDiscarded: boolean
  /** The facts include the current ones of its owner and, if it has a subject, those of every successor. */
  readonly isComplete: boolean
  /** Undefined for a live value. */
  readonly lifetime: Lifetime | undefined
  readonly retention: Pick<RetentionPeriods, 'allowsDrop'>
  readonly hasGroups: boolean
}

/** A rescue finishes a transaction from its prepare, and a quarantined second leaf is a committed transaction. */
const keptVerdicts: readonly number[] = [verdicts.applied, verdicts.prepared, verdicts.quarantined]

/**
 * Whether the log has no use for the sealed body of a command with this verdict.
 * @param rulesVersion - the newest rules of the cluster, and not those of the leaf. Older software requires every rejected body, but
 *   it has stopped once the rules are raised.
 */
export function isDiscarded(verdict: number | undefined, rulesVersion: number): boolean {
  return rulesVersion >= rejectedBodiesSince && verdict !== undefined && !keptVerdicts.includes(verdict)
}

export function judgeBody({ namespace }: { readonly namespace: string }, facts: BodyFacts): BodyVerdict {
  if (!facts.canErase) return 'required'
  if (facts.isErased) return 'erased'
  // A copy may still have one from before the rules were raised.
  if (facts.isDiscarded) return 'expired'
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
