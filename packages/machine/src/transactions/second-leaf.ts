/**
 * The second leaf of a transaction's part: once the group has learned of the commit, its leader proposes the same bundle
 * again. The bundle is then applied, and its locks end.
 *
 * The transaction has committed, so nothing may reject the bundle. It needs no session, grant, quota or recent attestation of
 * the root log, and its conditions have been checked under its locks. Only a quarantine keeps it from being applied.
 */
import { invariant } from '@cipherlog/core'
import { appendOperation, verdicts, type CommandBodies, type CommandBundle } from '@cipherlog/format'
import { kvMachine } from '../machines/kv.ts'
import { leafOfBundle } from '../plan/bundle-leaf.ts'
import { operatorsWork, type PlanContext, type Planned, type PlanMode } from '../plan/context.ts'
import { bodiesOf, type OpenedBundle } from '../plan/open-bundle.ts'
import { hasEarlierNames } from '../plan/routes.ts'
import { argumentsOf } from '../state/command-arguments.ts'
import type { Proposal } from '../state/entry.ts'
import { Transaction } from '../state/state.ts'
import type { Lock } from './locks.ts'

/** @param lock - the locks of this very bundle, whose transaction has committed. */
export function planSecondLeaf(
  context: PlanContext,
  proposal: Proposal,
  { opened, lock }: { readonly opened: OpenedBundle; readonly lock: Lock },
  { quarantined }: PlanMode,
): Planned {
  const { bundle } = opened
  const bodies = proposal.verdictsOnTrust === undefined ? bodiesOf(opened, proposal) : undefined
  return {
    outcome: 'accepted',
    proofs: [],
    admission: operatorsWork,
    opened,
    run: (_proofs, stamp, leaf) => {
      if (bodies !== undefined && !quarantined) write(context, bundle, bodies, { leaf, logTime: stamp.logTime })
      context.locks.free(lock)
      const decided = bundle.heads.map(() => (quarantined ? verdicts.quarantined : verdicts.applied))
      return leafOfBundle(context, { proposal, opened, quarantined }, decided, stamp, leaf)
    },
  }
}

function write(
  { registry, state, cells, envelopes, valueMarks, generation, log, idempotencyKeys }: PlanContext,
  { heads, client }: CommandBundle,
  bodies: readonly CommandBodies[],
  { leaf, logTime }: { readonly leaf: number; readonly logTime: number },
): void {
  const { slicesPerCellMax } = registry.genesis.limits
  const shared = { state: new Transaction(state, false), cells, envelopes, valueMarks, generation, kept: log.kept }
  const keys = idempotencyKeys.ofBundle(client, logTime)
  for (const [command, head] of heads.entries()) {
    // An append only gets a number, which comes with the leaf.
    if (head.op === appendOperation) continue
    const namespace = registry.namespace(head.namespace)!
    // A value may have expired under its lock, so the condition could fail by now.
    const args = { ...argumentsOf(head, namespace, registry.rulesVersion), condition: undefined }
    const own = { namespace, args, hasEarlierNames: hasEarlierNames(registry, namespace) }
    const verdict = kvMachine.apply(
      { ...shared, ...own, leaf, command, logTime, slicesPerCellMax },
      head,
      bodies[command]!,
    )
    invariant(verdict === verdicts.applied, 'A command of a committed transaction was rejected.', { leaf, command })
    if (args.idempotencyKey) keys.add({ namespace: head.namespace, key: args.idempotencyKey.key, command })
  }
  keys.record({ leaf, generation })
}
