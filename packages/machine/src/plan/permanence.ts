/**
 * The commands that a permanent log rejects (docs/reference/protocol.md "Permanent logs"). It is the only namespace of its
 * keyset, so every command that could reach its envelopes names it.
 */
import { decode } from '@cipherlog/core'
import { appendOperation, erasesPartition, keyEnvelope, verdicts, type CommandHead } from '@cipherlog/format'
import { haveSameCounter, storedCounterOf } from '../state/append-counters.ts'
import { envelopeOperation } from '../state/envelopes.ts'
import type { PlanContext } from './context.ts'
import { rewrapIn } from './rewrap.ts'

type Context = Pick<PlanContext, 'state' | 'registry'>

/** The log time from which a partition can be erased; 0 if it has no event of a permanent log. */
export function permanentUntil(
  { state, registry }: Context,
  partition: Pick<CommandHead, 'namespace' | 'key'>,
): number {
  const permanentMs = registry.namespace(partition.namespace)?.permanentMs
  if (permanentMs === undefined) return 0
  const lastAt = storedCounterOf(state, partition)?.lastAt
  return lastAt === undefined ? 0 : lastAt + permanentMs
}

/**
 * Whether a well-formed command for a permanent log could remove an event within its term.
 * @param decided - the verdicts of the commands before it in the bundle.
 */
export function breaksPermanence(
  context: Context,
  heads: readonly CommandHead[],
  decided: readonly number[],
  logTime: number,
): boolean {
  const head = heads[decided.length]!
  if (head.op === envelopeOperation) {
    const rewrap = rewrapIn(head)
    // Replicas cannot check wraps, so a confirmation could replace them with garbage.
    return (rewrap === undefined ? decode(keyEnvelope, head.args!).subject : rewrap.confirmed) !== undefined
  }
  if (!erasesPartition(head)) return false
  // The counters show the appends of this bundle only after its last command.
  const followsAppend = decided.some(
    (verdict, i) =>
      verdict === verdicts.applied && heads[i]!.op === appendOperation && haveSameCounter(heads[i]!, head),
  )
  return followsAppend || logTime < permanentUntil(context, head)
}
